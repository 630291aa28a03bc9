//! Builds the consensus component in `OUT_DIR`, where the library embeds it, and generates the
//! bindings to its WIT contract.
//!
//! - `UKEHI_COMPONENT=FILE` embeds the given component instead.
//! - `UKEHI_SKIP_COMPONENT=1` embeds no component, for `cargo check` and similar commands. Starting
//!   a sandboxed node then returns an error.
//! - `UKEHI_COMPILED=FILE` also embeds the component's precompiled code
//!   (`src/engine/precompiled.rs`), so the program need not compile it when it starts.
//!
//! Packages from `cargo xtask package` contain component and contract in `packaged/`, so building
//! them requires no WebAssembly target.

use std::env;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use wit_component::ComponentEncoder;

mod guest;

fn main() -> Result<(), Box<dyn Error>> {
    for variable in ["UKEHI_COMPONENT", "UKEHI_SKIP_COMPONENT", "UKEHI_COMPILED"] {
        println!("cargo::rerun-if-env-changed={variable}");
    }
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    let is_packaged = !Path::new("../core/src").is_dir();
    let contract = if is_packaged { "packaged/wit" } else { "../wit" };
    fs::write(out_dir.join("bindings.rs"), bindings(&fs::canonicalize(contract)?))?;
    fs::write(out_dir.join("ukehi-raft.wasm"), component(&out_dir, is_packaged)?)?;
    fs::write(out_dir.join("ukehi-raft.compiled"), named_by("UKEHI_COMPILED")?.unwrap_or_default())?;
    println!("cargo::rustc-env=TARGET={}", env::var("TARGET")?);
    Ok(())
}

fn component(out_dir: &Path, is_packaged: bool) -> Result<Vec<u8>, Box<dyn Error>> {
    if let Some(component) = named_by("UKEHI_COMPONENT")? {
        return Ok(component);
    }
    if env::var_os("UKEHI_SKIP_COMPONENT").is_some_and(|skip| skip == "1") {
        return Ok(Vec::new());
    }
    if is_packaged {
        println!("cargo::rerun-if-changed=packaged");
        return Ok(fs::read("packaged/ukehi-raft.wasm")?);
    }
    let workspace = fs::canonicalize("..")?;
    for path in ["core/src", "core/Cargo.toml", "wit", "Cargo.toml", "Cargo.lock", "host/build"] {
        println!("cargo::rerun-if-changed={}", workspace.join(path).display());
    }
    let toolchain = guest::Toolchain::find().ok_or(guest::HOW_TO_SET_UP)?;
    let module = toolchain.compile_core(&workspace, &guest::shared_target_dir(out_dir))?;
    Ok(ComponentEncoder::default().module(&fs::read(module)?)?.validate(true).encode()?)
}

/// Reads the file that an environment variable names; `None` if the variable is not set.
fn named_by(variable: &str) -> Result<Option<Vec<u8>>, Box<dyn Error>> {
    let Some(file) = env::var_os(variable).map(PathBuf::from) else { return Ok(None) };
    println!("cargo::rerun-if-changed={}", file.display());
    let bytes = fs::read(&file);
    Ok(Some(bytes.map_err(|error| format!("{variable} names {}, which can't be read: {error}", file.display()))?))
}

/// Generates the source code of the bindings, because `bindgen!` requires the contract's path as a
/// literal, and there are two possible paths. Interfaces that older components lack are in a
/// separate world, so that the host can still run those components.
fn bindings(contract: &Path) -> String {
    format!(
        r#"wasmtime::component::bindgen!({{
    path: {contract:?},
    world: "raft-node",
    ownership: Borrowing {{ duplicate_if_necessary: true }},
    imports: {{ default: trappable }},
    require_store_data_send: true,
}});

/// What a component of an earlier version lacks.
pub mod later {{
    wasmtime::component::bindgen!({{ path: {contract:?}, world: "later-exports", require_store_data_send: true }});
}}

/// What a component lacks that does not check the digests of snapshots.
pub mod checking {{
    wasmtime::component::bindgen!({{ path: {contract:?}, world: "restored-exports", require_store_data_send: true }});
}}

/// What a component lacks that is older than witnesses.
pub mod with_witness {{
    wasmtime::component::bindgen!({{ path: {contract:?}, world: "witness-exports", require_store_data_send: true }});
}}
"#
    )
}
