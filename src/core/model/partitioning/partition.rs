//! The state of a partition as a whole: its version vector, its digest, and whether it is open.
//! Also the hashes by which peers compare partitions.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::{CausalContext, Dot, ReplicaId, Seq, VersionVector};

use crate::{
    EntityId, Frontier, LeafScopes, PartitionId, PartitionSummary, Presence, StoredLayout,
    replication::hash::short_hash,
};

/// Maximum number of replicas in a vector from a peer or a bundle. Each incarnation adds one.
pub const MAX_VECTOR_ENTRIES: usize = 1_000_000;

/// Entities whose rows a disk has damaged, each with the writes that were in its row.
pub type DamagedEntities = BTreeMap<EntityId, CausalContext>;

/// The state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// The writes that the partition holds without a gap.
    pub vector: VersionVector,
    /// The wrapping sum of [`vector_term`] over the vector's entries.
    pub vector_hash: u128,
    /// The wrapping sum of the hashes of the partition's entities.
    pub digest: u128,
    /// The number of dots that have a row in `log` but that the vector does not cover.
    pub unclaimed: u64,
    /// The wrapping sum of [`Self::unclaimed_term`] over these dots.
    pub unclaimed_hash: u128,
    /// The number of operations that changed the partition. Within one open store, equal numbers
    /// mean equal content, so the pages of a delta are compared by it. Numbers of different stores
    /// cannot be compared.
    pub change_count: u64,
    /// The GC frontier. Peers do not compare it, because each collects at a different time.
    pub frontier: Arc<Frontier>,
    /// The wrapping sum of [`vector_term`] over the entries of the GC frontier's vector.
    pub frontier_hash: u128,
    /// The number of entities with a row in `garbage`. They hold cells that can be collected once
    /// they are stable.
    pub garbage: u64,
    /// The number of entities with a row in `remembered`. They hold a deletion that clients may
    /// still have to receive.
    pub remembered: u64,
    /// The approximate size of those deletions, in bytes.
    pub remembered_bytes: u64,
    /// The numbers of keys.
    pub keys: crate::KeyCounts,
    /// Says whether this node has the partition. If not, the vector is empty.
    pub presence: Presence,
    /// The entities that wait for a copy from a peer. Their rows have only the cells that arrived
    /// after the damage, so no client may use them.
    pub damaged: Arc<DamagedEntities>,
    /// The layout that the partition stores. Only that of the member list can have one.
    pub layout: Option<Arc<StoredLayout>>,
    /// The scopes of leaves that the partition stores. Only that of the access tokens has any.
    pub scopes: Option<Arc<LeafScopes>>,
}

impl PartitionState {
    /// Returns the part of the state that peers compare.
    #[must_use]
    pub fn summary(&self) -> PartitionSummary {
        PartitionSummary {
            vector_hash: self.vector_hash,
            // Records and deleted entities have no hash. If they are unclaimed, no vector shows
            // that a peer lacks them either.
            digest: self.digest.wrapping_add(self.unclaimed_hash),
            open: self.is_open(),
        }
    }

    /// Returns true if the vector does not describe the stored cells: there are more, or some are
    /// damaged. Then the digest cannot be compared.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.unclaimed > 0 || !self.damaged.is_empty()
    }

    /// Returns the share of a stored write in `unclaimed_hash`; 0 if the vector covers it.
    #[must_use]
    pub fn unclaimed_term(&self, dot: Dot) -> u128 {
        if self.vector.covers(dot) {
            0
        } else {
            vector_term(dot.replica, dot.seq)
        }
    }

    /// Returns the damaged entities with a lost write that `vector` does not cover.
    pub fn lost_after<'a>(
        &'a self,
        vector: &'a VersionVector,
    ) -> impl Iterator<Item = &'a EntityId> {
        let lost = self
            .damaged
            .iter()
            .filter(|(_, dots)| !dots.iter().all(|dot| vector.covers(dot)));
        lost.map(|(id, _)| id)
    }

    /// Raises the vector's entry of `replica`, and updates the hash.
    pub fn advance(&mut self, replica: ReplicaId, seq: Seq) {
        let before = self.vector.get(replica);
        if seq > before {
            self.vector_hash = rehash(self.vector_hash, replica, before, seq);
            self.vector.advance(replica, seq);
        }
    }

    /// Raises the vector to include `vector`, and updates the hash.
    pub fn join(&mut self, vector: &VersionVector) {
        self.vector_hash = joined(self.vector_hash, &self.vector, vector);
        self.vector.join(vector);
    }

    /// Raises the GC frontier to include `by`, and updates the hash.
    pub fn raise_frontier(&mut self, by: &Frontier) {
        self.frontier_hash = joined(self.frontier_hash, &self.frontier.vector, &by.vector);
        let mut frontier = Frontier::clone(&self.frontier);
        frontier.join(by);
        self.frontier = Arc::new(frontier);
    }
}

/// Returns the hash of the least vector that includes `ours`, whose hash is `hash`, and `theirs`.
pub(crate) fn joined(hash: u128, ours: &VersionVector, theirs: &VersionVector) -> u128 {
    theirs
        .raised_above(ours)
        .fold(hash, |hash, (replica, seq)| {
            rehash(hash, replica, ours.get(replica), seq)
        })
}

/// Returns the hash of a vector after the entry of `replica` changes from `before` to `after`.
fn rehash(hash: u128, replica: ReplicaId, before: Seq, after: Seq) -> u128 {
    hash.wrapping_sub(vector_term(replica, before))
        .wrapping_add(vector_term(replica, after))
}

/// Returns what one entry adds to the hash of a vector. [`Seq::ZERO`] means no entry and adds 0.
#[must_use]
pub fn vector_term(replica: ReplicaId, seq: Seq) -> u128 {
    if seq == Seq::ZERO {
        return 0;
    }
    let mut bytes = [0; 24];
    bytes[..16].copy_from_slice(replica.as_bytes());
    bytes[16..].copy_from_slice(&seq.get().to_be_bytes());
    short_hash(&bytes)
}

/// Returns what one partition adds to the root digest; 0 for a partition without any write.
#[must_use]
pub fn root_term(partition: PartitionId, summary: PartitionSummary) -> u128 {
    if summary == PartitionSummary::default() {
        return 0;
    }
    let mut bytes = [0; 34];
    bytes[0] = partition.get();
    bytes[1] = u8::from(summary.open);
    bytes[2..18].copy_from_slice(&summary.vector_hash.to_be_bytes());
    bytes[18..].copy_from_slice(&summary.digest.to_be_bytes());
    short_hash(&bytes)
}
