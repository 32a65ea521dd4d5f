//! `grapevine man`: manual pages, made from the help texts.

use std::{fs, path::PathBuf};

use anyhow::Context as _;
use clap::{Args, CommandFactory};

/// Write the manual pages, one for each command
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine man ~/.local/share/man/man1")]
pub(crate) struct Man {
    /// Directory for the pages. It is created if it is missing
    directory: PathBuf,
}

impl Man {
    /// Writes the pages for the commands of `C`, and replaces older ones.
    pub(crate) fn run<C: CommandFactory>(self) -> anyhow::Result<()> {
        fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(C::command(), &self.directory))
            .with_context(|| format!("cannot write the pages to {}", self.directory.display()))
    }
}
