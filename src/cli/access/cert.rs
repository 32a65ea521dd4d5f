//! `grapevine cert`: creates a certificate for a test of HTTP over TLS.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use grapevine_node::SelfSigned;
use time::{Duration, OffsetDateTime};

use crate::terminal::Destination;

/// How long a certificate is valid. Some systems refuse certificates that are valid for more than
/// 825 days.
const VALID_FOR: Duration = Duration::days(365);

/// Create a certificate, to try HTTPS
#[derive(Debug, Subcommand)]
pub(crate) enum Cert {
    /// Create a self-signed certificate and its private key, valid for one year
    ///
    /// Nodes use both files (`--tls-cert`, `--tls-key`). Clients need the certificate alone
    /// (`--ca`).
    #[command(
        after_help = "Examples:\n  grapevine cert new\n  grapevine cert new --host ship.example --host 192.0.2.7"
    )]
    New(New),
}

#[derive(Debug, Args)]
pub(crate) struct New {
    /// Host name or IP address that clients use for the node. Repeat the flag to add more
    #[arg(long = "host", value_name = "HOST", default_values = ["localhost", "127.0.0.1"])]
    hosts: Vec<String>,
    /// New file for the certificate
    #[arg(long, value_name = "FILE", default_value = "cert.pem")]
    cert: PathBuf,
    /// New file for the private key
    #[arg(long, value_name = "FILE", default_value = "key.pem")]
    key: PathBuf,
}

impl Cert {
    /// Runs the command.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let Self::New(New { hosts, cert, key }) = self;
        let now = OffsetDateTime::now_utc();
        let validity = now - Duration::DAY..now + VALID_FOR;
        let signed = SelfSigned::new("Grapevine test certificate", hosts, validity)
            .context("a host must be a DNS name or an IP address")?;
        let mut cert = Destination::create_new(&cert)?;
        Destination::create_new(&key)?.save_text(&signed.key)?;
        cert.save_text(&signed.certificate)
    }
}
