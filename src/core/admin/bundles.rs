//! Bundles, as streams of bytes.

use std::{fs::File, io::BufReader, path::PathBuf, sync::Arc};

use grapevine_access::Principal;
use grapevine_api::{BundleCounts, BundleImported, BundleToken};
use grapevine_cluster::BundleLink;
use grapevine_data::{AuditEntry, Caller, ServiceError};
use grapevine_model::{Cut, PartitionId, PartitionSet, Role};
use grapevine_requests::LocalNode;
use grapevine_secret::{Key, PublicKey};
use grapevine_store::{
    bundle::{BundleFile, BundleHeader, Export, FileKeys, Importer, Seal},
    run_blocking,
};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::leaf_bundles::SignedImport;

/// In the bundle token of a leaf, its public key follows this character.
const KEY_SEPARATOR: char = '~';

/// The permission to import a bundle. Until it is dropped, other imports are refused.
pub struct BundleImport<'a> {
    bundles: &'a Bundles,
    file_key: Option<Key>,
    audited: AuditEntry,
    _permit: SemaphorePermit<'a>,
}

/// Exports and imports the files that carry writes between sites without a network.
pub struct Bundles {
    pub(super) local: Arc<LocalNode>,
    /// A join by bundle saves the access token of this leaf here.
    token_file: PathBuf,
    /// Allows one import or recovery at a time.
    pub(super) imports: Semaphore,
}

impl Bundles {
    /// A join by bundle will save the access token of this leaf in `token_file`.
    #[must_use]
    pub fn new(local: Arc<LocalNode>, token_file: PathBuf) -> Self {
        Self {
            imports: Semaphore::new(1),
            local,
            token_file,
        }
    }

    /// Exports a bundle of all changes that the bundle token `since` does not cover. It is for the
    /// node `recipient`, or for the leaf that has made the token, or else for the hubs.
    pub async fn export(
        &self,
        caller: &Caller,
        since: Option<&str>,
        recipient: Option<&str>,
    ) -> Result<impl Iterator<Item = Result<Vec<u8>, ServiceError>> + use<>, ServiceError> {
        caller.rights().require(Role::Read)?;
        caller.rights().check_sees_cluster()?;
        // A bundle can have all data, so the log records it like a backup, whoever asks for it.
        let audited = caller.audit().begin(Role::Admin, "bundle export");
        audited.record(self.begin_export(caller, since, recipient).await)
    }

    async fn begin_export(
        &self,
        caller: &Caller,
        since: Option<&str>,
        recipient: Option<&str>,
    ) -> Result<impl Iterator<Item = Result<Vec<u8>, ServiceError>> + use<>, ServiceError> {
        let (since, token_key) = since.map(parse_token).transpose()?.unwrap_or_default();
        let recipient = self.bundle_recipient(recipient, token_key).await?;
        let scope = recipient
            .map(|key| self.recipient_scope(&key))
            .transpose()?
            .flatten();
        let mut link = self.bundle_link();
        // Reports and digests describe the data of other scopes.
        link.driver.take_if(|_| scope.is_some());
        let header = self.bundle_header(link).await?;
        let since = self.bundle_base(since).await;
        let pieces = Export::new(self.local.store.clone(), header, since)?.within(scope);
        Ok(self
            .seal(pieces.skip_damaged(caller.skips_damaged), recipient)?
            .map(|piece| Ok(piece?)))
    }

    /// Returns a token for everything that this node holds.
    pub async fn token(&self, caller: &Caller) -> Result<BundleToken, ServiceError> {
        caller.rights().require(Role::Read)?;
        caller.rights().require_everything()?;
        Ok(BundleToken {
            token: self.current_token().await,
        })
    }

    /// Begins an import, before the bundle is received. `file_key` opens a file whose secret this
    /// node does not have. Such a file brings no access tokens and members.
    pub fn begin_import(
        &self,
        caller: &Caller,
        file_key: Option<&str>,
    ) -> Result<BundleImport<'_>, ServiceError> {
        // A bundle is a way to meet the cluster. It needs the cluster secret, as a peer does.
        let is_open = matches!(caller.principal, Principal::Open);
        if self.local.keyring.leaf().is_some() && file_key.is_none() {
            // A leaf takes only files that a hub has signed, so a shop needs no admin token.
            caller.rights().require(Role::Write)?;
            caller.rights().require_everything()?;
        } else if !is_open || file_key.is_some() || self.local.cluster.unmet().is_none() {
            caller.rights().require(Role::Admin)?;
        }
        let file_key = file_key.map(|text| {
            let detail = "the key of a file must be 64 hexadecimal digits";
            Key::from_hex(text).ok_or_else(|| ServiceError::malformed("Grapevine-File-Key", detail))
        });
        let file_key = file_key.transpose()?;
        drop(self.local.begin_writing()?);
        let Ok(permit) = self.imports.try_acquire() else {
            let detail = "another bundle is being imported; try again later";
            return Err(ServiceError::Unavailable(detail.to_owned()));
        };
        Ok(BundleImport {
            bundles: self,
            file_key,
            audited: caller.audit().begin(Role::Admin, "bundle import"),
            _permit: permit,
        })
    }

    /// Returns the token of everything that this node holds.
    async fn current_token(&self) -> String {
        let cut = self.local.store.snapshot().state().cut();
        let token = self.bundle_base(cut).await.to_text();
        match self.local.keyring.leaf() {
            Some(leaf) => format!("{token}{KEY_SEPARATOR}{}", leaf.key_pair.public()),
            None => token,
        }
    }

    /// Returns `cut` without the partitions that need a repair, so that a bundle has them whole.
    async fn bundle_base(&self, cut: Cut) -> Cut {
        let link = self.bundle_link();
        let repairs = run_blocking(move || link.repairs()).await;
        // The empty cut is safe, because it leaves nothing out.
        repairs.map_or_else(|_| Cut::default(), |repairs| repairs.base(cut))
    }

    /// Returns the keys for files. A file needs the same secrets as a peer.
    pub(crate) fn file_keys(&self) -> FileKeys {
        let keys = self.local.keyring.keys();
        FileKeys {
            secrets: self.local.keyring.secrets().keys(""),
            file_key: None,
            needs_seal: keys.iter().all(Option::is_some),
        }
    }

    fn bundle_link(&self) -> BundleLink {
        BundleLink {
            store: self.local.store.clone(),
            driver: self.local.cluster.driver().cloned(),
        }
    }

    pub(super) async fn bundle_header(
        &self,
        link: BundleLink,
    ) -> Result<BundleHeader, ServiceError> {
        let membership = run_blocking(move || link.membership()).await;
        let node = self.local.cluster.node();
        Ok(BundleHeader {
            cluster: node.cluster,
            node: node.name,
            store: self.local.store.identity().store_id,
            unix_ms: self.local.now_ms(),
            is_full: false,
            partitions: PartitionSet::EMPTY,
            membership: membership.map_err(ServiceError::internal)??,
        })
    }
}

/// Returns the cut of a bundle token, and the key if a leaf has made it.
fn parse_token(token: &str) -> Result<(Cut, Option<PublicKey>), ServiceError> {
    let (cut, key) = token
        .split_once(KEY_SEPARATOR)
        .and_then(|(cut, key)| Some((cut, PublicKey::from_hex(key)?)))
        .unzip();
    let cut = Cut::from_text(cut.unwrap_or(token));
    let cut = cut.map_err(|error| ServiceError::malformed("since", error.to_string()))?;
    Ok((cut, key))
}

impl BundleImport<'_> {
    /// Imports the bundle in `file`. It is checked to its end before any of it is applied.
    /// With `accepts_locked_out`, it may come from a leaf that is locked out.
    pub async fn run(
        self,
        file: File,
        accepts_locked_out: bool,
    ) -> Result<BundleImported, ServiceError> {
        let bundles = self.bundles;
        let _writing = bundles.local.begin_writing()?;
        let importer = Importer {
            store: bundles.local.store.clone(),
            cluster: bundles.local.cluster.node().cluster,
            now_unix_ms: bundles.local.clock.unix_ms(),
        };
        let link = bundles.bundle_link();
        let keys = FileKeys {
            file_key: self.file_key,
            ..bundles.file_keys()
        };
        let import = SignedImport {
            link,
            importer,
            keyring: bundles.local.keyring.clone(),
            token_file: bundles.token_file.clone(),
            clock_fault: bundles.local.cluster.clock_fault(),
            accepts_locked_out,
        };
        let run = move || -> Result<_, ServiceError> {
            let mut input = BufReader::new(file);
            let needs_signature = import.keyring.leaf().is_some() && keys.file_key.is_none();
            if needs_signature || matches!(Seal::read(&mut input)?, Some(Seal::Envelope(_))) {
                return import.run(input);
            }
            let file = BundleFile::open(input, &keys)?;
            Ok(import.link.import(&import.importer, file, None)?)
        };
        let stats = run_blocking(run).await;
        let stats = stats.map_err(ServiceError::internal)?;
        let stats = self.audited.record(stats)?;
        tracing::info!(from = stats.from, changes = ?stats.items, "imported a bundle");
        let data = stats.items.into_iter().map(|(kind, counts)| {
            let counts = BundleCounts {
                created: counts.created,
                changed: counts.changed,
                deleted: counts.deleted,
                conflicts: counts.conflicts,
            };
            (kind.to_owned(), counts)
        });
        Ok(BundleImported {
            from: stats.from,
            partitions: stats.partitions,
            entities: stats.entities,
            changes: stats.changes,
            data: data.collect(),
            own_writes_only: stats.own_writes_only,
            deferred: stats.deferred,
            differing: stats.differing,
            omitted: stats.omitted,
            skipped: stats.skipped.into_iter().map(PartitionId::get).collect(),
            token: bundles.current_token().await,
        })
    }
}
