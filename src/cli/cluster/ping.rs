//! `grapevine ping`: checks which nodes answer.

use std::time::Instant;

use anyhow::ensure;
use clap::Args;
use serde_json::json;

use crate::{
    nodes::NodeArgs,
    terminal::{Exit, failure},
};

/// Check which nodes answer, and how fast
///
/// Exit code 3 means that at least one node did not answer.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  grapevine ping --node http://ship:7801 --node http://home:7801"
)]
pub(crate) struct Ping {
    #[command(flatten)]
    nodes: NodeArgs,
}

impl Ping {
    /// Sends one request to each node.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.nodes.options()?.rounds(1).connect()?;
        let mut output = self.nodes.output();
        let mut all_respond = true;
        for node in client.each_node()? {
            let address = node.nodes().map(ToString::to_string).collect::<String>();
            let started = Instant::now();
            let response = node.ping().await;
            let ms = started.elapsed().as_secs_f64() * 1_000.0;
            all_respond &= response.is_ok();
            let mut result = json!({ "node": address, "answers": response.is_ok() });
            let text = if let Err(error) = response {
                result["why"] = error.to_string().into();
                error.to_string()
            } else {
                result["ms"] = ms.into();
                format!("{address} answered in {ms:.1} ms")
            };
            output.emit_text(&result, &text)?;
            output.flush()?;
        }
        ensure!(all_respond, Exit(failure::NOT_REACHED));
        Ok(())
    }
}
