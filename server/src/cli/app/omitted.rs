//! `ukehi app` in a build without the feature `apps`.

use std::process::ExitCode;

use clap::Args;

/// Any arguments.
#[derive(Args, Debug)]
pub(super) struct AppArgs {
    #[arg(allow_hyphen_values = true, hide = true, trailing_var_arg = true)]
    arguments: Vec<String>,
}

/// Fails with advice.
pub(super) fn command(_: &AppArgs) -> anyhow::Result<ExitCode> {
    crate::apps::check_built().map(|()| ExitCode::FAILURE)
}
