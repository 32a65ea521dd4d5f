//! Writes the access tokens and members that arrive from other nodes to the audit log.
//!
//! Each round compares their two partitions with the round before. So it does not matter whether a
//! change came by a push, a pull, a rejoin or a bundle.
//!
//! Invariant: an entry has neither a token nor its hash.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_cluster::{Member, registry::describe_entry};
use grapevine_config::{AuditLog, NodeConfig};
use grapevine_crdt::raw::{Entity, ReplicaId};
use grapevine_model::{
    AccessTokenEpoch, Collection, EntityId, Grant, GrantId, PartitionId, RecordSchema,
    RegistryEntry, UserRule, short_hash,
};
use grapevine_store::{Listing, PartitionState, Snapshot, Store, StoreError};
use grapevine_util::{codec, mutex::lock};
use uuid::Uuid;

use crate::workers::worker::{Worker, blocking};

const PERIOD: Duration = Duration::from_millis(200);

/// The worker. All clones share their state.
#[derive(Clone)]
pub(crate) struct PeerAudit {
    store: Store,
    /// The tokens and the members in the last round.
    last: Arc<Mutex<[AuditedCollection; 2]>>,
}

/// The entries of one collection.
struct AuditedCollection {
    collection: Collection,
    partition: PartitionId,
    state: Arc<PartitionState>,
    entries: BTreeMap<String, AuditedEntry>,
}

/// A token, a member, a rule for a user, an invitation, a key, or the epoch of the tokens.
#[derive(PartialEq, Eq)]
struct AuditedEntry {
    /// A description; `None` if it was revoked or removed.
    detail: Option<String>,
    /// Only for a token.
    grant: Option<Grant>,
    /// The replica and the rank of the latest cell.
    writer: ReplicaId,
    rank: u64,
}

impl AuditedEntry {
    /// Returns true if the tokens differ only in the confirmation, which the encoding leaves out.
    fn confirms(&self, previous: &Self) -> bool {
        let encoded = |entry: &Self| codec::encode(&entry.grant).ok();
        self.grant != previous.grant && encoded(self) == encoded(previous)
    }
}

impl PeerAudit {
    /// Reads the current tokens and members. Call it before sync starts. Returns `None` if the
    /// audit log is off.
    pub(crate) async fn open(
        config: &NodeConfig,
        store: &Store,
    ) -> Result<Option<Self>, StoreError> {
        if config.audit_log == AuditLog::Off {
            return Ok(None);
        }
        let snapshot = store.snapshot();
        let last = blocking(move || {
            Ok([
                AuditedCollection::read(&snapshot, Collection::Tokens, PartitionId::tokens())?,
                AuditedCollection::read(
                    &snapshot,
                    Collection::Members,
                    PartitionId::member_list(),
                )?,
            ])
        });
        Ok(Some(Self {
            store: store.clone(),
            last: Arc::new(Mutex::new(last.await?)),
        }))
    }

    fn compare(&self) -> Result<(), StoreError> {
        let mut inventories = lock(&self.last);
        let snapshot = self.store.snapshot();
        for last in inventories
            .iter_mut()
            .filter(|inventory| inventory.is_stale(&snapshot))
        {
            let current = AuditedCollection::read(&snapshot, last.collection, last.partition)?;
            current.log_changes(last, self.store.replica());
            *last = current;
        }
        Ok(())
    }
}

impl Worker for PeerAudit {
    fn period(&self) -> Duration {
        PERIOD
    }

    async fn wait_for_work(&self) {
        let has_changed = |snapshot: &Snapshot| {
            let last = lock(&self.last);
            last.iter().any(|inventory| inventory.is_stale(snapshot))
        };
        // A busy node wakes this worker once in a period, and not for each commit.
        let commit = self.store.snapshot().commit_number();
        self.store
            .wait_for(|snapshot| snapshot.commit_number() != commit || has_changed(snapshot))
            .await;
        tokio::time::sleep(self.period()).await;
    }

    fn failure(&self) -> &'static str {
        "cannot audit the tokens and members from other nodes"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let is_unchanged = self.last.try_lock().is_ok_and(|last| {
            let snapshot = self.store.snapshot();
            !last.iter().any(|inventory| inventory.is_stale(&snapshot))
        });
        if is_unchanged {
            return Ok(());
        }
        let audit = self.clone();
        blocking(move || audit.compare()).await
    }
}

impl AuditedCollection {
    fn read(
        snapshot: &Snapshot,
        collection: Collection,
        partition: PartitionId,
    ) -> Result<Self, StoreError> {
        let listing = Listing::new(collection, "", None);
        let mut entries = BTreeMap::new();
        // A node with a damaged entry must start, to get a copy.
        snapshot
            .without_damaged()
            .list(&listing, &mut |id, entity| {
                entries.extend(entry(&id, &entity).map(|entry| (id.key().to_owned(), entry)));
                ControlFlow::Continue(())
            })?;
        Ok(Self {
            collection,
            partition,
            state: snapshot.state().partition(partition).clone(),
            entries,
        })
    }

    fn is_stale(&self, snapshot: &Snapshot) -> bool {
        let summary =
            |state: &PartitionState| (state.vector_hash, state.digest, state.change_count);
        summary(snapshot.state().partition(self.partition)) != summary(&self.state)
    }

    fn log_changes(&self, last: &Self, own: Option<ReplicaId>) {
        let before = &last.state.vector;
        let now = &self.state.vector;
        let own_writes = own.map_or(0, |own| {
            let [before, now] = [before, now].map(|vector| vector.get(own).get());
            now.saturating_sub(before)
        });
        // A rejoin rewrites the cells of a peer under our own replica id.
        let has_remote_writes = before.lag_behind(now) > own_writes;
        for (key, entry) in &self.entries {
            let previous = last.entries.get(key);
            // A join is no request of a client, so nothing else writes it to the audit log.
            let is_key = key.starts_with(RegistryEntry::Key.key_prefix());
            let is_audited = Some(entry.writer) == own && !has_remote_writes && !is_key;
            if previous == Some(entry) || is_audited {
                continue;
            }
            let change = match (previous.map(|previous| &previous.detail), &entry.detail) {
                (Some(None), None) => continue,
                (_, None) => "removed",
                _ if previous.is_some_and(|previous| entry.confirms(previous)) => "confirmed",
                (Some(Some(_)), Some(_)) => "changed",
                (Some(None) | None, Some(_)) => "added",
            };
            let detail = entry.detail.as_deref();
            let detail = detail.or_else(|| previous?.detail.as_deref());
            self.log(key, change, detail, Some(entry.writer));
        }
        // A rejoin drops what the cluster has garbage-collected, and leaves no tombstone.
        for (key, entry) in &last.entries {
            if entry.detail.is_some() && !self.entries.contains_key(key) {
                self.log(key, "removed", entry.detail.as_deref(), None);
            }
        }
    }

    fn log(&self, key: &str, change: &str, detail: Option<&str>, writer: Option<ReplicaId>) {
        tracing::info!(
            target: "audit",
            operation = "sync",
            collection = self.collection.name(),
            key,
            detail,
            writer = writer.map(tracing::field::display),
            outcome = change,
            "{change}",
        );
    }
}

/// Returns `None` for the other records of the two collections, such as the layout.
fn entry(id: &EntityId, entity: &Entity) -> Option<AuditedEntry> {
    let mut grant = None;
    let detail = if id.collection() == Collection::Members {
        Uuid::parse_str(id.key()).ok()?;
        Member::read(entity).map(|member| {
            let Member { name, peer, .. } = &member;
            let secrets = member.secret_fingerprints.join(",");
            format!("name {name:?}, peer {peer:?}, secrets {secrets:?}")
        })
    } else if *id == AccessTokenEpoch::entity_id() {
        Some("all tokens were revoked, except those that an admin confirms".to_owned())
    } else if RecordSchema::prefix_in(id).is_some() {
        RecordSchema::read_text(entity).map(|text| {
            format!(
                "a schema with the hash {:032x}",
                short_hash(text.as_bytes())
            )
        })
    } else if RegistryEntry::Invitation.subject(id).is_some() {
        describe_entry(RegistryEntry::Invitation, entity)
    } else if RegistryEntry::Key.subject(id).is_some() {
        describe_entry(RegistryEntry::Key, entity)
    } else if UserRule::Block.subject(id).is_some() {
        UserRule::read(entity).map(|_| "a block".to_owned())
    } else if UserRule::Quota.subject(id).is_some() {
        UserRule::read(entity).map(|bytes| format!("a quota of {bytes} bytes"))
    } else {
        grant = Grant::read(GrantId::parse(id.key())?, entity);
        grant
            .as_ref()
            .map(|grant| format!("name {:?}, role {}", grant.name(), grant.role()))
    };
    let cells = entity.cells().map(|(_, cell)| cell);
    let latest = cells.max_by_key(|cell| (cell.rank, cell.dot))?;
    Some(AuditedEntry {
        detail,
        grant,
        writer: latest.dot.replica,
        rank: latest.rank.get(),
    })
}
