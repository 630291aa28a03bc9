//! The library `amaters_cluster`, as programs use it.

mod examples;
mod key_value_component;
mod opening;
mod own_types;
mod public_names;
