//! Compiles the core for the sandbox, with a suitable toolchain.
//!
//! The build scripts of the host and of the tests, and `cargo xtask`, include this file, so they find
//! the same toolchain. It has no dependencies.
//!
//! The target is `wasm32-unknown-unknown`. Its standard library is installed with the toolchain
//! (`rustup target add`), or compiled from the sources that a distribution packages with its
//! compiler (Debian's `rust-web-src`).

#![allow(dead_code, reason = "each program that includes this file builds only some of the guests")]

use std::env;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The target that the core is compiled for.
pub(crate) const TARGET: &str = "wasm32-unknown-unknown";

/// The cargo arguments that build the consensus core.
const CORE: [&str; 4] = ["--package", "amaters-cluster-core", "--profile", "component"];

/// Setup instructions, shown if no toolchain can compile for the target.
pub(crate) const HOW_TO_SET_UP: &str = "\
no toolchain on this machine can build for wasm32-unknown-unknown. Run `cargo xtask setup`, or do one of these yourself:
  with rustup:  rustup target add wasm32-unknown-unknown
  on Debian:    sudo apt-get update && sudo apt-get install -y --no-install-recommends rustc-web rust-web-src cargo-web lld-22
  on Fedora:    sudo dnf install rust-std-static-wasm32-unknown-unknown
or name a component that is built already: UKEHI_COMPONENT=/path/to/ukehi-raft.wasm";

/// The minor version of the oldest supported compiler, Rust 1.95: `rust-version` in the workspace's
/// manifest.
const OLDEST_MINOR_VERSION: u32 = 95;

/// A toolchain that can compile for the sandbox.
#[derive(Debug)]
pub(crate) struct Toolchain {
    cargo: PathBuf,
    rustc: PathBuf,
    /// A linker outside of the toolchain; `None` if the toolchain has its own for WebAssembly.
    linker: Option<PathBuf>,
    /// Whether the standard library must be compiled too, because only its sources are installed.
    build_std: bool,
}

impl Toolchain {
    /// Finds a toolchain: first the current one, then the system's. Installed standard libraries
    /// are preferred to those that must be compiled.
    pub(crate) fn find() -> Option<Self> {
        let in_use = (from_env("CARGO", "cargo"), from_env("RUSTC", "rustc"));
        let system = (PathBuf::from("/usr/bin/cargo"), PathBuf::from("/usr/bin/rustc"));
        let candidates = [in_use, system];
        let with_std = candidates.iter().find_map(|(cargo, rustc)| Self::with_installed_std(cargo, rustc));
        with_std.or_else(|| candidates.iter().find_map(|(cargo, rustc)| Self::with_std_sources(cargo, rustc)))
    }

    fn with_installed_std(cargo: &Path, rustc: &Path) -> Option<Self> {
        let libraries = PathBuf::from(output_of(rustc, &["--print", "target-libdir", "--target", TARGET])?);
        let installed = fs::read_dir(libraries)
            .ok()?
            .flatten()
            .any(|file| file.file_name().to_string_lossy().starts_with("libstd-"));
        installed.then(|| Self::linked(cargo, rustc, false)).flatten()
    }

    fn with_std_sources(cargo: &Path, rustc: &Path) -> Option<Self> {
        let sysroot = PathBuf::from(output_of(rustc, &["--print", "sysroot"])?);
        let sources = sysroot.join("lib/rustlib/src/rust/library/std/Cargo.toml");
        sources.is_file().then(|| Self::linked(cargo, rustc, true)).flatten()
    }

    fn linked(cargo: &Path, rustc: &Path, build_std: bool) -> Option<Self> {
        if minor_version(&output_of(rustc, &["--version"])?)? < OLDEST_MINOR_VERSION
            || output_of(cargo, &["--version"]).is_none()
        {
            return None;
        }
        let host_libraries = PathBuf::from(output_of(rustc, &["--print", "target-libdir"])?);
        let own_linker = host_libraries.with_file_name("bin").join("rust-lld").is_file();
        let linker = if own_linker { None } else { Some(packaged_linker()?) };
        Some(Self { cargo: cargo.to_owned(), rustc: rustc.to_owned(), linker, build_std })
    }

    /// Compiles the core to a WebAssembly module below `target_dir`, and returns its path.
    ///
    /// # Errors
    /// The command that failed. The compiler's output goes to standard error.
    pub(crate) fn compile_core(&self, workspace: &Path, target_dir: &Path) -> Result<PathBuf, String> {
        self.compile(workspace, target_dir, &[&CORE[..], &["--lib", "--features", "component"]].concat(), "")?;
        Ok(target_dir.join(TARGET).join("component").join("amaters_cluster_core.wasm"))
    }

    /// Compiles the core with the feature level of the previous version, like
    /// [`Self::compile_core`]. Only tests use it, so it is optimized for size, which takes less time.
    ///
    /// # Errors
    /// As [`Self::compile_core`].
    pub(crate) fn compile_earlier_core(&self, workspace: &Path, target_dir: &Path) -> Result<PathBuf, String> {
        let what = ["--example", "earlier", "--features", "component,earlier-version"];
        let level = ["--config", "profile.component.package.amaters-cluster-core.opt-level='s'"];
        self.compile(workspace, target_dir, &[&CORE[..], &what, &level].concat(), "")?;
        Ok(target_dir.join(TARGET).join("component").join("examples").join("earlier.wasm"))
    }

    /// Compiles the key-value map, like [`Self::compile_core`].
    ///
    /// # Errors
    /// As [`Self::compile_core`].
    pub(crate) fn compile_kv(&self, workspace: &Path, target_dir: &Path) -> Result<PathBuf, String> {
        let what = ["--package", "ukehi-kv", "--profile", "component", "--lib", "--features", "component"];
        self.compile(workspace, target_dir, &what, "")?;
        Ok(target_dir.join(TARGET).join("component").join("ukehi_kv.wasm"))
    }

    /// Compiles the library of the demo page, optimized for size.
    ///
    /// # Errors
    /// As [`Self::compile_core`].
    pub(crate) fn compile_page(&self, workspace: &Path, target_dir: &Path) -> Result<PathBuf, String> {
        self.compile(workspace, target_dir, &["--package", "ukehi-play", "--profile", "page", "--lib"], "")?;
        Ok(target_dir.join(TARGET).join("page").join("ukehi_play.wasm"))
    }

    /// Compiles a package that is an app, like [`Self::compile_core`].
    ///
    /// # Errors
    /// As [`Self::compile_core`].
    pub(crate) fn compile_app(&self, workspace: &Path, target_dir: &Path, package: &str) -> Result<PathBuf, String> {
        self.compile(workspace, target_dir, &["--quiet", "--package", package, "--profile", "component", "--lib"], "")?;
        Ok(target_dir.join(TARGET).join("component").join(package.replace('-', "_")).with_extension("wasm"))
    }

    /// Compiles an example of the core, like [`Self::compile_core`], but with WebAssembly's vector
    /// instructions.
    ///
    /// # Errors
    /// As [`Self::compile_core`].
    pub(crate) fn compile_example(&self, workspace: &Path, target_dir: &Path, name: &str) -> Result<PathBuf, String> {
        let what = [&CORE[..], &["--example", name]].concat();
        self.compile(workspace, target_dir, &what, "-Ctarget-feature=+simd128")?;
        Ok(target_dir.join(TARGET).join("component").join("examples").join(name).with_extension("wasm"))
    }

    fn compile(&self, workspace: &Path, target_dir: &Path, what: &[&str], flags: &str) -> Result<(), String> {
        let mut command = self.command(workspace, target_dir, what, flags);
        let status = command.status().map_err(|error| format!("{} can't be run: {error}", self.cargo.display()))?;
        if !status.success() {
            return Err(format!("compiling for {TARGET} ended with {status}: {command:?}"));
        }
        Ok(())
    }

    fn command(&self, workspace: &Path, target_dir: &Path, what: &[&str], flags: &str) -> Command {
        let mut command = Command::new(&self.cargo);
        command.current_dir(workspace).args(["rustc", "--crate-type", "cdylib"]).args(what);
        command.args(["--target", TARGET, "--target-dir"]).arg(target_dir);
        command.env("RUSTC", &self.rustc).stdout(Stdio::null());
        // These variables are meant for the outer build: flags for the host's processor, or clippy
        // instead of the compiler. Setting the first one, even if empty, also overrides flags from
        // the user's configuration.
        command.env("CARGO_ENCODED_RUSTFLAGS", reproducible_flags(flags));
        command.env_remove("RUSTC_WORKSPACE_WRAPPER");
        for variable in
            ["RUSTFLAGS", "CARGO_BUILD_TARGET", "CARGO_TARGET_DIR", "CARGO_BUILD_TARGET_DIR", "CARGO_BUILD_BUILD_DIR"]
        {
            command.env_remove(variable);
        }
        if let Some(linker) = &self.linker {
            command.env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER", linker);
        }
        if self.build_std {
            // The sources belong to this compiler version, so the unstable flag is safe here.
            command.env("RUSTC_BOOTSTRAP", "1").arg("-Zbuild-std=std,panic_abort");
        }
        command
    }
}

/// The guests' target folder, for a build script. All profiles share it, since the guests are the same
/// in each, and compiling their standard library takes a minute.
pub(crate) fn shared_target_dir(out_dir: &Path) -> PathBuf {
    // `OUT_DIR` is `target/<profile>/build/<package>/out`.
    out_dir.ancestors().nth(4).unwrap_or(out_dir).join("guest")
}

/// Flags that replace local paths in panic messages, so that a compiler produces the same bytes on
/// every machine.
fn reproducible_flags(flags: &str) -> String {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cargo")));
    let renamed = home.map(|home| format!("--remap-path-prefix={}=/cargo", home.display()));
    renamed.into_iter().chain([flags.to_owned()]).filter(|flag| !flag.is_empty()).collect::<Vec<_>>().join("\x1f")
}

fn from_env(variable: &str, default: &str) -> PathBuf {
    env::var_os(variable).unwrap_or_else(|| OsString::from(default)).into()
}

/// The output of a command, if it succeeds and prints a single line.
fn output_of(program: &Path, args: &[&str]) -> Option<String> {
    let output = Command::new(program).args(args).stderr(Stdio::null()).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// The minor version in a banner, such as 95 in `rustc 1.95.0 (59807616e 2026-04-14)`.
fn minor_version(banner: &str) -> Option<u32> {
    banner.split_whitespace().nth(1)?.split('.').nth(1)?.parse().ok()
}

/// LLVM's linker as packaged by distributions: `wasm-ld`, or the newest one with a version suffix.
fn packaged_linker() -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&path).chain([PathBuf::from("/usr/bin")]);
    let files = folders.flat_map(|folder| fs::read_dir(folder).into_iter().flatten().flatten());
    files
        .filter_map(|file| Some((linker_version(file.file_name().to_str()?)?, file.path())))
        .max()
        .map(|(_, path)| path)
}

fn linker_version(name: &str) -> Option<u32> {
    match name.strip_prefix("wasm-ld")? {
        "" => Some(u32::MAX),
        rest => rest.strip_prefix('-')?.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::{linker_version, minor_version};

    #[test]
    fn versions_are_read_from_names_and_banners() {
        assert_eq!(minor_version("rustc 1.95.0 (59807616e 2026-04-14)"), Some(95));
        assert_eq!(minor_version("rustc 1.96.0-nightly"), Some(96));
        assert_eq!(minor_version("not a compiler"), None);
        assert_eq!(linker_version("wasm-ld"), Some(u32::MAX));
        assert_eq!(linker_version("wasm-ld-22"), Some(22));
        assert_eq!(linker_version("wasm-ld-22.bak"), None);
        assert_eq!(linker_version("ld.lld"), None);
    }
}
