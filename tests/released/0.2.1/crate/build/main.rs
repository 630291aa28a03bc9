//! Reads WIT and builds small components for the tests.
//!
//! The tests don't do that themselves: as their dependencies, the crates for WIT would turn on features of
//! wasmtime's dependencies, and wasmtime would be built twice.

mod examples;
mod guests;
mod shapes;

use std::path::PathBuf;
use std::{env, fs};

use wit_parser::Resolve;

fn write(name: &str, content: impl AsRef<[u8]>) {
    let dir = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    fs::write(dir.join(name), content).expect("it can be written");
}

/// Writes the shapes in a file or folder, or why it can't be read. That fails a test, and not the build.
fn describe(name: &str, path: &str) {
    println!("cargo::rerun-if-changed={path}");
    let mut wit = Resolve::default();
    match wit.push_path(path) {
        Ok(_) => write(name, shapes::shapes(&wit)),
        Err(error) => write(name, format!("{path}: {error:#}")),
    }
}

fn describe_text(name: &str, text: &str) {
    let mut wit = Resolve::default();
    wit.push_source(name, text).expect("it is valid");
    write(name, shapes::shapes(&wit));
}

/// The path that the manifest gives for a dependency. If a package moves, only the manifest changes.
fn folder_of(package: &str) -> &'static str {
    let (_, rest) =
        include_str!("../Cargo.toml").split_once(&format!("\n{package} = {{ path = \"")).expect("it is there");
    rest.split('"').next().expect("the path ends")
}

fn main() {
    describe("released-contract", "../wit");
    describe("present-contract", &format!("{}/../wit", folder_of("amaters-cluster-core")));
    for draft in ["draft", "draft2"] {
        describe(&format!("released-{draft}"), &format!("wit/deps/keyvalue-{draft}.wit"));
        describe(&format!("present-{draft}"), &format!("{}/wit/{draft}", folder_of("ukehi-keyvalue")));
    }
    describe_text("example", examples::TEXT);
    for (number, (old, new, _)) in examples::CHANGES.iter().enumerate() {
        describe_text(&format!("example-{number}"), &examples::TEXT.replace(old, new));
    }
    println!("cargo::rerun-if-changed=wit");
    write("visitor.wasm", guests::visitor());
    write("app.wasm", guests::app());
}
