//! `grapevine lease`: shows who holds which lease, and releases leases.

use anyhow::bail;
use clap::{Args, Subcommand};
use grapevine_client::Lease;
use serde_json::json;

use super::{
    nodes::NodeArgs,
    terminal::{
        list_limit::{self, ListLimit},
        output::{printable, rendered, table},
    },
};

/// Show leases and release them; `grapevine lock` acquires them
#[derive(Debug, Args)]
pub(super) struct LeaseCommand {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the leases that are held
    #[command(after_help = "Example:\n  grapevine lease list")]
    List {
        /// Only leases whose names start with this text
        #[arg(default_value = "")]
        prefix: String,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Show who holds a lease, since when and until when
    #[command(after_help = "Example:\n  grapevine lease show nightly-report")]
    Show {
        /// Name of the lease
        name: String,
    },
    /// Take a lease away from its holder, so that the next one can start
    ///
    /// The holder notices at its next renewal. Until then, the old and the new holder may both run.
    /// Use this if the holder is dead and the lease has a long TTL.
    #[command(after_help = "Example:\n  grapevine lease release nightly-report")]
    Release {
        /// Name of the lease
        name: String,
    },
}

const HEADER: [&str; 5] = ["NAME", "HOLDER", "TOKEN", "SINCE", "UNTIL"];

fn row(lease: &Lease) -> [String; 5] {
    [
        printable(&lease.name),
        printable(&lease.holder),
        lease.token.to_string(),
        lease.since.clone(),
        lease.until.clone(),
    ]
}

impl LeaseCommand {
    /// Runs the command.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let client = self.nodes.client()?;
        let mut output = self.nodes.output();
        match self.action {
            Action::List { prefix, limit } => {
                let leases = client.leases().list(&prefix);
                list_limit::print(&mut output, leases, &limit, HEADER, row).await?;
            }
            Action::Show { name } => {
                let Some(lease) = client.leases().get(&name).await? else {
                    bail!("nobody holds the lease {}", printable(&name));
                };
                output.emit(&lease, |lease| {
                    let mut table = table(HEADER);
                    table.add_row(row(lease));
                    rendered(&table)
                })?;
            }
            Action::Release { name } => {
                let Some(lease) = client.leases().get(&name).await? else {
                    bail!("nobody holds the lease {}", printable(&name));
                };
                client.leases().release(&name, lease.token).await?;
                output.emit(&json!({ "name": name, "released": true }), |_| {
                    format!(
                        "{} does not hold the lease any more",
                        printable(&lease.holder)
                    )
                })?;
            }
        }
        output.flush()
    }
}
