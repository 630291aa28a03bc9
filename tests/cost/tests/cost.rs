//! Bounds for the processor's work for a write, so that speed does not decay unnoticed. Times
//! depend on the machine and on other programs. The numbers of instructions and allocations depend
//! on the code alone, apart from what `REFERENCE` corrects.
//!
//! The figures are those of `profile.toml`, which leaves wasmtime and other dependencies unoptimised.
//! A release needs fewer instructions, above all for calls into the sandbox.

use std::fs;
use std::io::Write as _;
use std::process::Command;
use std::sync::LazyLock;

/// What a write takes.
#[derive(Clone, Copy, Debug)]
struct Cost {
    instructions: f64,
    allocations: f64,
}

/// The instructions of a record of the load `reference`, with Rust 1.95 on x86-64. Other compilers,
/// processors and C libraries need more or fewer, for a write as well: bounds are scaled by that.
const REFERENCE: f64 = 2957.0;

/// How much a cost may rise before a test fails. Other compilers change it by a few per cent. If
/// new code needs more for a good reason, raise the figures below.
const MARGIN: f64 = 1.1;

/// The functions of the C library that allocate memory.
const ALLOCATORS: [&str; 5] = ["malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc"];

static SCALE: LazyLock<Option<f64>> =
    LazyLock::new(|| measure("reference", 4096).map(|cost| cost.instructions / REFERENCE));

/// A write of many clients, at all three nodes together.
const OF_MANY_CLIENTS: Cost = Cost { instructions: 22_030.0, allocations: 8.3 };

/// The same in the sandbox, without encryption. The allocations are those of the host.
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
const IN_SANDBOX: Cost = Cost { instructions: 53_000.0, allocations: 5.9 };

/// A write of a single client, for which the nodes wake up eleven times.
const OF_ONE_CLIENT: Cost = Cost { instructions: 110_910.0, allocations: 75.7 };

/// A write to the key-value map, including the encoding of the command, and the prefetch.
const OF_MAP: Cost = Cost { instructions: 5877.0, allocations: 4.1 };

#[test]
#[ignore = "needs valgrind and optimised code: `cargo xtask cost`"]
fn writes_of_many_clients_cost_the_core_little() {
    check("core-batches", 4096, OF_MANY_CLIENTS);
}

#[test]
#[ignore = "needs valgrind and optimised code: `cargo xtask cost`"]
fn writes_of_a_single_client_cost_the_core_little() {
    check("core-single", 512, OF_ONE_CLIENT);
}

#[test]
#[ignore = "needs valgrind and optimised code: `cargo xtask cost`"]
#[cfg(all(target_os = "linux", target_arch = "x86_64"))] // elsewhere, wasmtime compiles other code
fn writes_cost_the_sandbox_little() {
    // Compiles the component, which would take minutes in valgrind.
    let compiled = Command::new(env!("CARGO_BIN_EXE_cost")).args(["sandbox-batches", "0"]).status();
    assert!(compiled.expect("the program can be run").success());
    check("sandbox-batches", 10_000, IN_SANDBOX);
}

#[test]
#[ignore = "needs valgrind and optimised code: `cargo xtask cost`"]
fn writes_cost_the_key_value_map_little() {
    check("map", 4096, OF_MAP);
}

/// Each message is decoded three times instead of once.
#[test]
#[ignore = "needs valgrind and optimised code: `cargo xtask cost`"]
fn a_slower_core_is_noticed() {
    let Some((slow, scale)) = measure("core-batches-decoded-again", 4096).zip(*SCALE) else { return };
    assert!(excess(slow, OF_MANY_CLIENTS, scale).is_some(), "{slow:?} passes as {OF_MANY_CLIENTS:?}");
}

fn check(load: &str, writes: u32, usual: Cost) {
    let Some((cost, scale)) = measure(load, writes).zip(*SCALE) else { return };
    let _ = writeln!(std::io::stdout(), "{load}: {cost:.1?} for a write, scale {scale:.3}");
    if let Some(excess) = excess(cost, usual, scale) {
        panic!("{load}: a write takes {excess}. `tests/cost/src/main.rs` tells how to see where they go");
    }
}

/// What a cost exceeds the usual one by, if that is more than the margin.
fn excess(cost: Cost, usual: Cost, scale: f64) -> Option<String> {
    let more = |what, count: f64, usual: f64| {
        (count > usual * MARGIN).then(|| format!("{count:.1} {what}, expected about {usual:.1}"))
    };
    more("instructions", cost.instructions, usual.instructions * scale)
        .or_else(|| more("allocations", cost.allocations, usual.allocations))
}

/// Counts what a write of a load takes, without the start of the program. `None` if valgrind is not
/// installed.
fn measure(load: &str, writes: u32) -> Option<Cost> {
    let before = writes / 4;
    let (all, start) = (run(load, before + writes)?, run(load, before)?);
    let for_each = |all: u64, start: u64| (all - start) as f64 / f64::from(writes);
    Some(Cost { instructions: for_each(all.0, start.0), allocations: for_each(all.1, start.1) })
}

/// Runs a load. Returns the numbers of instructions and allocations.
fn run(load: &str, writes: u32) -> Option<(u64, u64)> {
    let folder = tempfile::tempdir().expect("there is a folder for temporary files");
    let profile = folder.path().join("profile");
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--compress-strings=no"]);
    valgrind.arg(format!("--callgrind-out-file={}", profile.display()));
    valgrind.args([env!("CARGO_BIN_EXE_cost"), load, &writes.to_string()]);
    let output = match valgrind.output() {
        Ok(output) => output,
        Err(error) => {
            // `eprintln!` would show nothing, since the test passes.
            let _ = writeln!(std::io::stderr(), "skipped: instructions for a write: valgrind: {error}");
            return None;
        }
    };
    assert!(output.status.success(), "{load}: {}", String::from_utf8_lossy(&output.stderr));
    Some(parse(&fs::read_to_string(&profile).expect("valgrind has written a profile")))
}

/// Reads callgrind's profile: the total of instructions, and the calls of the allocator.
fn parse(profile: &str) -> (u64, u64) {
    let number = |text: &str| text.trim().parse::<u64>().ok();
    let total = profile.lines().find_map(|line| line.strip_prefix("totals:").and_then(number));
    let (mut callee, mut allocations) = ("", 0);
    for line in profile.lines() {
        if let Some(name) = line.strip_prefix("cfn=") {
            callee = name;
        } else if let Some(calls) = line.strip_prefix("calls=").filter(|_| ALLOCATORS.contains(&callee)) {
            allocations += calls.split(' ').next().and_then(number).expect("a number of calls");
        }
    }
    (total.expect("a profile has totals"), allocations)
}
