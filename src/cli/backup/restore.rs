//! `grapevine restore`: makes a data directory from a backup, and sets its node up.

mod setup;

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::Context as _;
use clap::Args;
use grapevine_cluster::{found_cluster, make_copy};
use grapevine_config::{Layers, NodeConfig, SetupDir};
use grapevine_model::{ClusterMark, PartitionId, rfc3339};
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_platform::give_to_owner;
use grapevine_secret::Secrets;
use grapevine_store::{
    STORE_FILES, Store,
    bundle::{BundleHeader, FileKeys, RestoreSummary, restore},
};
use grapevine_util::clock::SystemClock;
use serde_json::json;
use tokio::{runtime::Handle, task::spawn_blocking};

use self::setup::{RestoredCluster, Settings};
use crate::{
    backup::secret_file::{FileAccess, SecretFile, bundle_input},
    local_node,
    serve::flags::SettingFlags,
    terminal::{Summary, printable},
};

/// Schemas count too: they share a version vector with the tokens, and a forged one hides writes.
const UNSEALED_TOKENS: &str = "the backup has schemas or access tokens but no seal, so it may be \
    forged; if its cluster had no secret, add --insecure";

const UNSEALED_ON_HUB: &str = "this node has a cluster secret, but the backup has no seal, so it \
    may be forged; if it is older than the secret, add --insecure";

const IN_NO_BACKUP: &str = "Settings such as TLS, JWT, seeds and discovery are in no backup. Add \
    those that the lost node had to the settings.";

/// Set a node up from a backup
///
/// The command creates the data directory. Like `grapevine init`, it takes the settings of
/// `grapevine serve`, and saves those that you give as flags. It also saves the name of the node
/// from the backup, the cluster secret and a new admin token, but replaces no file of the setup
/// directory. A plain `grapevine serve` then runs the node.
///
/// The node is a new member with the data of the backup. It dials the members in the backup, also
/// without seeds, takes over their deletions, and sends them its writes. With --copy it can never
/// join them. A damaged file and a directory that is not empty are refused before anything is
/// written. With a secret, so is a file that this secret has not sealed.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    grapevine restore monday.backup --secret-file secret\n  \
    grapevine restore monday.backup --data monday --copy")]
pub(crate) struct Restore {
    /// Backup, or a bundle that was exported without --since; `-` is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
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
    /// Make a separate copy in --data, for tests or to look at old data; no settings are saved
    #[arg(long, requires = "data")]
    copy: bool,
    #[command(flatten)]
    summary: Summary,
    #[command(flatten)]
    settings: SettingFlags<true>,
}

/// The additions of a restore to the data of the backup.
enum Restored {
    /// A copy, with the name of its new cluster.
    Copy(String),
    Member(RestoredCluster),
}

impl Restore {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let file = bundle_input(&self.file).await?;
        let access = SecretFile::default().access(&file);
        let is_unsealed = matches!(access, Ok(FileAccess::Unsealed));
        let mut layers = self.settings.layers()?;
        layers.find_setup()?;
        let config = layers.clone().with_setup()?.node_before_setup()?;
        let own_file = local_node::secret_file(layers.clone());
        let own_secrets = own_file.as_deref().map(Secrets::read).transpose();
        let secrets = match (self.given_secrets(&config, is_unsealed)?, own_secrets) {
            (Some(given), Ok(Some(own))) if !self.copy => {
                check_same_cluster(&given, &own, &own_file.unwrap_or_default())?;
                SecretSource::Elsewhere(given)
            }
            (Some(given), _) => SecretSource::Elsewhere(given),
            (None, _) if is_unsealed => SecretSource::Node(Secrets::default()),
            (None, own) => own?.map_or_else(machine_secrets, |own| Ok(SecretSource::Node(own)))?,
        };
        let keys = FileKeys {
            secrets: secrets.get().backup_keys(),
            file_key: None,
            needs_seal: !secrets.get().accept_anybody(),
        };
        let failure = format!("cannot restore {}", file.name);
        // Under `sudo`, only root may be able to open the file, or to delete its copy of a pipe.
        let input = file.open()?.into_inner();
        drop(file);
        let setup = config.setup();
        if layers.path("data").is_none() {
            // The owner of the setup directory may have chosen the path, so root must not use it.
            local_node::switch_to_owner(setup.path())?;
        }
        let refuses_tokens = is_unsealed && !self.insecure;
        let is_copy = self.copy;
        let restoring = move || {
            let mut restored = None;
            let finish = |store: &Store| {
                if refuses_tokens && has_tokens(store) {
                    return Err(io::Error::other(UNSEALED_TOKENS));
                }
                let finished = Handle::current().block_on(finish(store, is_copy, &setup));
                restored = Some(finished.map_err(io::Error::other)?);
                Ok(())
            };
            let clock = Arc::new(SystemClock);
            let hooks = store_hooks(BUILT_FEATURES);
            let summary = fill_directory(&config.data, &setup, || {
                restore(&input, &keys, &config.data, clock, hooks, finish).context(failure)
            })?;
            anyhow::Ok((
                summary,
                restored.expect("a restore that succeeds has finished"),
            ))
        };
        let (summary, restored) = spawn_blocking(restoring).await??;
        self.report(&summary, &restored, is_unsealed)?;
        let original = printable(&summary.header.cluster);
        match restored {
            Restored::Copy(_) => {
                eprintln!("grapevine: this is a copy; it can never join the cluster {original}");
            }
            Restored::Member(cluster) => {
                let next = self.set_up(layers, &cluster, &summary.header, &secrets);
                let next = next.context("the data is restored, but the node is not set up")?;
                eprintln!(
                    "\nThis is a member of the cluster {original}. It will dial the other members \
                     and exchange writes with them. For a separate copy, use --copy.\n\n{next}"
                );
            }
        }
        Ok(())
    }

    /// Returns the secret from the flag or from a variable.
    fn given_secrets(
        &self,
        config: &NodeConfig,
        is_unsealed: bool,
    ) -> anyhow::Result<Option<Secrets>> {
        if let Some(path) = &self.secret_file {
            return Ok(Some(Secrets::read(path)?));
        }
        if !config.cluster_secrets.is_empty() {
            return Ok(Some(config.cluster_secrets.clone()));
        }
        let is_suspect = is_unsealed && config.cluster_secret_file.is_some();
        anyhow::ensure!(!is_suspect || self.insecure, UNSEALED_ON_HUB);
        Ok(None)
    }

    fn report(
        &self,
        summary: &RestoreSummary,
        restored: &Restored,
        is_unsealed: bool,
    ) -> anyhow::Result<()> {
        let RestoreSummary { header, contents } = summary;
        let (kind, cluster) = match restored {
            Restored::Copy(cluster) => ("copy", cluster),
            Restored::Member(_) => ("member", &header.cluster),
        };
        self.summary.print(&json!({
            "kind": kind,
            "cluster": cluster,
            "node": header.node,
            "at": rfc3339(grapevine_crdt::raw::Timestamp::from_unix_ms(header.unix_ms)),
            "partitions": contents.partitions,
            "entities": contents.entities,
            "complete": contents.omitted.is_empty(),
        }))?;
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
        Ok(())
    }

    /// Fills the setup directory, and returns the text that says how to go on.
    fn set_up(
        &self,
        mut layers: Layers,
        cluster: &RestoredCluster,
        header: &BundleHeader,
        secrets: &SecretSource,
    ) -> anyhow::Result<String> {
        let setup = layers
            .find_setup()?
            .context("there is no setup directory")?;
        local_node::switch_to_owner(setup.path())?;
        let settings = Settings {
            flags: layers.flags_to_save(),
            header,
            has_secret: !secrets.get().accept_anybody(),
        };
        let to_save = match secrets {
            SecretSource::Node(_) => None,
            SecretSource::Elsewhere(secrets) => Some(secrets),
        };
        let saved = cluster.save(&setup, settings, to_save);
        let mut notes =
            saved.with_context(|| format!("cannot write to {}", setup.path().display()))?;
        notes.push(IN_NO_BACKUP.to_owned());
        let config = layers.with_setup()?.node_before_setup()?;
        local_node::save_url(&config, config.http);
        Ok(format!(
            "{}\n{}\n\nStart the node:\n\n  {}",
            cluster.describe(&config, header),
            notes.join("\n"),
            self.settings.start_commands(&setup)
        ))
    }
}

/// The cluster secret that opens the backup.
enum SecretSource {
    /// The node will find it by itself. It is empty for a backup without a seal.
    Node(Secrets),
    /// It must be saved for the node.
    Elsewhere(Secrets),
}

impl SecretSource {
    const fn get(&self) -> &Secrets {
        let (Self::Node(secrets) | Self::Elsewhere(secrets)) = self;
        secrets
    }
}

/// Returns the secret of this machine's usual node, for a restore into another directory.
fn machine_secrets() -> anyhow::Result<SecretSource> {
    Ok(
        match local_node::layers().and_then(local_node::secret_file) {
            Some(path) => SecretSource::Elsewhere(Secrets::read(&path)?),
            None => SecretSource::Node(Secrets::default()),
        },
    )
}

/// Fails if the node would start with the secret of another cluster, as after an `init` by mistake.
fn check_same_cluster(given: &Secrets, own: &Secrets, own_file: &Path) -> anyhow::Result<()> {
    // A routine change of the secret keeps the hubs' key.
    let hub_keys = |secrets: &Secrets| {
        let keys = secrets.backup_keys().into_iter();
        keys.map(|keys| keys.hub.public()).collect::<BTreeSet<_>>()
    };
    anyhow::ensure!(
        !hub_keys(given).is_disjoint(&hub_keys(own)),
        "this node has another cluster secret, in {}, so nothing was changed. If it is from \
         `grapevine init`, move that directory away. If it has replaced the secret of the backup, \
         add the old one to the file, as a line `retired:SECRET`",
        own_file.display()
    );
    Ok(())
}

/// Makes the restored store a member or a copy.
async fn finish(store: &Store, is_copy: bool, setup: &SetupDir) -> anyhow::Result<Restored> {
    // The backup has the members and the tokens, so the node need not wait for a seed.
    if store.snapshot().state().is_standalone() {
        found_cluster(store).await?;
    }
    Ok(if is_copy {
        Restored::Copy(make_copy(store).await?)
    } else {
        Restored::Member(RestoredCluster::prepare(store, setup).await?)
    })
}

/// Creates `data` if it is missing, and runs `fill`. Under `sudo`, it runs as the owner of `data`.
fn fill_directory<T>(
    data: &Path,
    setup: &SetupDir,
    fill: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let is_new = !data.exists();
    local_node::create_as_owner(data)?;
    let result = fill();
    if result.is_ok() {
        give_to_node(data, setup).context("the data is restored, but its files belong to root")?;
    } else if is_new {
        let _left_behind = fs::remove_dir(data);
    }
    result
}

/// If root has filled a directory of its own, gives it to the owner of the node's setup directory.
fn give_to_node(data: &Path, setup: &SetupDir) -> io::Result<()> {
    let Ok(owner) = setup.path().metadata() else {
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
