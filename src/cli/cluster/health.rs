//! `grapevine health`: checks which nodes work.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Instant,
};

use clap::Args;
use grapevine_client::ClientOptions;
use grapevine_config::resolve_address;
use serde_json::json;

use crate::nodes::NodeArgs;

/// Check which nodes work, and how fast they respond
///
/// The command asks /healthz of each node. It fails if one of them does not work.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine health\n  grapevine health --node ship:7801,home:7801"
)]
pub(crate) struct Health {
    /// Without --node: the address on which the node of this container serves HTTP. The check then
    /// needs no certificate, also if the node uses TLS
    #[arg(
        long,
        env = "GRAPEVINE_HTTP",
        value_name = "ADDR",
        value_parser = |text: &str| resolve_address(text).ok_or("expected a known host and a port")
    )]
    http: Option<SocketAddr>,
    #[command(flatten)]
    nodes: NodeArgs,
}

impl Health {
    /// Sends one request to each node.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.options()?.rounds(1).connect()?;
        let mut output = self.nodes.output();
        let mut overall = Ok(());
        for node in client.each_node()? {
            let address = node.nodes().map(ToString::to_string).collect::<String>();
            let started = Instant::now();
            let response = node.check_health().await;
            let ms = started.elapsed().as_secs_f64() * 1_000.0;
            let mut result = json!({ "node": address, "ok": response.is_ok() });
            let text = if let Err(error) = &response {
                result["why"] = error.to_string().into();
                format!("{address} failed: {error}")
            } else {
                result["ms"] = ms.into();
                format!("{address} responded in {ms:.1} ms")
            };
            output.emit_text(&result, &text)?;
            output.flush()?;
            overall = overall.and(response);
        }
        Ok(overall?)
    }

    fn options(&self) -> anyhow::Result<ClientOptions> {
        let Some(mut address) = self.http.filter(|_| !self.nodes.names_node()) else {
            return self.nodes.options();
        };
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Ok(ClientOptions::default().node(&address.to_string())?)
    }
}
