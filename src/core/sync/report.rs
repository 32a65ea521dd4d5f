//! A report: what one incarnation had, and to whom it was connected, at one moment.
//!
//! Only its origin makes a report. Other nodes relay it unchanged. A report with a higher serial
//! replaces the older one. The two are never joined, because the result may describe a state that
//! never existed.

mod difference;

use std::collections::BTreeSet;

use grapevine_crdt::raw::{ReplicaId, Seq};
use grapevine_model::{Cut, LeafId, PARTITIONS, PartitionId, PartitionSet, Root, short_hash};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    ShardReport,
    engine::{BlockCause, KnownVector, View},
};

/// Maximum number of incarnations in each list of a report.
pub const MAX_REPORTED: usize = 4_096;

/// Maximum number of entries that a short report names because they have changed.
pub(crate) const MAX_CHANGED_ENTRIES: usize = 4_096;

/// Maximum number of blocking members that a hub names to a leaf.
pub(crate) const MAX_BLOCKERS: usize = 4;

/// The purpose of a report, which decides the entries that its cut names. Bundles contain the
/// first three, so the order must stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportKind {
    /// It names all entries of all members.
    Full,
    /// The same, made for a bundle.
    Exported,
    /// A report of a leaf.
    FromLeaf,
    /// A report of a hub, for one of its leaves. It is never relayed.
    ForLeaf,
}

impl ReportKind {
    /// Returns true if the report is made for the link between a leaf and its hub.
    pub(crate) const fn is_of_leaf_link(self) -> bool {
        matches!(self, Self::FromLeaf | Self::ForLeaf)
    }
}

/// The writes that a hub has found causally stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StableCut {
    /// The difference from the last stable cut on this link, or from the report that it comes with.
    /// Nothing may be collected in its open partitions.
    pub cut: CompactCut,
    /// The hash of the vector of the member list that the hub used.
    pub member_list: u128,
    /// Some of the members that block garbage collection.
    pub blockers: Vec<(ReplicaId, BlockCause)>,
}

impl StableCut {
    pub(crate) fn is_valid(&self) -> bool {
        self.cut.is_sorted() && self.blockers.len() <= MAX_BLOCKERS
    }
}

/// A report of one incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The incarnation that made it.
    pub origin: ReplicaId,
    /// The id of its store. All incarnations share it.
    pub store: Uuid,
    /// Orders the reports of the origin. It is at least the origin's wall clock (milliseconds since
    /// 1970-01-01T00:00:00Z).
    pub serial: u64,
    /// The root digest of the origin.
    pub root: Root,
    /// The writes that the origin had.
    pub cut: CompactCut,
    /// The hash of the unclaimed dots of each open partition without damage, sorted. Empty while
    /// the origin is catching up.
    pub unclaimed: Vec<(PartitionId, u128)>,
    /// True if the origin refused data from every store that its member list showed as evicted, and
    /// had stored all that it had accepted from them before.
    pub settled: bool,
    /// Says how to read `cut`.
    pub kind: ReportKind,
    /// True if the origin had open partitions and was pulling. Its peers wait until it can claim
    /// the cells, because they would have to fetch them again after that.
    pub catching_up: bool,
    /// True if the origin had damaged entities of which none of its peers had a copy.
    pub lacks_copy: bool,
    /// The peers to which the origin had a connection, sorted.
    pub links: Vec<ReplicaId>,
    /// While a caller at the origin waits for new reports of all members: the number of that poll.
    pub poll: Option<u64>,
    /// The polls of other members that the origin had received, sorted.
    pub polls_seen: Vec<(ReplicaId, u64)>,
    /// The layout and the partitions of the origin; `None` if it had no layout.
    pub shards: Option<ShardReport>,
}

impl Report {
    /// Returns the report of a node without connections. `members` are the incarnations whose
    /// writes may differ at the receiver.
    #[must_use]
    pub fn new(
        ids: (ReplicaId, Uuid),
        serial: u64,
        view: &dyn View,
        members: &BTreeSet<ReplicaId>,
    ) -> Self {
        Self::with_cut(
            ids,
            serial,
            view,
            ReportKind::Full,
            CompactCut::new(view, members),
        )
    }

    pub(crate) fn with_cut(
        (origin, store): (ReplicaId, Uuid),
        serial: u64,
        view: &dyn View,
        kind: ReportKind,
        cut: CompactCut,
    ) -> Self {
        let unclaimed = cut
            .open
            .iter()
            .filter_map(|id| {
                let state = view.partition(*id);
                state
                    .damaged
                    .is_empty()
                    .then_some((*id, state.unclaimed_hash))
            })
            .collect();
        Self {
            origin,
            store,
            serial,
            root: view.root(),
            cut,
            unclaimed,
            settled: false,
            kind,
            catching_up: false,
            lacks_copy: false,
            links: Vec::new(),
            poll: None,
            polls_seen: Vec::new(),
            shards: ShardReport::new(view),
        }
    }

    /// Returns the scoped leaf that has made the report, or for which its hub has made it. Such a
    /// report shows the view of that leaf, and names all entries of the members in it.
    pub(crate) fn scoped_leaf(&self) -> Option<ReplicaId> {
        let leaf = match self.kind {
            ReportKind::ForLeaf => *self.links.first()?,
            ReportKind::FromLeaf | ReportKind::Full | ReportKind::Exported => self.origin,
        };
        LeafId::is_scoped(leaf).then_some(leaf)
    }

    /// Returns true if the report names all entries of both ends of its link, and of other replicas
    /// only the entries that have just changed.
    pub(crate) fn is_short(&self) -> bool {
        self.kind.is_of_leaf_link() && self.scoped_leaf().is_none()
    }

    /// Gives a short report its link. `vectors` are those of its origin.
    pub(crate) fn with_link(mut self, peer: ReplicaId, vectors: &[KnownVector]) -> Self {
        self.links = vec![peer];
        self.cut.name_all(peer, vectors);
        self
    }

    /// Turns a short report with these `vectors` into a full one that names `replicas`.
    pub(crate) fn expand(&mut self, vectors: &[KnownVector], replicas: &BTreeSet<ReplicaId>) {
        self.kind = ReportKind::Full;
        self.cut.named.clear();
        for replica in replicas.iter().take(MAX_REPORTED) {
            self.cut.name_all(*replica, vectors);
        }
    }

    /// Returns true if all lists are sorted and within their limits.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        fn is_list<T, K: Ord>(list: &[T], key: impl Fn(&T) -> K) -> bool {
            list.len() <= MAX_REPORTED && list.is_sorted_by(|one, next| key(one) < key(next))
        }
        // Besides the changed entries, a short report names both ends of its link. That adds up to
        // 2 replicas, each with an entry for every partition.
        let has_valid_size = if self.is_short() {
            self.cut.named.len() <= MAX_CHANGED_ENTRIES + 2
                && self.cut.named_entries() <= MAX_CHANGED_ENTRIES + 2 * PARTITIONS
        } else {
            self.cut.named.len() <= MAX_REPORTED
        };
        is_list(&self.links, |peer| *peer)
            && (!self.kind.is_of_leaf_link() || (self.links.len() <= 1 && self.shards.is_none()))
            && is_list(&self.polls_seen, |poll| poll.0)
            && is_list(&self.unclaimed, |entry| entry.0)
            && has_valid_size
            && self.cut.is_sorted()
            && self.shards.as_ref().is_none_or(ShardReport::is_valid)
    }

    /// Returns true if the local store has the same data, in the partitions that both have.
    pub(crate) fn agrees(&self, view: &dyn View) -> bool {
        let Some(shards) = &self.shards else {
            return self.root == view.root();
        };
        (shards.shared(view)).all(|(id, theirs)| theirs == view.summary(id).into())
    }

    /// Returns true if the vectors alone cannot show how the local store differs.
    pub(crate) fn differs_in_cells(&self, view: &dyn View) -> bool {
        let Some(shards) = &self.shards else {
            // On the link of a scoped leaf, only the member list is compared by its cells.
            let is_compared = |id: &PartitionId| {
                self.scoped_leaf().is_none() || *id == PartitionId::member_list()
            };
            return self.cut.open().iter().any(is_compared) || self.cut.equals(view);
        };
        shards.shared(view).any(|(_, theirs)| theirs.open)
            || (shards.shared(view))
                .all(|(id, theirs)| theirs.vector_hash == view.summary(id).vector_hash)
    }

    /// Returns the vectors of a full report. Returns `None` if the origin and this node have
    /// different writes of an incarnation that is not named. The origin is assumed to have no
    /// writes of `unknown`, which are not named either.
    pub(crate) fn decode(
        &self,
        view: &dyn View,
        unknown: &[ReplicaId],
    ) -> Option<Vec<KnownVector>> {
        let Some(shards) = &self.shards else {
            if self.cut.equals(view) {
                let states = PartitionId::all().map(|id| view.partition(id));
                return Some(states.map(KnownVector::Ours).collect());
            }
            let vectors = self.cut.decode(view, unknown, PartitionSet::ALL);
            let hashes = vectors.iter().map(KnownVector::hash);
            return (hash(hashes) == self.cut.hash).then_some(vectors);
        };
        let shared = shards.shared(view).map(|(id, _)| id).collect();
        let vectors = self.cut.decode(view, unknown, shared);
        let is_exact = (shards.shared(view))
            .all(|(id, theirs)| theirs.vector_hash == vectors[id.index()].hash());
        is_exact.then_some(vectors)
    }
}

/// The version vectors of all partitions, in a short form.
///
/// It names the entries of the members, because they keep changing. All nodes soon have the same
/// entries of ended incarnations, so the receiver takes those from its own vectors, and checks the
/// result with a hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactCut {
    /// The entries of some replicas, sorted by replica and by partition.
    named: Vec<(ReplicaId, Vec<(PartitionId, Seq)>)>,
    /// The partitions with cells that their vector does not cover, sorted.
    open: Vec<PartitionId>,
    /// The number of writes that all vectors cover.
    writes: u64,
    /// A hash over the hashes of all vectors.
    hash: u128,
}

impl CompactCut {
    fn new(view: &dyn View, members: &BTreeSet<ReplicaId>) -> Self {
        let states: Vec<_> = PartitionId::all().map(|id| view.partition(id)).collect();
        let partitions = || PartitionId::all().zip(&states);
        let used: Vec<_> = partitions()
            .filter(|(_, state)| !state.vector.is_empty())
            .collect();
        let entries = |replica: &ReplicaId| {
            let entries = used
                .iter()
                .map(|(id, state)| (*id, state.vector.get(*replica)));
            let written = entries.filter(|(_, seq)| *seq > Seq::ZERO);
            (*replica, written.collect())
        };
        let open = partitions().filter(|(_, state)| state.is_open());
        let writes = states.iter().map(|state| state.vector.writes());
        Self {
            named: members.iter().take(MAX_REPORTED).map(entries).collect(),
            open: open.map(|(id, _)| id).collect(),
            writes: writes.fold(0, u64::saturating_add),
            hash: hash(states.iter().map(|state| state.vector_hash)),
        }
    }

    /// Returns true if all lists are sorted, without duplicates.
    fn is_sorted(&self) -> bool {
        let mut entries = self.named.iter().map(|(_, entries)| entries);
        self.open.is_sorted_by(|one, next| one < next)
            && self.named.is_sorted_by(|one, next| one.0 < next.0)
            && entries.all(|entries| entries.is_sorted_by(|one, next| one.0 < next.0))
    }

    /// Names these replicas too, with their entries in `known`. This changes only the encoding: the
    /// hash still decides whether the result is what the origin had.
    pub(crate) fn add_explicit(&mut self, replicas: &BTreeSet<ReplicaId>, known: &Cut) {
        for replica in replicas {
            let found = self.named.binary_search_by_key(replica, |named| named.0);
            if let (Err(index), true) = (found, self.named.len() < MAX_REPORTED) {
                let entries = PartitionId::all().map(|id| (id, known.vector(id).get(*replica)));
                let written = entries.filter(|(_, seq)| *seq > Seq::ZERO);
                self.named.insert(index, (*replica, written.collect()));
            }
        }
    }

    /// Returns the number of writes that all vectors cover.
    #[must_use]
    pub const fn writes(&self) -> u64 {
        self.writes
    }

    /// Returns the vector entries of a member, sorted by partition. `None` if the cut does not name
    /// it.
    #[must_use]
    pub fn entries(&self, member: ReplicaId) -> Option<&[(PartitionId, Seq)]> {
        let found = self.named.binary_search_by_key(&member, |named| named.0);
        found.ok().map(|index| &self.named[index].1[..])
    }

    /// Returns the partitions with cells that their vector does not cover, sorted.
    pub(crate) fn open(&self) -> &[PartitionId] {
        &self.open
    }

    /// Returns true if the local store has exactly these writes.
    pub(crate) fn equals(&self, view: &dyn View) -> bool {
        self.hash == hash(PartitionId::all().map(|id| view.summary(id).vector_hash))
    }

    /// Returns the vectors of `partitions`, with our entries for the replicas that are not named.
    fn decode(
        &self,
        view: &dyn View,
        unknown: &[ReplicaId],
        partitions: PartitionSet,
    ) -> Vec<KnownVector> {
        let mut named: Vec<_> = (self.named.iter())
            .map(|(replica, entries)| (*replica, entries.iter().peekable()))
            .chain(
                unknown
                    .iter()
                    .map(|replica| (*replica, [].iter().peekable())),
            )
            .collect();
        let entries = self.named.iter().flat_map(|(_, entries)| entries);
        let used: PartitionSet = entries.map(|(id, _)| *id).collect();
        let decode = |id| {
            if !partitions.contains(id) {
                return KnownVector::Unshared;
            }
            let ours = view.partition(id);
            if ours.vector.is_empty() && !used.contains(id) {
                return KnownVector::Ours(ours);
            }
            let entries = named.iter_mut().map(|(replica, entries)| {
                while entries.next_if(|entry| entry.0 < id).is_some() {}
                let entry = entries.next_if(|entry| entry.0 == id);
                (*replica, entry.map_or(Seq::ZERO, |entry| entry.1))
            });
            let differing = entries.filter(|(replica, seq)| ours.vector.get(*replica) != *seq);
            let differing: Vec<_> = differing.collect();
            if differing.is_empty() {
                return KnownVector::Ours(ours);
            }
            KnownVector::Other(ours.hashed().with(&differing))
        };
        PartitionId::all().map(decode).collect()
    }
}

fn hash(vector_hashes: impl Iterator<Item = u128>) -> u128 {
    let mut bytes = Vec::with_capacity(PARTITIONS * size_of::<u128>());
    for hash in vector_hashes {
        bytes.extend_from_slice(&hash.to_be_bytes());
    }
    short_hash(&bytes)
}
