//! `grapevine backup` and `grapevine restore`: write all data of a node to a file, and make a node
//! from it.

use std::{path::PathBuf, sync::Arc};

use anyhow::Context as _;
use clap::Args;
use grapevine_contacts::SCHEMA;
use grapevine_model::rfc3339;
use grapevine_store::bundle::{RestoreSummary, restore};
use grapevine_util::clock::SystemClock;
use indicatif::ProgressBar;
use serde_json::json;
use tokio::{fs::File, task::spawn_blocking};

use crate::{
    bundle::{Node, save_verified},
    terminal::output::Summary,
};

/// Write a consistent backup of all data of a node to a file
///
/// The node keeps running and accepts writes. The backup is checked while it arrives, and the file
/// appears only when it is complete. It holds all data of the node, so protect it like the data
/// directory. `restore` makes a data directory from it; `bundle import` adds its data to a running
/// node.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine backup --node http://home:7801 -o monday.backup")]
pub(crate) struct Backup {
    #[command(flatten)]
    node: Node,
    /// File to write
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    #[command(flatten)]
    summary: Summary,
}

impl Backup {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let node = self.node.client()?;
        let written = async |file: &mut File, bar: &ProgressBar| {
            let progress = |bytes| bar.set_position(bytes);
            node.bundles().backup(file, progress).await
        };
        let verified = save_verified(&self.output, "backing up", written).await?;
        let result = json!({ "partitions": verified.partitions, "entities": verified.entities });
        self.summary.print(&result)
    }
}

/// Create a data directory from a backup
///
/// A node that starts with this directory is a new member with the data of the backup. It joins the
/// existing cluster, or starts a new one. A damaged file and a directory that is not empty are
/// refused before anything is written.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine restore monday.backup --data /var/lib/grapevine")]
pub(crate) struct Restore {
    /// Backup, or a bundle that was exported without --since
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Data directory to create; it may exist if it is empty
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    #[command(flatten)]
    summary: Summary,
}

impl Restore {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let Self {
            file,
            data,
            summary,
        } = self;
        let restoring = move || {
            restore(&file, &data, Arc::new(SystemClock), SCHEMA)
                .with_context(|| format!("cannot restore {}", file.display()))
        };
        let RestoreSummary { header, contents } = spawn_blocking(restoring).await??;
        let at = rfc3339(grapevine_crdt::Timestamp::from_unix_ms(header.unix_ms));
        let result = json!({
            "cluster": header.cluster,
            "node": header.node,
            "at": at,
            "partitions": contents.partitions,
            "entities": contents.entities,
        });
        summary.print(&result)
    }
}
