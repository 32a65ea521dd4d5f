//! `grapevine secret`: creates the cluster secret, and shows its fingerprint.

use std::{
    io::{self, Write as _},
    path::PathBuf,
};

use anyhow::Context as _;
use clap::Subcommand;
use grapevine_secret::{Secret, Secrets};

use crate::terminal::Destination;

/// Create a cluster secret, or show its fingerprint
#[derive(Debug, Subcommand)]
pub(crate) enum SecretCommand {
    /// Create a cluster secret
    ///
    /// Copy the file to every node, and name it with `--cluster-secret-file`. Anyone who has the
    /// secret can join the cluster.
    #[command(after_help = "Example:\n  grapevine secret new --out secret")]
    New {
        /// Write the secret to this new file, readable only by its owner, instead of standard
        /// output
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Print the fingerprints of the secrets in a file, as they appear in logs
    ///
    /// The first secret is the one that the node uses for sending.
    #[command(after_help = "Example:\n  grapevine secret show /etc/grapevine/secret")]
    Show {
        /// File with the secrets
        file: PathBuf,
    },
}

impl SecretCommand {
    /// Runs the command.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let mut out = io::stdout().lock();
        match self {
            Self::New { out: Some(file) } => {
                Destination::create_new(&file)?.save_text(&Secret::random().reveal())?;
            }
            Self::New { out: None } => writeln!(out, "{}", *Secret::random().reveal())?,
            Self::Show { file } => {
                let secrets = Secrets::read(&file)?;
                for keys in secrets.keys("") {
                    writeln!(out, "{}", keys.fingerprint)?;
                }
            }
        }
        out.flush().context("cannot write to standard output")
    }
}
