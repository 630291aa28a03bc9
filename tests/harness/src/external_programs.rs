//! Test programs in other languages. They run in a copy below cargo's `target` directory, where
//! their dependencies are installed once.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// A copy of a directory with programs.
pub struct ExternalPrograms {
    folder: PathBuf,
    /// The file that lists the programs' dependencies, such as `package.json`.
    needs: PathBuf,
}

impl ExternalPrograms {
    /// Copies a directory of `tests/system`.
    pub fn copy(source: &str, needs: &str) -> Self {
        let folder = crate::built::target_dir().join("external-programs").join(source);
        fs::create_dir_all(&folder).expect("cargo's folder can be written to");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../system").join(source);
        for file in fs::read_dir(source).expect("the programs are there").flatten().map(|file| file.path()) {
            if file.is_file() {
                fs::copy(&file, folder.join(file.file_name().expect("it has a name"))).expect("a file can be copied");
            }
        }
        Self { needs: folder.join(needs), folder }
    }

    /// The path of the copy.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The programs with this file extension.
    pub fn programs(&self, extension: &str) -> Vec<PathBuf> {
        let files = fs::read_dir(&self.folder).expect("it was made").flatten().map(|file| file.path());
        let mut programs: Vec<_> = files.filter(|file| file.extension() == Some(OsStr::new(extension))).collect();
        programs.sort();
        assert!(!programs.is_empty(), "there is no program in {}", self.folder.display());
        programs
    }

    /// Installs the dependencies of Node.js programs.
    ///
    /// # Errors
    /// As [`ExternalPrograms::install`].
    pub fn install_npm(&self) -> Result<(), String> {
        let mut npm = Command::new("npm");
        npm.args(["install", "--silent", "--no-audit", "--no-fund", "--fetch-retries=1"]);
        self.install(npm.current_dir(&self.folder))
    }

    /// Installs the dependencies of Python programs in their folder, which `PYTHONPATH` has to name.
    ///
    /// # Errors
    /// As [`ExternalPrograms::install`].
    pub fn install_pip(&self) -> Result<(), String> {
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--retries", "1", "--upgrade"]);
        // Most modules are never imported, so compiling all of them would only take time.
        pip.args(["--no-compile", "--target"]).arg(&self.folder).arg("--requirement").arg(&self.needs);
        self.install(pip.current_dir(&self.folder))
    }

    /// Installs the dependencies, unless that has been done already.
    ///
    /// # Errors
    /// Why they can't be installed on this machine.
    pub fn install(&self, install: &mut Command) -> Result<(), String> {
        let (needs, done) = (fs::read(&self.needs).expect("it was copied"), self.folder.join("installed"));
        if fs::read(&done).is_ok_and(|installed| installed == needs) {
            return Ok(());
        }
        let program = install.get_program().display().to_string();
        let output = install.output().map_err(|error| format!("`{program}` can't be run: {error}"))?;
        if !output.status.success() {
            let said = words(&output);
            let last = said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it said nothing");
            return Err(format!("`{program}` can't install what they need: {last}"));
        }
        fs::write(done, needs).expect("cargo's folder can be written to");
        Ok(())
    }
}

/// The output of a program.
pub fn words(output: &Output) -> String {
    String::from_utf8_lossy(&[&*output.stdout, &*output.stderr].concat()).into_owned()
}

/// Prints one line about a test that can't run on this machine, and therefore passes.
pub fn skip(what: &str, reason: &str) {
    use std::io::Write as _;

    // `eprintln!` would be captured unless the test fails.
    let _ = std::io::stderr().write_all(format!("skipped: {what}: {reason}\n").as_bytes());
}
