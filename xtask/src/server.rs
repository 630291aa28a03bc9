//! Distributions of the program `ukehi`: an archive for any Linux, and a Debian package.

use std::env;
use std::env::consts::{ARCH, OS};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::package::copy_dir;
use crate::{cargo, quick_build, run, target_dir, workspace};

/// Files of the archive that are copied from the workspace.
const FILES: [(&str, &str); 4] =
    [("docs", "docs"), ("deploy", "deploy"), ("server/package/systemd", "systemd"), ("LICENSE", "LICENSE")];

/// The paths of the archive's files in the Debian package.
const PLACES: [(&str, &str); 12] = [
    ("ukehi", "usr/bin/ukehi"),
    ("man", "usr/share/man/man1"),
    ("completions/ukehi.bash", "usr/share/bash-completion/completions/ukehi"),
    ("completions/_ukehi", "usr/share/zsh/vendor-completions/_ukehi"),
    ("completions/ukehi.fish", "usr/share/fish/vendor_completions.d/ukehi.fish"),
    ("systemd/ukehi.service", "usr/lib/systemd/system/ukehi.service"),
    ("systemd/ukehi-backup.service", "usr/lib/systemd/system/ukehi-backup.service"),
    ("systemd/ukehi-backup.timer", "usr/lib/systemd/system/ukehi-backup.timer"),
    ("systemd/ukehi.sysusers", "usr/lib/sysusers.d/ukehi.conf"),
    ("systemd/ukehi.toml", "etc/ukehi/ukehi.toml"),
    ("docs", "usr/share/doc/ukehi/docs"),
    ("deploy", "usr/share/doc/ukehi/deploy"),
];

/// Files that only the Debian package has.
const DEBIAN_DOCS: [&str; 3] =
    ["usr/share/doc/ukehi/copyright", "usr/share/doc/ukehi/changelog.gz", "usr/share/doc/ukehi/CHANGELOG.md"];

/// The maintainer in the Debian package, unless `DEBFULLNAME` and `DEBEMAIL` name one, as for
/// Debian's own tools. Its address does not exist.
const MAINTAINER: (&str, &str) = ("The Ukehi developers", "ukehi@ukehi.invalid");

/// Builds the program with a profile, and writes both distributions to `folder`.
#[cfg_attr(not(feature = "encoder"), expect(dead_code, reason = "the build with checksums packs"))]
pub(crate) fn pack(folder: &Path, profile: &str) -> Result<()> {
    let made = target_dir()?.join("made");
    run(cargo("run").args(["--release", "--package", "ukehi", "--example", "package", "--"]).arg(&made))?;
    let compiled = made.join("component");
    run(cargo("build").args(["--profile", profile, "--package", "ukehi"]).env("UKEHI_COMPILED", compiled))?;
    pack_built(folder, &target_dir()?.join(profile).join("ukehi"), &made, "xz")
}

/// Packs the program as the tests have built it, without compressing the Debian package.
pub(crate) fn pack_tested(folder: &Path) -> Result<()> {
    let made = target_dir()?.join("made");
    run(Command::new(quick_build::path_of("examples/package")?).arg(&made))?;
    pack_built(folder, &quick_build::path_of("ukehi")?, &made, "none")
}

/// Packs a program together with its generated manual pages and completions. The Debian package is
/// compressed with `compression`.
fn pack_built(folder: &Path, program: &Path, made: &Path, compression: &str) -> Result<()> {
    let name = format!("ukehi-{}-{OS}-{ARCH}", env!("CARGO_PKG_VERSION"));
    let root = folder.join(&name);
    copy(program, &root.join("ukehi"))?;
    for what in ["man", "completions"] {
        copy(&made.join(what), &root.join(what))?;
    }
    for (from, to) in FILES {
        copy(&workspace().join(from), &root.join(to))?;
    }
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--owner=0", "--group=0", "--numeric-owner", "--sort=name"]);
    run(tar.arg("--directory").arg(folder).arg("--file").arg(folder.join(format!("{name}.tar.gz"))).arg(&name))?;
    if crate::js::is_here("dpkg-deb") {
        debian(&root, folder, compression)?;
    } else {
        println!("skipped: the Debian package, which dpkg-deb makes");
    }
    Ok(fs::remove_dir_all(root)?)
}

/// Builds the Debian package from an unpacked archive.
fn debian(archive: &Path, folder: &Path, compression: &str) -> Result<()> {
    let root = folder.join("debian");
    for (from, to) in PLACES {
        copy(&archive.join(from), &root.join(to))?;
    }
    let [copyright, changelog, changes] = DEBIAN_DOCS.map(|path| root.join(path));
    copy(&workspace().join("server/package/copyright"), &copyright)?;
    copy(&workspace().join("CHANGELOG.md"), &changes)?;
    let setting = |name, default: &str| env::var(name).unwrap_or_else(|_| default.to_owned());
    let maintainer = format!("{} <{}>", setting("DEBFULLNAME", MAINTAINER.0), setting("DEBEMAIL", MAINTAINER.1));
    let changelog = changelog.with_extension("");
    fs::write(&changelog, debian_changelog(&fs::read_to_string(changes)?, &maintainer, &ask("date", "--rfc-email")?))?;
    let pack = ["--recursive", "--best", "--no-name"];
    run(Command::new("gzip").args(pack).arg(root.join("usr/share/man")).arg(changelog))?;
    let control = root.join("DEBIAN/control");
    copy(&workspace().join("server/package/debian"), &root.join("DEBIAN"))?;
    // The program needs at least the version of the C library with which it was linked.
    let glibc = ask("getconf", "GNU_LIBC_VERSION")?.replace("glibc ", "");
    let text = fs::read_to_string(&control)?
        .replace("@VERSION@", env!("CARGO_PKG_VERSION"))
        .replace("@ARCHITECTURE@", &ask("dpkg", "--print-architecture")?)
        .replace("@GLIBC@", &glibc)
        .replace("@MAINTAINER@", &maintainer);
    fs::write(&control, text)?;
    let compress = format!("-Z{compression}");
    run(Command::new("dpkg-deb").args(["--root-owner-group", &compress, "--build"]).args([&root, folder]))?;
    Ok(fs::remove_dir_all(root)?)
}

/// Converts the latest section of CHANGELOG.md to Debian's format.
fn debian_changelog(changes: &str, maintainer: &str, date: &str) -> String {
    let latest = changes.split("\n## ").nth(1).unwrap_or_default();
    let lines = latest.lines().skip(1).filter_map(|line| match line.split_at_checked(2)? {
        ("- ", item) => Some(format!("  * {item}\n")),
        ("  ", rest) => Some(format!("    {rest}\n")),
        _ => None,
    });
    let (version, lines) = (env!("CARGO_PKG_VERSION"), lines.collect::<String>());
    format!("ukehi ({version}) unstable; urgency=medium\n\n{lines}\n -- {maintainer}  {date}\n")
}

/// Copies a file or a folder, and creates the parent folder.
fn copy(from: &Path, to: &Path) -> Result<()> {
    if from.is_dir() {
        return copy_dir(from, to);
    }
    fs::create_dir_all(to.parent().context("a file is in a folder")?)?;
    fs::copy(from, to).with_context(|| format!("{} can't be copied", from.display()))?;
    Ok(())
}

/// Runs a program, and returns its output, which is usually one line.
fn ask(program: &str, argument: &str) -> Result<String> {
    let output = Command::new(program).arg(argument).output().with_context(|| format!("{program} can't be run"))?;
    ensure!(output.status.success(), "{program} {argument} failed");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn both_packages_have_all_that_a_server_needs() {
        let folder = std::env::temp_dir().join(format!("ukehi-packages-{}", std::process::id()));
        let (made, program) = (folder.join("made"), folder.join("program"));
        for file in ["man/ukehi.1", "completions/ukehi.bash", "completions/_ukehi", "completions/ukehi.fish"] {
            fs::create_dir_all(made.join(file).parent().expect("it has one")).expect("a new folder");
            fs::write(made.join(file), file).expect("a new file");
        }
        fs::write(&program, "#!/bin/sh").expect("a new file");
        pack_built(&folder, &program, &made, "xz").expect("all of it is there");

        let version = env!("CARGO_PKG_VERSION");
        let archive = folder.join(format!("ukehi-{version}-{OS}-{ARCH}.tar.gz"));
        let list = output_of(Command::new("tar").arg("--list").arg("--file").arg(archive));
        for file in ["ukehi", "man/ukehi.1", "systemd/ukehi.service", "deploy/Containerfile", "docs/install.md"] {
            assert!(list.contains(&format!("{ARCH}/{file}\n")), "the archive lacks {file}");
        }
        if crate::js::is_here("dpkg-deb") {
            let architecture = ask("dpkg", "--print-architecture").expect("it is Debian");
            let package = folder.join(format!("ukehi_{version}_{architecture}.deb"));
            let list = output_of(Command::new("dpkg-deb").arg("--contents").arg(&package));
            for place in PLACES.into_iter().map(|(_, place)| place).chain(DEBIAN_DOCS) {
                assert!(list.contains(&format!("./{place}")), "the package lacks {place}");
            }
            assert!(list.contains("./usr/share/man/man1/ukehi.1.gz"));
            let control = output_of(Command::new("dpkg-deb").arg("--field").arg(&package));
            assert!(control.contains(&format!("Version: {version}\n")), "{control}");
            assert!(["@VERSION", "@ARCH", "@GLIBC", "@MAINTAINER"].iter().all(|it| !control.contains(it)), "{control}");
            match Command::new("lintian").args(["--allow-root", "--fail-on", "error"]).arg(&package).output() {
                // Only errors count, since the packaged program is a script in this test.
                Ok(output) => {
                    let said = String::from_utf8_lossy(&output.stdout);
                    let errors: Vec<_> = said.lines().filter(|line| line.starts_with("E: ")).collect();
                    assert_eq!(errors, [""; 0]);
                }
                Err(error) => {
                    // The test harness would capture the output of `eprintln!`.
                    let line = format!("skipped: Debian's rules for packages, without the program lintian: {error}\n");
                    std::io::stderr().write_all(line.as_bytes()).expect("it is open");
                }
            }
        }
        fs::remove_dir_all(folder).expect("it was made above");
    }

    #[test]
    fn debian_gets_the_latest_changes() {
        let changes = "# Changes\n\n## Unreleased\n\nOne.\n\n### Added\n\n- A\n  b.\n- C.\n\n## 0.1.0\n\n- D.\n";
        let expected = format!(
            "ukehi ({}) unstable; urgency=medium\n\n  * A\n    b.\n  * C.\n\n -- Me <m@h>  now\n",
            env!("CARGO_PKG_VERSION")
        );
        assert_eq!(debian_changelog(changes, "Me <m@h>", "now"), expected);
    }

    fn output_of(command: &mut Command) -> String {
        let output = command.output().expect("it can be run");
        assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("names are text")
    }
}
