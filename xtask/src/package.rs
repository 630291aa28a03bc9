//! The WebAssembly components, and the packages of the crates.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::{cargo_in, target_dir, workspace};

/// The package name of the host where it is published. On crates.io, its name in the repository is
/// that of another project.
const PUBLISHED_HOST: &str = "ukehi-raft";

/// The published crates, in the order of their dependencies.
const CRATES: [&str; 7] =
    ["amaters-cluster-core", "ukehi-kv", PUBLISHED_HOST, "ukehi-keyvalue", "ukehi-apps", "ukehi-witness", "ukehi"];

/// The folders of these crates.
const FOLDERS: [&str; 7] = ["core", "kv", "host", "keyvalue", "apps", "witness", "server"];

/// The files of the components in the target folder: the node, and the key-value map.
pub(crate) const COMPONENTS: [&str; 2] = ["ukehi-raft.wasm", "ukehi-kv.wasm"];

/// Builds the two components, without the host.
#[cfg(feature = "encoder")]
pub(crate) fn component() -> Result<()> {
    use crate::guest::{HOW_TO_SET_UP, Toolchain};

    let (toolchain, target_dir) = (Toolchain::find().context(HOW_TO_SET_UP)?, target_dir()?);
    let guest_dir = target_dir.join("guest");
    let core = toolchain.compile_core(&workspace(), &guest_dir).map_err(anyhow::Error::msg)?;
    let kv = toolchain.compile_kv(&workspace(), &guest_dir).map_err(anyhow::Error::msg)?;
    [core, kv].iter().zip(COMPONENTS).try_for_each(|(module, name)| encode(module, &target_dir.join(name)))
}

/// Makes a component of a module.
#[cfg(feature = "encoder")]
pub(crate) fn encode(module: &Path, file: &Path) -> Result<()> {
    let encoder = wit_component::ComponentEncoder::default().module(&fs::read(module)?)?;
    let component = encoder.validate(true).encode()?;
    fs::write(file, &component).with_context(|| format!("{} can't be written", file.display()))?;
    println!("{}: {} bytes", file.display(), component.len());
    Ok(())
}

/// Runs xtask again with the feature `encoder`, which this command needs.
#[cfg(not(feature = "encoder"))]
pub(crate) fn component() -> Result<()> {
    with_encoder(&["component".as_ref()])
}

/// As [`component`].
#[cfg(not(feature = "encoder"))]
pub(crate) fn encode(module: &Path, file: &Path) -> Result<()> {
    with_encoder(&["encode".as_ref(), module.as_ref(), file.as_ref()])
}

#[cfg(not(feature = "encoder"))]
fn with_encoder(task: &[&std::ffi::OsStr]) -> Result<()> {
    crate::run(crate::cargo("run").args(["--quiet", "--package", "xtask", "--features", "encoder", "--"]).args(task))
}

/// Packages the crates, from a copy of the workspace. The package of the host has another name there
/// ([`PUBLISHED_HOST`]), and contains the component and its WIT files in `packaged/`.
pub(crate) fn package() -> Result<()> {
    component()?;
    let (workspace, target_dir) = (workspace(), target_dir()?);
    let copy = target_dir.join("published");
    let _ = fs::remove_dir_all(&copy);
    for folder in FOLDERS {
        copy_dir(&workspace.join(folder), &copy.join(folder))?;
    }
    for file in ["Cargo.toml", "Cargo.lock", "README.md"] {
        fs::copy(workspace.join(file), copy.join(file))?;
    }
    for manifest in ["Cargo.toml", "host/Cargo.toml"] {
        let file = copy.join(manifest);
        fs::write(&file, published_manifest(&fs::read_to_string(&file)?))?;
    }
    let packaged = copy.join("host/packaged");
    copy_dir(&workspace.join("wit"), &packaged.join("wit"))?;
    fs::copy(target_dir.join(COMPONENTS[0]), packaged.join(COMPONENTS[0]))?;

    let mut command = cargo_in(&copy, "package");
    command.args(["--allow-dirty", "--no-verify", "--target-dir"]).arg(&target_dir);
    for name in CRATES {
        command.args(["--package", name]);
    }
    anyhow::ensure!(command.status().context("cargo can't be run")?.success(), "cargo has made no packages");
    Ok(fs::remove_dir_all(&copy)?)
}

/// The manifest of the published host or of the workspace, made from that in the repository.
fn published_manifest(manifest: &str) -> String {
    let members = manifest.find("[workspace.package]").map(|end| &manifest[..end]);
    let manifest = match members {
        Some(members) => {
            manifest.replace(members, &format!("[workspace]\nresolver = \"3\"\nmembers = {FOLDERS:?}\n\n"))
        }
        None => manifest.to_owned(),
    };
    manifest
        .replace("name = \"amaters-cluster\"", &format!("name = \"{PUBLISHED_HOST}\""))
        .replace("amaters-cluster = { ", &format!("amaters-cluster = {{ package = \"{PUBLISHED_HOST}\", "))
}

/// Generated files in the folders of examples.
const LEFT_BEHIND: [&str; 5] = ["node_modules", "package-lock.json", "dist", "data", "venv"];

/// Copies a folder without generated files ([`LEFT_BEHIND`]).
pub(crate) fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| format!("{} can't be made", to.display()))?;
    for entry in fs::read_dir(from)? {
        let (path, to) = (entry?.path(), to);
        let name = path.file_name().context("a file has a name")?;
        if LEFT_BEHIND.iter().any(|left| name == *left) {
            continue;
        }
        let to = to.join(name);
        if path.is_dir() {
            copy_dir(&path, &to)?;
        } else {
            fs::copy(&path, &to)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::published_manifest;

    #[test]
    fn published_packages_name_no_package_of_others() {
        let manifest = "[package]\nname = \"amaters-cluster\"\n[lib]\nname = \"amaters_cluster\"\n[dependencies]\n\
                        amaters-cluster = { path = \"../host\" }\namaters-cluster-core = { path = \"../core\" }\n";
        let expected = "[package]\nname = \"ukehi-raft\"\n[lib]\nname = \"amaters_cluster\"\n[dependencies]\n\
                        amaters-cluster = { package = \"ukehi-raft\", path = \"../host\" }\n\
                        amaters-cluster-core = { path = \"../core\" }\n";
        assert_eq!(published_manifest(manifest), expected);
    }
}
