//! `grapevine lease`: shows who holds which lease, releases leases, and unbinds keys.

use anyhow::Context as _;
use clap::{ArgGroup, Subcommand};
use grapevine_client::{BoundKey, Client, Lease, UnbindBody, UnbindReport};
use serde_json::json;

use super::terminal::{Column, ListLimit, Output, printable, table};

/// Show and release leases, and unbind their keys; `grapevine lock` acquires them
#[derive(Debug, Subcommand)]
pub(super) enum Action {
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

const COLUMNS: &[Column<Lease>] = &[
    ("NAME", |lease| lease.name.clone()),
    ("HOLDER", |lease| lease.holder.clone()),
    ("TOKEN", |lease| lease.token.to_string()),
    ("SINCE", |lease| lease.since.clone()),
    ("UNTIL", |lease| lease.until.clone()),
];

impl Action {
    /// Runs the command.
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        match self {
            Self::List { prefix, limit } => {
                let leases = client.leases().list(&prefix);
                limit.print(output, leases, COLUMNS).await?;
            }
            Self::Show { name } => {
                let lease = current(client, &name).await?;
                output.emit(&lease, |lease| table([lease], COLUMNS))?;
            }
            Self::Release { name } => {
                let lease = current(client, &name).await?;
                client.leases().release(&name, lease.token).await?;
                let holder = printable(&lease.holder);
                let text = format!("{holder} does not hold the lease any more");
                output.emit_text(&json!({ "name": name, "released": true }), &text)?;
            }
            Self::Unbind {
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
        Ok(())
    }
}

fn describe_unbound(report: &UnbindReport, is_dry_run: bool) -> String {
    let columns: &[Column<BoundKey>] = &[
        ("COLLECTION", |bound| bound.collection.clone()),
        ("KEY", |bound| bound.key.clone()),
        ("LEASE", |bound| bound.lease.clone()),
        ("TOKEN", |bound| bound.token.to_string()),
    ];
    let keys = table(&report.keys, columns);
    let result = if is_dry_run {
        "keys that would be unbound"
    } else {
        "unbound keys"
    };
    format!("{keys}\n{result}: {}", report.count)
}

async fn current(client: &Client, name: &str) -> anyhow::Result<Lease> {
    let lease = client.leases().get(name).await?;
    lease.with_context(|| format!("nobody holds the lease {}", printable(name)))
}
