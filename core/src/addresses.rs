//! Rules for a host's transport: where a member is dialled, and which process counts as that member.
//!
//! A [`Node`](crate::Node) does not use them. They are here, without I/O, so that the simulator runs
//! the same rules as the transport of `amaters_cluster`.

mod admission;
mod table;

pub use admission::{Admission, Caller, KEEP_ALIVE_INTERVAL, Presence};
pub use table::{AddressTable, Disagreement};
