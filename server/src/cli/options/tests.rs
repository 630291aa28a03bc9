//! Valid and invalid options in flags, variables and files.

mod environment;
mod file;
mod keys;
mod members;
mod precedence;
mod summary;
mod tls;
mod values;
mod witness;

use std::io::Write as _;

use clap::Parser;

use super::*;

#[derive(Parser)]
struct Start {
    #[command(flatten)]
    args: StartArgs,
}

/// Flags of a cluster of three nodes, for tests of other options.
const THREE: &str = "--no-encryption --peer 1=127.0.0.1:7101 --peer 2=127.0.0.1:7102 --peer 3=127.0.0.1:7103";

/// Resolves a command line, `NAME=VALUE` variables one a line, and the text of a file; the file's
/// name in an error is `ukehi.toml`.
fn resolve(flags: &str, variables: &str, file: &str) -> Result<StartOptions, String> {
    let mut config = tempfile::NamedTempFile::new().expect("a file");
    config.write_all(file.as_bytes()).expect("written");
    let path = config.path().to_str().expect("its name is text");
    let mut words = vec!["start"];
    words.extend(flags.split_whitespace());
    if !file.is_empty() {
        words.extend(["--config", path]);
    }
    let args = Start::try_parse_from(words).map_err(|error| error.to_string())?.args;
    let variable = |name: &str| {
        variables
            .lines()
            .filter_map(|line| line.trim().split_once('='))
            .find(|(key, _)| *key == name)
            .map(|(_, value)| value.to_owned())
    };
    args.resolve(&variable).map_err(|error| error.to_string().replace(path, "ukehi.toml"))
}

fn assert_refused(rows: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) {
    for (flags, said) in rows {
        assert_eq!(resolve(flags.as_ref(), "", "").expect_err(flags.as_ref()), said.as_ref(), "{}", flags.as_ref());
    }
}
