//! The one build that the demo, `cargo run` and the tests share: cargo's profile `dev`, with the same
//! features for all dependencies. The package `xtask/features` keeps them the same.

use std::path::PathBuf;

use anyhow::Result;

use crate::{cargo, run, target_dir};

/// Selects the program without apps and witnesses, which take minutes to compile.
const DEMO: [&str; 5] = ["--package", "ukehi", "--package", "ukehi-features", "--no-default-features"];

/// Selects all packages but those of [`CORE_TESTS`].
pub(crate) const PRODUCTS: [&str; 5] = ["--workspace", "--exclude", "ukehi-sim", "--exclude", "ukehi-core-tests"];

/// Selects the tests of the core. They build it with deliberate bugs, so the program would be built
/// again, and with these bugs, if they were selected together with it.
pub(crate) const CORE_TESTS: [&str; 4] = ["--package", "ukehi-sim", "--package", "ukehi-core-tests"];

/// Builds as much of the program as the demo needs, and returns its path.
pub(crate) fn for_demo() -> Result<PathBuf> {
    run(cargo("build").args(DEMO).args(["--bin", "ukehi"]))?;
    path_of("ukehi")
}

/// Builds the whole program, and the examples.
pub(crate) fn programs() -> Result<()> {
    run(cargo("build").args(["--bins", "--examples"]))
}

/// The path of a program, such as `ukehi` or `examples/bank`.
pub(crate) fn path_of(program: &str) -> Result<PathBuf> {
    Ok(target_dir()?.join("debug").join(program))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The packages from the registry that a selection builds, each with its features.
    fn dependencies(selection: &[&str], kinds: &str) -> BTreeSet<String> {
        let format = ["--prefix", "none", "--format", "{p} with {f}", "--edges", kinds];
        let output = cargo("tree").args(selection).args(format).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let is_member = |line: &&str| line.contains(&*crate::workspace().to_string_lossy());
        let tree = String::from_utf8(output.stdout).unwrap();
        let packages = tree.lines().filter(|line| line.contains(" with") && !is_member(line));
        packages.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    }

    #[test]
    fn no_dependency_is_built_again_with_other_features() {
        let of_tests = dependencies(&["--workspace"], "normal,build,dev");
        let units = [&PRODUCTS[..], &crate::test::NO_UNIT_TESTS].concat();
        let others =
            [(&DEMO[..], "no-dev"), (&[], "no-dev"), (&PRODUCTS, "normal,build,dev"), (&units, "normal,build,dev")];
        for (selection, kinds) in others {
            let built = dependencies(selection, kinds);
            assert!(built.iter().any(|package| package.starts_with("wasmtime v")), "{built:#?}");
            if let Some(package) = built.difference(&of_tests).next() {
                let name = package.split(" with").next().unwrap();
                let wanted: Vec<_> = of_tests.iter().filter(|other| other.starts_with(name)).collect();
                panic!(
                    "{selection:?} builds {package}, and the tests build {wanted:?}: \
                     add the missing features to xtask/features/Cargo.toml"
                );
            }
        }
    }
}
