//! The member list: the durable list of members, stored like any other collection.
//!
//! The key of an entry is the replica id of an incarnation, as text. Its register `member` holds a
//! [`Member`] after a format byte. A new incarnation writes its own entry and deletes those of
//! earlier incarnations of the same store.
//!
//! Invariants: an entry that cannot be read (because a later version wrote it, for example) still
//! counts as a member. A tombstone counts only once the version vector covers it. The member list
//! arrives in parts, so the tombstone of an incarnation can arrive before the entry of the next
//! one. Without this rule, garbage collection would then wait for neither.
//!
//! The list ignores an entry in which a leaf calls itself a hub, or has the name or the store of
//! another node. Only the eight newest entries of a leaf count. A directory that joins under
//! another name gets a new store id, and its earlier member stays until it is evicted.

mod absence;
mod eviction;
mod member;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_crdt::raw::{Field, FieldCell, Rank, ReplicaId, Value, VersionVector};
use grapevine_model::{Collection, Layout, LeafId, PartitionId};
use grapevine_store::{Edit, Listing, Snapshot, Store, StoreError, break_if};
use grapevine_sync::engine::KnownEvictions;
use grapevine_util::codec::CodecError;
use uuid::Uuid;

pub use self::{
    absence::Absence,
    eviction::{Eviction, MAX_EVICTIONS},
    member::Member,
};
use self::{
    absence::absent_members,
    eviction::{EPHEMERAL, evicted, eviction_cell, evictions_of},
    member::{bytes_of, field},
};
use super::losses;
use crate::entries::{cell, entry_id, write_entry};

/// Maximum number of members that are read. If there are more, those with the lowest replica ids
/// are read.
pub(crate) const MAX_MEMBERS: usize = 10_000;

/// Maximum number of entries of one leaf that count, so that it cannot crowd out other members.
const MAX_ENTRIES_PER_LEAF: usize = 8;

/// How often [`MemberList::enter`] tries again when the incarnation changes while it runs.
const MAX_ATTEMPTS: usize = 8;

/// The content of the member list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberListSnapshot {
    /// The readable entries, by incarnation. There are at most `MAX_MEMBERS`.
    pub members: BTreeMap<ReplicaId, Member>,
    /// Members whose entry cannot be read, or whose tombstone is not covered by the version vector
    /// yet.
    pub unreadable: BTreeSet<ReplicaId>,
    /// The oldest entries of each leaf that has too many, by its name. They are no members.
    pub excess: BTreeMap<String, Vec<ReplicaId>>,
    /// The evictions, ordered by incarnation.
    pub evictions: Vec<Eviction>,
    /// The absent members, by their evicted incarnations. One that is returning has an entry in
    /// `members` too.
    pub absent: BTreeMap<ReplicaId, Absence>,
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

    /// Returns the entries of the absent members, and then those on the list.
    pub fn into_members_and_absent(self) -> impl Iterator<Item = (ReplicaId, Member)> {
        let absent = self.absent.into_iter();
        let absent = absent.map(|(replica, absence)| (replica, absence.member));
        absent.chain(self.members)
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

    /// Returns the incarnation of the next write. Starts one if there is none yet.
    pub async fn incarnation(&self) -> Result<ReplicaId, StoreError> {
        write_entry(&self.store, entry_id(Uuid::nil()), |_| Vec::new()).await
    }

    /// Writes the entry of the current incarnation and returns its id. Starts an incarnation if
    /// there is none yet.
    pub async fn enter(&self, member: &Member) -> Result<ReplicaId, MemberListError> {
        let bytes = member.encode()?;
        for _ in 0..MAX_ATTEMPTS {
            let replica = self.incarnation().await?;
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
    ///
    /// A copy of the directory may have continued `earlier`, and written its entry again. That
    /// entry must stay, so the tombstone ranks just above the entry that this node has.
    pub async fn remove_earlier(
        &self,
        earlier: ReplicaId,
        successor: ReplicaId,
    ) -> Result<(), MemberListError> {
        // The directory has belonged to another node. Only a hub can remove that one.
        if (self.store.identity().leaf).is_some_and(|leaf| !leaf.owns(earlier)) {
            return Ok(());
        }
        self.change(earlier, move |edit| {
            let entry = edit.entity.field(&field()).map(Field::winner);
            let entry =
                entry.filter(|entry| entry.bytes().is_some() && edit.dot.replica == successor);
            let Some(entry) = entry else {
                return Vec::new();
            };
            let mut tombstone = cell(edit, field(), Value::Tombstone);
            tombstone.cell.rank = Rank::new(entry.rank.get().saturating_add(1));
            vec![tombstone]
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

    /// Forgets another node, which may be absent: deletes its entry, and records the eviction. With
    /// a layout, that is a loss: the node may have writes that no other replica has.
    pub async fn evict(&self, replica: ReplicaId) -> Result<(), MemberListError> {
        let layout = self.store.snapshot().entity(&Layout::entity_id())?;
        // The loss comes first, so that a crash between the two writes does not hide it.
        if layout.is_some() && self.read()?.incarnations().contains(&replica) {
            self.record_loss().await?;
        }
        self.record_eviction(replica, Vec::new()).await
    }

    /// Evicts a member and remembers it as absent, or records that its hold has ended.
    pub async fn set_absence(
        &self,
        replica: ReplicaId,
        absence: &Absence,
    ) -> Result<(), MemberListError> {
        self.record_eviction(replica, absence.encode()?).await
    }

    /// Returns the last contacts of the absent members for which deletions are held, the earliest
    /// first. A sharded cluster holds none.
    #[must_use]
    pub fn holds(&self, absent: &BTreeMap<ReplicaId, Absence>) -> BTreeSet<(u64, ReplicaId)> {
        let held = absent
            .iter()
            .filter(|(_, absence)| absence.is_held && !self.has_layout());
        held.map(|(replica, absence)| (absence.last_contact_ms, *replica))
            .collect()
    }

    /// Deletes the entry of `replica`, and adds an eviction with `value`. It adds none if the node
    /// is neither a member nor absent.
    async fn record_eviction(
        &self,
        replica: ReplicaId,
        value: Vec<u8>,
    ) -> Result<(), MemberListError> {
        if LeafId::is_leaf(replica) {
            self.remove_excess(replica).await?;
        }
        let by = self.store.identity().store_id;
        self.change(replica, move |edit| {
            // Even a deleted entry gets a tombstone, because its own may belong to a write that no
            // member holds completely any more.
            let stored = edit.entity.field(&field());
            let mut cells = Vec::from_iter(stored.map(|_| cell(edit, field(), Value::Tombstone)));
            let absent = || {
                let mut evictions = evictions_of(replica, edit.entity, |_| true);
                evictions.find_map(|(_, value)| Some(Absence::decode(value?)?.member))
            };
            let member = Member::read(edit.entity).or_else(absent);
            let is_ephemeral = member.as_ref().is_some_and(|member| member.ephemeral);
            let value = if is_ephemeral {
                EPHEMERAL.to_vec()
            } else {
                value
            };
            let store = member.map_or(Uuid::nil(), |member| member.store_id);
            if store != by && !store.is_nil() {
                cells.push(eviction_cell(edit, store, by, value));
            }
            cells
        })
        .await
    }

    /// Deletes the entries that would take the place of a leaf's entry `replica`.
    async fn remove_excess(&self, replica: ReplicaId) -> Result<(), MemberListError> {
        let mut list = self.read()?;
        let member = list.members.get(&replica);
        let excess = member.and_then(|member| list.excess.remove(&member.name));
        for earlier in excess.unwrap_or_default() {
            self.remove(earlier).await?;
        }
        Ok(())
    }

    /// Writes an entry again. It wins over a deletion that is still arriving.
    pub async fn restore(
        &self,
        replica: ReplicaId,
        member: &Member,
    ) -> Result<(), MemberListError> {
        let value = Value::Bytes(member.encode()?);
        self.change(replica, |edit| vec![cell(edit, field(), value)])
            .await
    }

    /// Returns true if the cluster is sharded.
    #[must_use]
    pub fn has_layout(&self) -> bool {
        self.store.snapshot().state().layout().is_some()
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
    let mut leaves = BTreeMap::<String, Vec<ReplicaId>>::new();
    let mut values = Vec::new();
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
            let is_leaf = LeafId::is_leaf(incarnation);
            match bytes_of(&entity).map(|_| Member::read(&entity)) {
                Some(Some(member)) => {
                    if is_leaf {
                        let entries = leaves.entry(member.name.clone()).or_default();
                        entries.push(incarnation);
                        if entries.len() > MAX_ENTRIES_PER_LEAF {
                            let oldest = entries.remove(0);
                            listed.members.remove(&oldest);
                            let excess = listed.excess.entry(member.name.clone());
                            excess.or_default().push(oldest);
                        }
                    }
                    listed.members.insert(incarnation, member);
                }
                // The leaf has forged it.
                Some(None) if is_leaf => {}
                Some(None) => {
                    tracing::debug!(entry = id.key(), "cannot read a member list entry");
                    listed.unreadable.insert(incarnation);
                }
                None => {
                    let stored = entity.field(&field()).map(Field::winner);
                    if stored.is_some_and(|stored| !is_whole(stored.dot)) {
                        listed.unreadable.insert(incarnation);
                    }
                }
            }
            for (eviction, value) in evictions_of(incarnation, &entity, &is_whole) {
                listed.evictions.push(eviction);
                values.extend(value.map(|value| (eviction, Absence::decode(value))));
            }
            if is_leaf && listed.unreadable.len() > MAX_MEMBERS / 2 {
                // These tombstones name no leaf, so they share one limit.
                listed.unreadable.remove(&incarnation);
            }
            break_if(listed.members.len() + listed.unreadable.len() >= MAX_MEMBERS)
        })?;
    listed.absent = absent_members(values);
    Ok(listed)
}

/// The key under which a restored copy (`copy`) stores the name of its cluster, and the name of
/// that register.
pub(crate) const COPY_KEY: &str = "copy";

/// The key under which new nodes record their seeds (`founding`).
pub(crate) const SEEDS_KEY: &str = "seeds";

#[cfg(test)]
mod tests;
