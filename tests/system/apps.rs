//! Apps on clusters of real processes. `cargo xtask apps` builds the components in `guests/`.

mod deployment;
mod http;
mod limits;
mod rights;
mod transactions;
