//! Builds the components that tests run, in `OUT_DIR`.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use wit_component::ComponentEncoder;

#[path = "../../host/build/guest.rs"]
mod guest;

/// The packages that are apps, or call `wasi:keyvalue`.
const APPS: [&str; 4] = ["app-hello", "app-probe", "counter", "keyvalue-probe"];

/// What the components are built from.
const SOURCES: [&str; 8] =
    ["core", "examples/apps/counter", "examples/apps/wit", "keyvalue/wit", "kv", "tests/guests", "wit", "Cargo.lock"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-env-changed=UKEHI_SKIP_COMPONENT");
    if env::var_os("UKEHI_SKIP_COMPONENT").is_some_and(|skip| skip == "1") {
        return Ok(());
    }
    let workspace = fs::canonicalize("../..")?;
    for path in SOURCES {
        println!("cargo::rerun-if-changed={}", workspace.join(path).display());
    }
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    let guest_dir = guest::shared_target_dir(&out_dir);
    let toolchain = guest::Toolchain::find().ok_or(guest::HOW_TO_SET_UP)?;
    let encode = |name: &str, module: PathBuf| -> Result<(), Box<dyn Error>> {
        let component = ComponentEncoder::default().module(&fs::read(module)?)?.validate(true).encode()?;
        Ok(fs::write(out_dir.join(name).with_extension("wasm"), component)?)
    };
    encode("ukehi-earlier", toolchain.compile_earlier_core(&workspace, &guest_dir)?)?;
    encode("ukehi-kv", toolchain.compile_kv(&workspace, &guest_dir)?)?;
    APPS.into_iter().try_for_each(|app| encode(app, toolchain.compile_app(&workspace, &guest_dir, app)?))
}
