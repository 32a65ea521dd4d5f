//! The member list: the durable list of members, stored like any other collection.
//!
//! The key of an entry is the replica id of an incarnation, as text. Its register `member` holds a
//! [`Member`] after a format byte. A new incarnation writes its own entry and deletes those of
//! earlier incarnations of the same store.
//!
//! A member that is removed while it is away is *evicted*. Besides the tombstone, its entry then
//! has a register for each eviction, which names the evicted store and the store that evicted it.
//! The other members go on without it, so when it comes back, it has to rejoin. After that it
//! clears the evictions that it knew of. An eviction that it did not know of stays, and the node
//! rejoins once more, because the evicting node did not know of its return and no longer waited for
//! it.
//!
//! Invariants: an entry that cannot be read (because a later version wrote it, for example) still
//! counts as a member. A tombstone counts only once the version vector covers it. The member list
//! arrives in parts, so the tombstone of an incarnation can arrive before the entry of the next
//! one. Without this rule, garbage collection would then wait for neither.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_crdt::raw::{
    Dot, Entity, Field, FieldCell, FieldKey, ReplicaId, Value, VersionVector,
};
use grapevine_model::{Collection, FeatureSet, Layout, PartitionId};
use grapevine_store::{Edit, Listing, Snapshot, Store, StoreError, break_if};
use grapevine_sync::engine::{EvictionId, KnownEvictions};
use grapevine_util::codec::{self, CodecError};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{build_version, driver::LocalPeer, losses};
use crate::entries::{cell, entry_id, write_entry};

/// Maximum number of members that are read. If there are more, those with the lowest replica ids
/// are read.
pub(crate) const MAX_MEMBERS: usize = 10_000;

/// Maximum number of evictions that are remembered. If there are more, those of the youngest
/// incarnations are kept. If the eviction of a node is forgotten before the node returns, it does
/// not have to rejoin.
pub const MAX_EVICTIONS: usize = 1_000;

const FIELD: &str = "member";
const FORMAT: u8 = 4;
/// Prefix of the register that records an eviction. The evicted store, the evicting store and the
/// time (16 hexadecimal digits) follow, separated by `/`. Each eviction has its own register, so a
/// node can only clear an eviction that it has seen.
const EVICTED: &str = "evicted/";

/// How often [`MemberList::enter`] tries again when the incarnation changes while it runs.
const MAX_ATTEMPTS: usize = 8;

/// An entry of the member list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The name of the node.
    pub name: String,
    /// The address at which it serves HTTP (`host:port`).
    pub http: String,
    /// The address at which it listens for peers (`host:port`).
    pub peer: String,
    /// True if it pays for every byte. Other members do not dial it.
    pub metered: bool,
    /// Its zone; empty for the default zone.
    pub zone: String,
    /// Its share of the data in the next layout, from 0 to 1,000.
    pub weight: u16,
    /// The id of its store. All incarnations share it.
    pub store_id: Uuid,
    /// The version of its program, with the features that it lacks: see [`Self::features`].
    pub version: String,
    /// The fingerprints of its cluster secrets. It sends with the first; `none` is no secret.
    pub secret_fingerprints: Vec<String>,
}

impl Member {
    /// Returns the entry of this node, without fingerprints.
    #[must_use]
    pub fn new(local: &LocalPeer, store_id: Uuid) -> Self {
        Self {
            name: local.name.clone(),
            http: local.http.clone(),
            peer: local.peer.clone(),
            metered: local.metered,
            zone: local.zone.clone(),
            weight: local.weight,
            store_id,
            version: build_version::encode(local.features),
            secret_fingerprints: Vec::new(),
        }
    }

    /// Returns the version of its program, such as `0.3.0`.
    #[must_use]
    pub fn version_number(&self) -> &str {
        build_version::decode(&self.version).0
    }

    /// Returns the features that the node has.
    #[must_use]
    pub fn features(&self) -> FeatureSet {
        build_version::decode(&self.version).1
    }

    /// Reads an entry from its entity. Returns `None` if it was removed or cannot be read.
    #[must_use]
    pub fn read(entity: &Entity) -> Option<Self> {
        codec::decode_versioned(FORMAT, bytes_of(entity)?).ok()
    }
}

/// An eviction that the evicted node has not cleared yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Eviction {
    /// The evicted incarnation.
    pub incarnation: ReplicaId,
    /// The id of the evicted store. All incarnations share it.
    pub store: Uuid,
    /// The id of the store that evicted it.
    pub by: Uuid,
    /// The timestamp of the eviction. It distinguishes several evictions of one incarnation.
    pub mark: u64,
    /// The write that records it.
    pub dot: Dot,
}

impl Eviction {
    /// Returns the name under which the engine knows it.
    #[must_use]
    pub const fn id(&self) -> EvictionId {
        EvictionId {
            by: self.by,
            mark: self.mark,
        }
    }
}

/// The content of the member list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberListSnapshot {
    /// The members.
    pub members: BTreeMap<ReplicaId, Member>,
    /// Members whose entry cannot be read, or whose tombstone is not covered by the version vector
    /// yet.
    pub unreadable: BTreeSet<ReplicaId>,
    /// The evictions, ordered by incarnation.
    pub evictions: Vec<Eviction>,
    /// The version vector of the member list.
    pub vector: VersionVector,
}

impl MemberListSnapshot {
    pub(crate) fn known_evictions(self) -> KnownEvictions {
        let records = self
            .evictions
            .iter()
            .map(|eviction| ((eviction.store, eviction.id()), eviction.dot));
        KnownEvictions {
            records: records.collect(),
            vector: self.vector,
        }
    }

    /// Returns the newest entry of each store.
    #[must_use]
    pub fn into_stores(self) -> BTreeMap<Uuid, Member> {
        let members = self.members.into_values();
        members.map(|member| (member.store_id, member)).collect()
    }

    /// Returns the names that more than one store uses, with the incarnations that use them.
    ///
    /// Names are for people. Nothing depends on them, so no node is refused or removed because of
    /// its name.
    #[must_use]
    pub fn namesakes(&self) -> BTreeMap<String, BTreeSet<ReplicaId>> {
        let mut names: BTreeMap<&String, (BTreeSet<Uuid>, BTreeSet<ReplicaId>)> = BTreeMap::new();
        for (replica, member) in &self.members {
            let (stores, incarnations) = names.entry(&member.name).or_default();
            stores.insert(member.store_id);
            incarnations.insert(*replica);
        }
        let shared = names
            .into_iter()
            .filter(|(_, (stores, _))| stores.len() > 1);
        shared
            .map(|(name, (_, incarnations))| (name.clone(), incarnations))
            .collect()
    }

    /// Returns all incarnations that belong to the cluster, including those with an unreadable
    /// entry.
    #[must_use]
    pub fn incarnations(&self) -> BTreeSet<ReplicaId> {
        let members = self.members.keys().chain(&self.unreadable);
        members.copied().collect()
    }
}

/// The member list could not be read or written. No state changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MemberListError {
    /// The store failed.
    #[error("{0}")]
    Store(#[from] StoreError),
    /// The entry could not be encoded.
    #[error("{0}")]
    Codec(#[from] CodecError),
    /// The incarnation of this node changed each time before its entry was written.
    #[error("the incarnation of this node kept changing while its member entry was written")]
    IncarnationChanged,
}

/// The member list of the cluster that a store belongs to.
#[derive(Clone, Debug)]
pub struct MemberList {
    store: Store,
}

impl MemberList {
    /// Returns the member list in `store`.
    #[must_use]
    pub const fn new(store: Store) -> Self {
        Self { store }
    }

    /// Writes the entry of the current incarnation and returns its id. Starts an incarnation if
    /// there is none yet.
    pub async fn enter(&self, member: &Member) -> Result<ReplicaId, MemberListError> {
        let bytes = codec::encode_versioned(FORMAT, member)?;
        for _ in 0..MAX_ATTEMPTS {
            // An empty write returns the current incarnation, which is the key of the entry.
            let replica = write_entry(&self.store, entry_id(Uuid::nil()), |_| Vec::new()).await?;
            let bytes = bytes.clone();
            let writer = write_entry(&self.store, entry_id(replica), move |edit| {
                if edit.dot.replica != replica || bytes_of(edit.entity) == Some(&bytes) {
                    return Vec::new();
                }
                vec![cell(edit, field(), Value::Bytes(bytes))]
            });
            if writer.await? == replica {
                return Ok(replica);
            }
        }
        Err(MemberListError::IncarnationChanged)
    }

    /// Deletes the entry of an earlier incarnation of this store, as a write of `successor`, which
    /// has entered the list. So every node gets the new entry first. Does nothing if `successor`
    /// has ended too.
    pub async fn remove_earlier(
        &self,
        earlier: ReplicaId,
        successor: ReplicaId,
    ) -> Result<(), MemberListError> {
        self.change(earlier, move |edit| match bytes_of(edit.entity) {
            Some(_) if edit.dot.replica == successor => vec![cell(edit, field(), Value::Tombstone)],
            Some(_) | None => Vec::new(),
        })
        .await
    }

    /// Deletes an entry without an eviction, if there is one.
    pub async fn remove(&self, replica: ReplicaId) -> Result<(), MemberListError> {
        self.change(replica, |edit| match bytes_of(edit.entity) {
            Some(_) => vec![cell(edit, field(), Value::Tombstone)],
            None => Vec::new(),
        })
        .await
    }

    /// Raises the [loss count](crate::loss_count), so that every client reads everything again.
    pub async fn record_loss(&self) -> Result<(), MemberListError> {
        Ok(losses::record(&self.store).await?)
    }

    /// Deletes the entry of another node, if there is one, and records the eviction. With a layout,
    /// that is a loss: the node may have writes that no other replica has.
    pub async fn evict(&self, replica: ReplicaId) -> Result<(), MemberListError> {
        let layout = self.store.snapshot().entity(&Layout::entity_id())?;
        // The loss comes first, so that a crash between the two writes does not hide it.
        if layout.is_some() && self.read()?.incarnations().contains(&replica) {
            self.record_loss().await?;
        }
        let by = self.store.identity().store_id;
        self.change(replica, move |edit| {
            let Some(bytes) = bytes_of(edit.entity) else {
                // The entry's tombstone may belong to a write that no member holds completely any
                // more. A new tombstone replaces it.
                let stored = edit.entity.field(&field());
                return stored
                    .map_or_else(Vec::new, |_| vec![cell(edit, field(), Value::Tombstone)]);
            };
            let mut cells = vec![cell(edit, field(), Value::Tombstone)];
            let member = codec::decode_versioned::<Member>(FORMAT, bytes);
            let store = member.map_or(Uuid::nil(), |member| member.store_id);
            if store != by && !store.is_nil() {
                let key = evicted(store, by, edit.time.as_u64());
                cells.push(cell(edit, key, Value::Bytes(Vec::new())));
            }
            cells
        })
        .await
    }

    /// Clears an eviction: the node has rejoined, or the eviction is too old.
    pub async fn clear(&self, eviction: Eviction) -> Result<(), MemberListError> {
        let key = evicted(eviction.store, eviction.by, eviction.mark);
        self.change(eviction.incarnation, move |edit| {
            let stored = edit.entity.field(&key);
            if stored.is_some_and(|stored| stored.winner().bytes().is_some()) {
                vec![cell(edit, key, Value::Tombstone)]
            } else {
                Vec::new()
            }
        })
        .await
    }

    async fn change(
        &self,
        replica: ReplicaId,
        cells: impl FnOnce(&Edit<'_>) -> Vec<FieldCell> + Send + 'static,
    ) -> Result<(), MemberListError> {
        write_entry(&self.store, entry_id(replica), cells).await?;
        Ok(())
    }

    /// Returns all members, ordered by replica id. Blocks while it reads.
    pub fn members(&self) -> Result<Vec<(ReplicaId, Member)>, StoreError> {
        Ok(self.read()?.members.into_iter().collect())
    }

    /// Returns the content of the member list. Blocks while it reads.
    pub fn read(&self) -> Result<MemberListSnapshot, StoreError> {
        listed(&self.store.snapshot())
    }
}

fn listed(snapshot: &Snapshot) -> Result<MemberListSnapshot, StoreError> {
    let listing = Listing::new(Collection::Members, "", None);
    let mut listed = MemberListSnapshot::default();
    let member_list = snapshot.state().partition(PartitionId::member_list());
    listed.vector.clone_from(&member_list.vector);
    let is_whole = |dot| member_list.vector.covers(dot);
    // The node needs its members to get a copy of a damaged entry.
    let damaged = member_list
        .damaged
        .keys()
        .filter_map(|id| Uuid::parse_str(id.key()).ok());
    listed
        .unreadable
        .extend(damaged.map(|id| ReplicaId::from_bytes(*id.as_bytes())));
    snapshot
        .without_damaged()
        .list(&listing, &mut |id, entity| {
            if [COPY_KEY, SEEDS_KEY, Layout::KEY, losses::LOSSES_KEY].contains(&id.key()) {
                return ControlFlow::Continue(());
            }
            let Ok(incarnation) = Uuid::parse_str(id.key()) else {
                tracing::warn!(
                    entry = id.key(),
                    "ignored a member list entry: its key is not a replica id"
                );
                return ControlFlow::Continue(());
            };
            let incarnation = ReplicaId::from_bytes(*incarnation.as_bytes());
            match bytes_of(&entity).map(|bytes| codec::decode_versioned(FORMAT, bytes)) {
                Some(Ok(member)) => {
                    listed.members.insert(incarnation, member);
                }
                Some(Err(error)) => {
                    tracing::debug!(entry = id.key(), %error, "cannot read a member list entry");
                    listed.unreadable.insert(incarnation);
                }
                None => {
                    let stored = entity.field(&field()).map(Field::winner);
                    if stored.is_some_and(|stored| !is_whole(stored.dot)) {
                        listed.unreadable.insert(incarnation);
                    }
                }
            }
            listed
                .evictions
                .extend(evictions_of(incarnation, &entity, &is_whole));
            break_if(listed.members.len() + listed.unreadable.len() >= MAX_MEMBERS)
        })?;
    Ok(listed)
}

/// Returns the evictions of `incarnation` that are not cleared. An eviction counts as cleared only
/// once the version vector covers the tombstone that clears it.
fn evictions_of(
    incarnation: ReplicaId,
    entity: &Entity,
    is_whole: impl Fn(Dot) -> bool,
) -> impl Iterator<Item = Eviction> {
    entity.fields().filter_map(move |(key, field)| {
        let FieldKey::Register(name) = key else {
            return None;
        };
        let (store, rest) = name.strip_prefix(EVICTED)?.split_once('/')?;
        let (by, mark) = rest.split_once('/')?;
        let visible = field.winner();
        if visible.value == Value::Tombstone && is_whole(visible.dot) {
            return None;
        }
        Some(Eviction {
            incarnation,
            store: Uuid::parse_str(store).ok()?,
            by: Uuid::parse_str(by).ok()?,
            mark: u64::from_str_radix(mark, 16).ok()?,
            dot: visible.dot,
        })
    })
}

fn evicted(store: Uuid, by: Uuid, mark: u64) -> FieldKey {
    FieldKey::Register(format!("{EVICTED}{store}/{by}/{mark:016x}"))
}

fn field() -> FieldKey {
    FieldKey::Register(FIELD.to_owned())
}

fn bytes_of(entity: &Entity) -> Option<&Vec<u8>> {
    match &entity.field(&field())?.winner().value {
        Value::Bytes(bytes) => Some(bytes),
        Value::Tombstone | Value::Dots(_) | Value::Counted | Value::Request(_) | Value::Part(_) => {
            None
        }
    }
}

/// The key under which a restored copy (`copy`) stores the name of its cluster, and the name of
/// that register.
pub(crate) const COPY_KEY: &str = "copy";

/// The key under which new nodes record their seeds (`founding`).
pub(crate) const SEEDS_KEY: &str = "seeds";

#[cfg(test)]
mod tests;
