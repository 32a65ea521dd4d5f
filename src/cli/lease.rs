//! `grapevine lease`: shows who holds which lease, releases leases, and unbinds keys.

use anyhow::bail;
use clap::{ArgGroup, Args, Subcommand};
use grapevine_client::{Lease, UnbindBody, UnbindReport};
use serde_json::json;

use super::{
    nodes::NodeArgs,
    terminal::{
        list_limit::{self, ListLimit},
        output::{printable, rendered, table},
    },
};

/// Show and release leases, and unbind their keys; `grapevine lock` acquires them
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
    /// Unbind key-values and maps from their leases, so that every client can write them again
    ///
    /// They keep their values. Writes to them that are still on an absent node are lost.
    #[command(
        group(ArgGroup::new("keys").required(true)),
        after_help = "Examples:\n  grapevine lease unbind report/state\n  \
            grapevine lease unbind --prefix report/ --dry-run\n  \
            grapevine lease unbind --reset nightly-report"
    )]
    Unbind {
        /// Key of the key-value or map
        #[arg(group = "keys")]
        key: Option<String>,
        /// All keys that begin with this text
        #[arg(long, value_name = "TEXT", group = "keys")]
        prefix: Option<String>,
        /// All keys of this lease; its next fencing token can be lower than earlier ones
        #[arg(long, value_name = "LEASE", group = "keys")]
        reset: Option<String>,
        /// List the keys, but change nothing
        #[arg(long)]
        dry_run: bool,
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
            Action::Unbind {
                key,
                prefix,
                reset,
                dry_run,
            } => {
                let body = UnbindBody {
                    key,
                    prefix,
                    reset,
                    dry_run,
                };
                let report = client.leases().unbind(&body).await?;
                if let Some(warning) = &report.warning {
                    eprintln!("warning: {}", printable(warning));
                }
                output.emit(&report, |report| describe_unbound(report, dry_run))?;
            }
        }
        output.flush()
    }
}

fn describe_unbound(report: &UnbindReport, is_dry_run: bool) -> String {
    let mut table = table(["COLLECTION", "KEY", "LEASE", "TOKEN"]);
    for key in &report.keys {
        let row = [
            &key.collection,
            &key.key,
            &key.lease,
            &key.token.to_string(),
        ];
        table.add_row(row.map(|text| printable(text)));
    }
    let result = if is_dry_run {
        "keys that would be unbound"
    } else {
        "unbound keys"
    };
    format!("{}\n{result}: {}", rendered(&table), report.count)
}
