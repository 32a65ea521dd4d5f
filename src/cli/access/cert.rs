//! `grapevine cert`: creates a certificate for a test of HTTP over TLS.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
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
        let mut params =
            CertificateParams::new(hosts).context("a host must be a DNS name or an IP address")?;
        let now = OffsetDateTime::now_utc();
        params.not_before = now - Duration::DAY;
        params.not_after = now + VALID_FOR;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let name = &mut params.distinguished_name;
        name.push(DnType::CommonName, "Grapevine test certificate");
        let pair = KeyPair::generate()?;
        let signed = params.self_signed(&pair)?;
        let mut cert = Destination::create_new(&cert)?;
        Destination::create_new(&key)?.save_text(&pair.serialize_pem())?;
        cert.save_text(&signed.pem())
    }
}
