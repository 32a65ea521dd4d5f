//! `grapevine bundle`: moves data in files between nodes that have no network connection.

use std::{
    io::{BufReader, IsTerminal as _},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use grapevine_client::{BundleCounts, BundleImported, ClientError};
use grapevine_model::{PARTITIONS, PartitionSet};
use grapevine_store::bundle;
use indicatif::ProgressBar;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::{
    recover::Recover,
    secret_file::{FileAccess, SecretFile, bundle_input},
    skip_damaged::SkipDamaged,
};
use crate::{
    nodes::OneNode,
    terminal::{Column, Destination, Output, Sink, Summary, download, input, printable, table},
};

/// A longer token is not shown to a person.
const MAX_SHOWN_TOKEN_CHARS: usize = 200;

/// Move data between nodes that have no network connection
///
/// First, run `bundle token -o FILE` on the node that needs data. Then run `bundle export --since` with
/// that file on the node that has the data. Carry the bundle to the first node, and run
/// `bundle import` there. You can import a file twice, and files in any order. A damaged file is
/// refused. With a cluster secret, bundles are encrypted, either for the hubs or for one leaf.
#[derive(Debug, Subcommand)]
pub(crate) enum Bundle {
    /// Write a token that names all data of a node
    #[command(
        after_help = "Example:\n  grapevine bundle token --node https://ship:7801 -o ship.token"
    )]
    Token(BundleTokenArgs),
    /// Write the data of a node to a file, or only the data that is newer than a token
    #[command(
        after_help = "Example:\n  grapevine bundle export --node https://home:7801 --since ship.token -o for-the-ship"
    )]
    Export(Export),
    /// Import a file into a node
    ///
    /// An import never undoes a deletion. `recover` brings deleted data back from a backup.
    ///
    /// From a leaf that was evicted or replaced, a hub takes only that leaf's own writes. If you
    /// have several of its files, import only the newest.
    ///
    /// A file that only --secret-file opens brings its data, but no access tokens and members.
    #[command(
        after_help = "Example:\n  grapevine bundle import for-the-ship --node https://ship:7801"
    )]
    Import(Import),
}

#[derive(Debug, Args)]
pub(crate) struct BundleTokenArgs {
    #[command(flatten)]
    node: OneNode,
    /// File to write [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Export {
    #[command(flatten)]
    node: OneNode,
    /// File from `bundle token` on the other node, or the token itself [default: export
    /// everything]
    #[arg(long, value_name = "FILE")]
    since: Option<String>,
    /// Leaf that will import the file [default: the leaf that has made the token, or else the hubs]
    #[arg(long = "for", value_name = "NAME")]
    recipient: Option<String>,
    /// File to write; `-` is standard output
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    #[command(flatten)]
    skip_damaged: SkipDamaged,
    #[command(flatten)]
    summary: Summary,
}

#[derive(Debug, Args)]
pub(crate) struct Import {
    #[command(flatten)]
    node: OneNode,
    /// File to import; `-` is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    secret: SecretFile,
    /// Import a full bundle of another cluster, or one without a seal, as `recover` does: the data
    /// that is missing here, and never tokens or members
    #[arg(long)]
    foreign: bool,
    /// Take the own writes of a leaf that is locked out; make sure that no thief has made the file
    #[arg(long, conflicts_with_all = ["foreign", "secret_file"])]
    locked_out: bool,
    #[command(flatten)]
    summary: Summary,
}

impl Bundle {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Token(token) => token.run().await,
            Self::Export(export) => export.run().await,
            Self::Import(import) => import.run().await,
        }
    }
}

impl BundleTokenArgs {
    async fn run(self) -> anyhow::Result<()> {
        let token = self.node.client()?.bundles().token().await?;
        match self.output {
            Some(path) => Destination::create(&path)?.save(token.as_bytes()),
            None if token.len() > MAX_SHOWN_TOKEN_CHARS && std::io::stdout().is_terminal() => {
                anyhow::bail!("the token is too long to copy; write it to a file with -o FILE")
            }
            None => {
                let mut output = Output::new(false);
                output.line(&token)?;
                output.flush()
            }
        }
    }
}

impl Export {
    async fn run(self) -> anyhow::Result<()> {
        let node = self.skip_damaged.apply(self.node.client()?);
        let since = match self.since {
            // A token has neither of these characters.
            Some(path) if path.contains(['.', '/']) || path == "-" || Path::new(&path).exists() => {
                let bytes = input::read(Path::new(&path)).await?;
                Some(String::from_utf8_lossy(&bytes).into_owned())
            }
            token => token,
        };
        let since = since.as_deref().map(str::trim);
        let recipient = self.recipient.as_deref();
        let written = async |file: &mut Sink, bar: &ProgressBar| {
            let progress = |bytes| bar.set_position(bytes);
            node.bundles()
                .export_for(recipient, since, file, progress)
                .await
        };
        let mut destination = Destination::create(&self.output)?;
        save_verified(&mut destination, &self.summary, "exporting", written).await?;
        Ok(())
    }
}

/// Describes a file that a node has written. Warns if the node has only a part of the data.
fn contents(file: &bundle::ImportStats) -> Value {
    let mut result = json!({ "partitions": file.partitions, "entities": file.entities });
    if let Some(fingerprint) = file.sealed_with {
        result["sealed_with"] = fingerprint.to_string().into();
    }
    if file.listed.len() < PARTITIONS {
        let user_data = file
            .listed
            .iter()
            .filter(|partition| PartitionSet::USER.contains(**partition));
        result["shard"] = user_data.map(|partition| partition.get()).collect();
        eprintln!(
            "grapevine: the cluster is sharded, so the file has only the partitions of this node; \
             `grapevine cluster layout` names nodes that have all partitions together"
        );
    }
    result
}

impl Import {
    /// Checks the file before sending it.
    async fn run(self) -> anyhow::Result<()> {
        if self.foreign {
            let json = self.summary.is_json();
            let recovery = Recover::foreign(self.file, self.secret, self.node, json);
            return recovery.run().await;
        }
        let node = self.node.client()?;
        let file = bundle_input(&self.file).await?;
        let reader = file.open()?;
        spawn_blocking(|| bundle::verify(reader))
            .await?
            .with_context(|| format!("{} is not a valid bundle", file.name))?;
        let key = match self.secret.access(&file)? {
            FileAccess::Key(key) => Some(key.to_hex()),
            FileAccess::Unsealed | FileAccess::ByNode => None,
        };
        let bundles = node.bundles();
        let result = if self.locked_out {
            bundles.import_locked_out(file.path()).await?
        } else {
            bundles.import_with_key(file.path(), key.as_deref()).await?
        };
        if result.own_writes_only {
            let from = printable(&result.from);
            eprintln!(
                "grapevine: the leaf that made this file is evicted, forgotten or replaced, so \
                 only its own writes were taken; an evicted leaf rejoins by its link, or with a \
                 file from `grapevine bundle export --for {from}`"
            );
        }
        if !result.skipped.is_empty() {
            eprintln!(
                "grapevine: this node lacks the skipped partitions; import the file on their \
                 replicas too"
            );
        }
        if result.differing > 0 {
            eprintln!(
                "grapevine: the two sites have different data; to repair it, exchange bundles in \
                 both directions, and make the next token and export on this node"
            );
        }
        for entity in &result.omitted {
            eprintln!(
                "grapevine: the bundle is incomplete: it lacks {}, which was damaged",
                printable(entity)
            );
        }
        let mut output = Output::new(self.summary.is_json());
        output.emit(&result, describe_import)?;
        output.flush()
    }
}

const COLUMNS: &[Column<(String, BundleCounts)>] = &[
    ("DATA", |(kind, _)| kind.replace('_', " ")),
    ("CREATED", |(_, counts)| counts.created.to_string()),
    ("CHANGED", |(_, counts)| counts.changed.to_string()),
    ("DELETED", |(_, counts)| counts.deleted.to_string()),
    ("NEW CONFLICTS", |(_, counts)| counts.conflicts.to_string()),
];

fn describe_import(result: &BundleImported) -> String {
    let from = printable(&result.from);
    let is_partial =
        result.deferred > 0 || !result.skipped.is_empty() || !result.omitted.is_empty();
    let mut lines = vec![if is_partial {
        format!("Imported only a part of the data from {from}.")
    } else if result.changes == 0 {
        format!("Nothing new: this node already had everything in this bundle from {from}.")
    } else {
        format!("Imported the bundle from {from}.")
    }];
    if !result.data.is_empty() {
        let rows: Vec<_> = result.data.clone().into_iter().collect();
        lines.push(table(&rows, COLUMNS));
    } else if result.changes > 0 {
        lines.push("It had only other updates, such as members, access tokens or schemas.".into());
    } else if is_partial {
        lines.push("Nothing new: this node already had that part.".into());
    }
    for (name, count) in [
        ("deferred", result.deferred),
        ("differing", result.differing),
        ("skipped", result.skipped.len() as u64),
    ] {
        if count > 0 {
            lines.push(format!("{name} partitions: {count}"));
        }
    }
    lines.join("\n")
}

/// Saves the bundle that `write` downloads, checks it, and prints its summary.
pub(crate) async fn save_verified(
    destination: &mut Destination,
    summary: &Summary,
    doing: &'static str,
    write: impl AsyncFn(&mut Sink, &ProgressBar) -> Result<(), ClientError>,
) -> anyhow::Result<bundle::ImportStats> {
    if destination.file().is_terminal() {
        anyhow::bail!("a terminal cannot show binary data; write it to a file or a pipe");
    }
    let stats = download(destination, doing, write, |copy| {
        bundle::verify(BufReader::new(copy)).context("the response is not a valid bundle")
    })
    .await?;
    summary.print_beside(destination, &contents(&stats))?;
    Ok(stats)
}
