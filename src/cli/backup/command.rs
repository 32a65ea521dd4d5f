//! `grapevine backup`: writes all data of a node to a file, or to the next file of a directory.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::{ArgGroup, Args};
use grapevine_client::Client;
use grapevine_model::PartitionSet;
use indicatif::ProgressBar;

use crate::{
    backup::{bundle::save_verified, series::Series, skip_damaged::SkipDamaged},
    local_node::switch_to_owner,
    nodes::OneNode,
    terminal::{Destination, Sink, Summary, printable},
};

const NOT_COUNTED: &str = "the node does not count this backup";

/// Write a consistent backup of all data of a node to a file
///
/// The node keeps running and accepts writes. Other members may be off. The backup is checked while
/// it arrives, and the file appears only when it is complete. `restore` makes a data directory from
/// it; `recover` brings deleted data back into a running cluster.
///
/// With a cluster secret, the backup is encrypted, and you need that secret to restore it. Without
/// one, protect the file like the data directory.
///
/// With --dir and several nodes, the command backs up one after another, until it has all data.
/// With --dir and without --node, it does nothing on a leaf.
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("target").required(true),
    after_help = "Examples:\n  grapevine backup --node https://home:7801 -o monday.backup\n  \
        grapevine backup --dir backups --keep 7"
)]
pub(crate) struct Backup {
    #[command(flatten)]
    node: OneNode,
    /// File to write; `-` is standard output
    #[arg(short, long, value_name = "FILE", group = "target")]
    output: Option<PathBuf>,
    /// Directory that gets a new file, with the time in its name
    #[arg(
        long,
        value_name = "DIR",
        group = "target",
        conflicts_with = "skip_damaged"
    )]
    dir: Option<PathBuf>,
    /// Number of this node's backups that stay in the directory [default: all]
    #[arg(
        long,
        value_name = "COUNT",
        conflicts_with_all = ["output", "confirm"],
        value_parser = clap::value_parser!(u32).range(1..=100_000)
    )]
    keep: Option<u32>,
    /// Only tell the node that a pipe has saved its last backup, so that its metric counts it
    #[arg(long, group = "target")]
    confirm: bool,
    #[command(flatten)]
    skip_damaged: SkipDamaged,
    #[command(flatten)]
    summary: Summary,
}

impl Backup {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        if let Some(directory) = &self.dir {
            return self.fill_directory(directory).await;
        }
        let node = self.skip_damaged.apply(self.node.client()?);
        if let Some(output) = &self.output {
            let mut destination = Destination::create(output)?;
            self.save(&node, &mut destination).await?;
            // The reader of a pipe can still fail.
            if destination.is_regular_file() {
                confirm_or_warn(&node).await;
            }
        }
        if self.confirm {
            node.bundles().confirm_backup().await.context(NOT_COUNTED)?;
        }
        Ok(())
    }

    /// Backs up nodes until their files have all partitions. Only then does it delete old files.
    async fn fill_directory(&self, directory: &Path) -> anyhow::Result<()> {
        if self.node.is_local_leaf() {
            eprintln!("grapevine: this node is a leaf, so it makes no backup; its hubs do");
            return Ok(());
        }
        let nodes = self.node.clients()?;
        let mut missing = PartitionSet::USER;
        let mut backups = Vec::new();
        for node in &nodes {
            match self.add_file(node, directory).await {
                Ok((series, partitions)) => {
                    missing = missing.difference(partitions);
                    backups.push((series, partitions));
                }
                Err(error) if nodes.len() == 1 => return Err(error),
                Err(error) => eprintln!("grapevine: {}", printable(&format!("{error:#}"))),
            }
            if missing.is_empty() {
                break;
            }
        }
        if backups.is_empty() {
            bail!("no node was backed up");
        }
        // A single node of a sharded cluster is complete with its own partitions.
        if nodes.len() > 1 && !missing.is_empty() {
            bail!(
                "the new files lack {} partitions; `grapevine cluster layout` names their nodes",
                missing.len()
            );
        }
        if let Some(keep) = self.keep {
            for (series, partitions) in backups {
                series
                    .prune(keep, partitions)
                    .context("cannot delete an old backup")?;
            }
        }
        Ok(())
    }

    async fn add_file(
        &self,
        node: &Client,
        directory: &Path,
    ) -> anyhow::Result<(Series, PartitionSet)> {
        let status = node.bundles().backup_status().await?;
        if let Some(problem) = &status.problem {
            bail!("a backup of {} would be incomplete: {problem}", status.node);
        }
        switch_to_owner(directory)?;
        let series = Series::open(directory, &status)
            .with_context(|| format!("cannot write to {}", directory.display()))?;
        let path = series.next_path();
        let mut destination = Destination::create(&path)?;
        // Without locks in the file system, no command takes the file for abandoned either.
        let _unsupported = destination.file().try_lock();
        let partitions = self.save(node, &mut destination).await?;
        eprintln!("grapevine: saved {}", path.display());
        confirm_or_warn(node).await;
        Ok((series, partitions))
    }

    /// Downloads a backup, and returns its partitions.
    async fn save(
        &self,
        node: &Client,
        destination: &mut Destination,
    ) -> anyhow::Result<PartitionSet> {
        let write = async |file: &mut Sink, bar: &ProgressBar| {
            let progress = |bytes| bar.set_position(bytes);
            node.bundles().backup(file, progress).await
        };
        let stats = save_verified(destination, &self.summary, "backing up", write).await?;
        if let Some(fingerprint) = stats.sealed_with {
            eprintln!(
                "grapevine: the backup is encrypted; you need the cluster secret {fingerprint} to \
                 restore it, so keep that secret, also after you change it"
            );
        }
        Ok(stats.listed.into_iter().collect())
    }
}

/// The file is useful even if the node cannot record it, for example because its disk is full.
async fn confirm_or_warn(node: &Client) {
    if let Err(error) = node.bundles().confirm_backup().await {
        eprintln!(
            "grapevine: {NOT_COUNTED}: {}",
            printable(&error.to_string())
        );
    }
}
