//! A real component calls `wasi:keyvalue`, with its data in a node of this process or in a cluster
//! of other processes.

mod contract;
mod guest;
mod node;
mod own_host;
mod remote;
