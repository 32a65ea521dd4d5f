//! `grapevine secret`: creates the cluster secret, and shows its fingerprint.

use std::{
    io::{self, Write as _},
    path::PathBuf,
};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use grapevine_secret::{Secret, Secrets};

use super::terminal::new_file::NewFile;

/// Create a cluster secret, or show its fingerprint
#[derive(Debug, Args)]
pub(super) struct SecretCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    New(New),
    Show(Show),
}

/// Create a cluster secret
///
/// Copy the file to every node, and name it with `--cluster-secret-file`. Anyone who has the secret
/// can join the cluster.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine secret new --out secret")]
struct New {
    /// Write the secret to this new file, readable only by its owner, instead of standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Print the fingerprints of the secrets in a file, as they appear in logs
///
/// The first secret is the one that the node uses for sending.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine secret show /etc/grapevine/secret")]
struct Show {
    /// File with the secrets
    file: PathBuf,
}

impl SecretCommand {
    /// Runs the command.
    pub(super) fn run(self) -> anyhow::Result<()> {
        let mut out = io::stdout().lock();
        match self.action {
            Action::New(New { out: Some(file) }) => {
                NewFile::create(&file)?.write(&Secret::random().reveal())?;
            }
            Action::New(New { out: None }) => writeln!(out, "{}", *Secret::random().reveal())?,
            Action::Show(Show { file }) => {
                let secrets = Secrets::read(&file)?;
                for keys in secrets.keys("") {
                    writeln!(out, "{}", keys.fingerprint)?;
                }
            }
        }
        out.flush().context("cannot write to standard output")
    }
}
