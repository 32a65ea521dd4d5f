//! `grapevine health`: the health check of a container.

use std::net::{Ipv4Addr, SocketAddr};

use clap::Args;
use grapevine_client::ClientOptions;
use grapevine_config::resolve_address;

/// Check whether the node on this machine works, for the health check of a container
///
/// The command asks /healthz. It needs neither a token nor a certificate, also if the node uses
/// TLS. It prints nothing if the node works.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine health --http 0.0.0.0:7801")]
pub(crate) struct Health {
    /// Address on which the node serves HTTP
    #[arg(
        long,
        env = "GRAPEVINE_HTTP",
        default_value = "127.0.0.1:7801",
        value_name = "ADDR",
        value_parser = |text: &str| resolve_address(text).ok_or("expected a known host and a port")
    )]
    http: SocketAddr,
}

impl Health {
    /// Runs the command.
    pub(crate) async fn run(mut self) -> anyhow::Result<()> {
        if self.http.ip().is_unspecified() {
            self.http.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let options = ClientOptions::default().node(&self.http.to_string())?;
        Ok(options.rounds(1).connect()?.check_health().await?)
    }
}
