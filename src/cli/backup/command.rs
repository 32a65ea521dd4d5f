//! `grapevine backup` and `grapevine restore`: write all data of a node to a file, and make a node
//! from it.

use std::{env, io, path::PathBuf, sync::Arc};

use anyhow::Context as _;
use clap::Args;
use grapevine_cluster::{found_cluster, make_copy};
use grapevine_model::{ClusterMark, PartitionId, rfc3339};
use grapevine_node::{BUILT_FEATURES, schema};
use grapevine_secret::Secrets;
use grapevine_store::{
    Store,
    bundle::{FileKeys, RestoreSummary, restore},
};
use grapevine_util::clock::SystemClock;
use indicatif::ProgressBar;
use serde_json::json;
use tokio::{runtime::Handle, task::spawn_blocking};

use crate::{
    backup::{
        bundle::save_verified,
        secret_file::{FileAccess, SecretFile, bundle_input},
        skip_damaged::SkipDamaged,
    },
    nodes::OneNode,
    terminal::{Sink, Summary, printable},
};

/// The environment variable with the cluster secret.
const SECRET_VARIABLE: &str = "GRAPEVINE_CLUSTER_SECRET";

/// Schemas count too: they share a version vector with the tokens, and a forged one hides writes.
const UNSEALED_TOKENS: &str = "the backup has schemas or access tokens but no seal, so it may be \
    forged; if its cluster had no secret, add --insecure";

/// Write a consistent backup of all data of a node to a file
///
/// The node keeps running and accepts writes. The backup is checked while it arrives, and the file
/// appears only when it is complete. `restore` makes a data directory from it; `recover` brings
/// deleted data back into a running cluster.
///
/// With a cluster secret, the backup is encrypted, and you need that secret to restore it. Without
/// one, protect the file like the data directory.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine backup --node http://home:7801 -o monday.backup")]
pub(crate) struct Backup {
    #[command(flatten)]
    node: OneNode,
    /// File to write; `-` is standard output
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    #[command(flatten)]
    skip_damaged: SkipDamaged,
    #[command(flatten)]
    summary: Summary,
}

impl Backup {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let node = self.skip_damaged.apply(self.node.client()?);
        let written = async |file: &mut Sink, bar: &ProgressBar| {
            let progress = |bytes| bar.set_position(bytes);
            node.bundles().backup(file, progress).await
        };
        let verified = save_verified(&self.output, &self.summary, "backing up", written).await?;
        if let Some(fingerprint) = verified.sealed_with {
            eprintln!(
                "grapevine: the backup is encrypted; you need the cluster secret {fingerprint} to \
                 restore it, so keep that secret, also after you change it"
            );
        }
        Ok(())
    }
}

/// Create a data directory from a backup
///
/// A node that starts with this directory is a new member with the data of the backup. It dials the
/// members in the backup, also without seeds, takes over their deletions, and sends them its writes.
/// With --copy it can never join them. A damaged file and a directory that is not empty are refused
/// before anything is written. With a secret, so is a file that this secret has not sealed.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    grapevine restore monday.backup --data /var/lib/grapevine --secret-file secret\n  \
    grapevine restore monday.backup --data monday --copy")]
pub(crate) struct Restore {
    /// Backup, or a bundle that was exported without --since; `-` is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Data directory to create; it may exist if it is empty
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// File with the cluster secret that has sealed the backup [default: the secret in the variable
    /// `GRAPEVINE_CLUSTER_SECRET`]
    #[arg(
        long,
        alias = "cluster-secret-file",
        env = "GRAPEVINE_CLUSTER_SECRET_FILE",
        value_name = "FILE"
    )]
    secret_file: Option<PathBuf>,
    /// Accept the schemas and access tokens of a backup without a seal
    #[arg(long)]
    insecure: bool,
    /// Make a separate copy, for tests or to look at old data, instead of a member
    #[arg(long)]
    copy: bool,
    #[command(flatten)]
    summary: Summary,
}

impl Restore {
    fn keys(&self) -> anyhow::Result<FileKeys> {
        let secrets = match (&self.secret_file, env::var(SECRET_VARIABLE)) {
            (Some(path), _) => Secrets::read(path)?,
            (None, Ok(text)) => Secrets::parse(&text).context(SECRET_VARIABLE)?,
            (None, Err(_)) => Secrets::default(),
        };
        Ok(FileKeys {
            secrets: secrets.backup_keys(),
            file_key: None,
            needs_seal: !secrets.accept_anybody(),
        })
    }

    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let keys = self.keys()?;
        let file = bundle_input(&self.file).await?;
        let access = SecretFile::default().access(&file);
        let is_unsealed = matches!(access, Ok(FileAccess::Unsealed));
        let refuses_tokens = is_unsealed && !self.insecure;
        let data = self.data;
        let copy = self.copy;
        let restoring = move || {
            let mut new_cluster = None;
            let finish = |store: &Store| {
                if refuses_tokens && has_tokens(store) {
                    return Err(io::Error::other(UNSEALED_TOKENS));
                }
                // The backup has the members and the tokens, so the node need not wait for a seed.
                if store.snapshot().state().is_standalone() {
                    let founded = Handle::current().block_on(found_cluster(store));
                    founded.map_err(io::Error::other)?;
                }
                let cluster = copy.then(|| Handle::current().block_on(make_copy(store)));
                new_cluster = cluster.transpose().map_err(io::Error::other)?;
                Ok(())
            };
            let clock = Arc::new(SystemClock);
            let schema = schema(BUILT_FEATURES);
            let restored = restore(file.path(), &keys, &data, clock, schema, finish)
                .with_context(|| format!("cannot restore {}", file.name))?;
            anyhow::Ok((restored, new_cluster))
        };
        let (RestoreSummary { header, contents }, new_cluster) =
            spawn_blocking(restoring).await??;
        let original = printable(&header.cluster);
        let at = rfc3339(grapevine_crdt::raw::Timestamp::from_unix_ms(header.unix_ms));
        let result = json!({
            "kind": if copy { "copy" } else { "member" },
            "cluster": new_cluster.unwrap_or(header.cluster),
            "node": header.node,
            "at": at,
            "partitions": contents.partitions,
            "entities": contents.entities,
            "complete": contents.omitted.is_empty(),
        });
        self.summary.print(&result)?;
        for entity in &contents.omitted {
            eprintln!(
                "grapevine: the backup is incomplete: it lacks {}, which was damaged",
                printable(entity)
            );
        }
        if is_unsealed {
            eprintln!(
                "grapevine: the backup has no seal; do not use it if its cluster had a secret"
            );
        }
        if copy {
            eprintln!("grapevine: this is a copy; it can never join the cluster {original}");
        } else {
            eprintln!(
                "grapevine: this is a member of the cluster {original}; it will dial the other \
                 members and exchange writes with them. For a separate copy, use --copy"
            );
        }
        Ok(())
    }
}

/// Returns true if anything was ever written to the partition of the access tokens.
fn has_tokens(store: &Store) -> bool {
    let snapshot = store.snapshot();
    let tokens = snapshot.state().partition(PartitionId::tokens());
    let mut writers = tokens.vector.iter();
    writers.any(|(replica, _)| replica != ClusterMark::REPLICA) || tokens.unclaimed > 0
}
