//! Writes the files of a package of `ukehi` besides the program:
//!
//! - `component`: the component's code. A program that embeds it starts at once.
//! - `man`, `completions`: manual pages, and completions for bash, zsh and fish, made from the same
//!   definitions as the command line.
//!
//! ```sh
//! cargo run --release --package ukehi --example package -- /tmp/ukehi
//! UKEHI_COMPILED=/tmp/ukehi/component cargo build --release --package ukehi
//! ```

use std::error::Error;
use std::fs;
use std::path::PathBuf;

use amaters_cluster::COMPONENT;
use amaters_cluster::engine::precompile;
use clap_complete::{Shell, generate_to};

fn main() -> Result<(), Box<dyn Error>> {
    let dir = PathBuf::from(std::env::args_os().nth(1).ok_or("name a directory")?);
    let (pages, completions) = (dir.join("man"), dir.join("completions"));
    fs::create_dir_all(&pages)?;
    fs::create_dir_all(&completions)?;
    clap_mangen::generate_to(ukehi::cli::command_line(), &pages)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        generate_to(shell, &mut ukehi::cli::command_line(), "ukehi", &completions)?;
    }

    let (compiled, file) = (precompile(COMPONENT)?, dir.join("component"));
    // If the file were written again, Cargo would rebuild each program that embeds it.
    if fs::read(&file).ok().as_ref() != Some(&compiled) {
        fs::write(file, compiled)?;
    }
    Ok(())
}
