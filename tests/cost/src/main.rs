//! Loads whose instructions `tests/cost.rs` counts. To see where they go:
//!
//! ```sh
//! cargo xtask cost
//! valgrind --tool=callgrind target/debug/cost core-batches 3000
//! callgrind_annotate callgrind.out.*
//! ```

#![forbid(unsafe_code)]

mod accelerator;
mod cluster;
mod map;
mod reference;
mod sandbox;

use std::process::ExitCode;

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let (load, writes) = (arguments.next(), arguments.next().and_then(|writes| writes.parse().ok()));
    let (Some(load), Some(writes)) = (load, writes) else { return usage() };
    match load.as_str() {
        "core-batches" => cluster::write_in_batches::<amaters_cluster_core::Node>(writes),
        "sandbox-batches" => cluster::write_in_batches::<sandbox::SandboxedCore>(writes),
        "core-batches-decoded-again" => cluster::write_and_decode_again(writes),
        "core-single" => cluster::write_one_by_one(writes),
        "map" => map::overwrite(writes),
        "reference" => reference::run(writes),
        _ => return usage(),
    }
    ExitCode::SUCCESS
}

fn usage() -> ExitCode {
    eprintln!(
        "usage: cost LOAD WRITES\nLOAD is core-batches, core-batches-decoded-again, core-single, sandbox-batches, map or reference"
    );
    ExitCode::from(2)
}
