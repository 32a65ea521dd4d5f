//! `grapevine restore`: makes a data directory from a backup.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::Context as _;
use clap::Args;
use grapevine_cluster::{found_cluster, make_copy};
use grapevine_model::{ClusterMark, PartitionId, rfc3339};
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_platform::give_to_owner;
use grapevine_secret::Secrets;
use grapevine_store::{
    STORE_FILES, Store,
    bundle::{FileKeys, RestoreSummary, restore},
};
use grapevine_util::clock::SystemClock;
use serde_json::json;
use tokio::{runtime::Handle, task::spawn_blocking};

use crate::{
    backup::secret_file::{FileAccess, SecretFile, bundle_input},
    local_node,
    terminal::{Summary, printable},
};

/// The environment variable with the cluster secret.
const SECRET_VARIABLE: &str = "GRAPEVINE_CLUSTER_SECRET";

/// Schemas count too: they share a version vector with the tokens, and a forged one hides writes.
const UNSEALED_TOKENS: &str = "the backup has schemas or access tokens but no seal, so it may be \
    forged; if its cluster had no secret, add --insecure";

const UNSEALED_ON_HUB: &str = "this node has a cluster secret, but the backup has no seal, so it \
    may be forged; if it is older than the secret, add --insecure";

/// Create a data directory from a backup
///
/// A node that starts with this directory is a new member with the data of the backup. It dials the
/// members in the backup, also without seeds, takes over their deletions, and sends them its
/// writes. With --copy it can never join them. A damaged file and a directory that is not empty are
/// refused before anything is written. With a secret, so is a file that this secret has not sealed.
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
    /// `GRAPEVINE_CLUSTER_SECRET`, or that of the setup directory]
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
    /// Returns the secret of the node that will use the directory. For a sealed backup, the secret
    /// of this machine's node is the second choice.
    fn local_secrets(&self, is_unsealed: bool) -> anyhow::Result<Secrets> {
        let data = Some(self.data.as_path());
        if is_unsealed {
            let file = local_node::config(data).and_then(|config| config.cluster_secret_file);
            anyhow::ensure!(file.is_none() || self.insecure, UNSEALED_ON_HUB);
            return Ok(Secrets::default());
        }
        let file = local_node::secret_file(data).or_else(|| local_node::secret_file(None));
        let secrets = file.as_deref().map(Secrets::read);
        Ok(secrets.transpose()?.unwrap_or_default())
    }

    fn keys(&self, is_unsealed: bool) -> anyhow::Result<FileKeys> {
        let secrets = match (&self.secret_file, env::var(SECRET_VARIABLE)) {
            (Some(path), _) => Secrets::read(path)?,
            (None, Ok(text)) => Secrets::parse(&text).context(SECRET_VARIABLE)?,
            (None, Err(_)) => self.local_secrets(is_unsealed)?,
        };
        Ok(FileKeys {
            secrets: secrets.backup_keys(),
            file_key: None,
            needs_seal: !secrets.accept_anybody(),
        })
    }

    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let file = bundle_input(&self.file).await?;
        let access = SecretFile::default().access(&file);
        let is_unsealed = matches!(access, Ok(FileAccess::Unsealed));
        let keys = self.keys(is_unsealed)?;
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
            let hooks = store_hooks(BUILT_FEATURES);
            let input = file.open()?.into_inner();
            let failure = format!("cannot restore {}", file.name);
            // The owner of `data` could not delete root's temporary copy of a pipe.
            drop(file);
            let restored = fill_directory(&data, || {
                restore(&input, &keys, &data, clock, hooks, finish).context(failure)
            })?;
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

/// Creates `data` if it is missing, and runs `fill`. Under `sudo`, it runs as the owner of `data`.
fn fill_directory<T>(data: &Path, fill: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let is_new = !data.exists();
    local_node::create_as_owner(data)?;
    let result = fill();
    if result.is_ok() {
        give_to_node(data).context("the data is restored, but its files belong to root")?;
    } else if is_new {
        let _left_behind = fs::remove_dir(data);
    }
    result
}

/// If root has filled a directory of its own, gives it to the owner of the node's setup directory.
fn give_to_node(data: &Path) -> io::Result<()> {
    let setup = local_node::config(Some(data)).map(|config| config.setup());
    let Some(owner) = setup.and_then(|setup| setup.path().metadata().ok()) else {
        return Ok(());
    };
    for name in STORE_FILES {
        give_to_owner(&data.join(name), &owner)?;
    }
    // The directory is the last, because its new owner can replace the files by links.
    give_to_owner(data, &owner)
}

/// Returns true if anything was ever written to the partition of the access tokens.
fn has_tokens(store: &Store) -> bool {
    let snapshot = store.snapshot();
    let tokens = snapshot.state().partition(PartitionId::tokens());
    let mut writers = tokens.vector.iter();
    writers.any(|(replica, _)| replica != ClusterMark::REPLICA) || tokens.unclaimed > 0
}
