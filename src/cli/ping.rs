//! `grapevine ping`: checks which nodes answer.

use std::{process::ExitCode, time::Instant};

use clap::Args;
use serde_json::json;

use super::{nodes::NodeArgs, terminal::failure};

/// Check which nodes answer, and how fast
///
/// Exit code 3 means that at least one node did not answer.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  grapevine ping --node http://ship:7801 --node http://home:7801"
)]
pub(super) struct Ping {
    #[command(flatten)]
    nodes: NodeArgs,
}

impl Ping {
    /// Sends one request to each node.
    pub(super) async fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.nodes.options()?.rounds(1).connect()?;
        let mut output = self.nodes.output();
        let mut code = ExitCode::SUCCESS;
        for node in client.each_node()? {
            let address = node.nodes().map(ToString::to_string).collect::<String>();
            let started = Instant::now();
            let response = node.ping().await;
            let ms = started.elapsed().as_secs_f64() * 1_000.0;
            if response.is_err() {
                code = ExitCode::from(failure::NOT_REACHED);
            }
            let result = match &response {
                Ok(_) => json!({ "node": address, "answers": true, "ms": ms }),
                Err(error) => {
                    json!({ "node": address, "answers": false, "why": error.to_string() })
                }
            };
            output.emit(&result, |_| match &response {
                Ok(_) => format!("{address} answered in {ms:.1} ms"),
                Err(error) => error.to_string(),
            })?;
            output.flush()?;
        }
        Ok(code)
    }
}
