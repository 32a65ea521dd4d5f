//! `grapevine secret`: creates and changes the cluster secret, and shows its fingerprint.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::Subcommand;
use grapevine_secret::{Secret, Secrets};

use super::rotate;
use crate::{nodes::NodeArgs, terminal::Destination};

/// Create or change the cluster secret, or show its fingerprint
#[derive(Debug, Subcommand)]
pub(crate) enum SecretCommand {
    /// Create a cluster secret
    ///
    /// Copy the file to every hub, and name it with `--cluster-secret-file`. Anyone who has the
    /// secret can join the cluster.
    ///
    /// If it replaces another secret, every leaf needs a new invitation, unless you use `--after`.
    #[command(after_help = "Example:\n  grapevine secret new --out secret")]
    New {
        /// Write the secret to this new file, readable only by its owner, instead of standard
        /// output
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        /// File with the current secret, for a routine change by hand: leaves and invitations stay
        /// valid. Do not use it after a hub was stolen
        #[arg(long, value_name = "FILE")]
        after: Option<PathBuf>,
    },
    /// Change the cluster secret on all hubs, as a routine
    ///
    /// Each hub must have its secret in a file that it can write. The command waits for every hub.
    /// If it is interrupted, run it again. Leaves need no change. Old secrets stay in the file,
    /// only to open backups.
    ///
    /// Do not use it after a hub or the secret was stolen, because the new secret travels over
    /// links that the old one protects. Then run `grapevine secret new`, and copy the file by hand.
    #[command(after_help = "Example:\n  grapevine secret rotate")]
    Rotate {
        #[command(flatten)]
        nodes: NodeArgs,
    },
    /// Print the fingerprints of the secrets in a file, as they appear in logs
    ///
    /// The first secret is the one that the node uses for sending. Retired secrets only open
    /// backups.
    #[command(after_help = "Example:\n  grapevine secret show /etc/grapevine/secret")]
    Show {
        /// File with the secrets
        file: PathBuf,
    },
}

impl SecretCommand {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::New { out, after } => create(out.as_deref(), after.as_deref()),
            Self::Rotate { nodes } => rotate::run(&nodes.client()?, &mut nodes.output()).await,
            Self::Show { file } => show(&file),
        }
    }
}

fn create(out: Option<&Path>, after: Option<&Path>) -> anyhow::Result<()> {
    let current = after.map(Secrets::read).transpose()?.unwrap_or_default();
    let secret = current
        .first()
        .map_or_else(Secret::random, Secret::successor);
    match out {
        Some(file) => Destination::create_new(file)?.save_text(&secret.reveal())?,
        None => writeln!(io::stdout(), "{}", *secret.reveal())?,
    }
    Ok(())
}

fn show(file: &Path) -> anyhow::Result<()> {
    let secrets = Secrets::read(file)?;
    let mut out = io::stdout().lock();
    for keys in secrets.keys("") {
        writeln!(out, "{}", keys.fingerprint)?;
    }
    for secret in secrets.retired() {
        writeln!(out, "{} (retired)", secret.fingerprint())?;
    }
    out.flush().context("cannot write to standard output")
}
