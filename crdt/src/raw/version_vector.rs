//! The version vector: which writes to one partition a replica has received.
//!
//! Law (incorporation): if a vector covers a dot, then for every cell of that write the holder has
//! the cell, or a cell that replaces it, or the cell was garbage-collected. So a vector only
//! advances together with the data.
//!
//! Most entries belong to past incarnations and never change again. So a vector has two levels: a
//! *settled* block, sorted and shared by all clones, and the *recent* entries on top of it. The
//! cost of raising an entry depends on the number of recent entries only, not on the number of
//! incarnations. The level of an entry makes no difference to comparing, iterating, encoding or
//! printing.
//!
//! A node keeps many equal vectors for each partition: in snapshots, cuts and reports. So clones
//! share the recent entries too, until one of them changes.

use core::fmt;
use std::{
    cmp::{Ordering, Reverse},
    collections::BTreeMap,
    hash::{Hash, Hasher},
    sync::Arc,
};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::SerializeMap as _,
};

use crate::raw::{Dot, Malformed, Origin, ReplicaId, Seq, pairs};

/// The maximum number of recent entries. With more, all entries are settled.
const MAX_RECENT: usize = 64;

type Entry = (ReplicaId, Seq);

/// For each replica, the highest `seq` below which nothing is missing. No entry is [`Seq::ZERO`].
///
/// ```
/// use grapevine_crdt::raw::{Dot, ReplicaId, Seq, VersionVector};
///
/// let (a, b) = (ReplicaId::from_bytes([1; 16]), ReplicaId::from_bytes([2; 16]));
/// let mut ours: VersionVector = [(a, Seq::new(4))].into_iter().collect();
/// let theirs: VersionVector = [(a, Seq::new(6)), (b, Seq::new(1))].into_iter().collect();
/// assert_eq!(ours.lag_behind(&theirs), 3);
/// ours.join(&theirs);
/// assert!(ours.covers(Dot::new(b, Seq::new(1))));
/// assert_eq!(ours, theirs);
/// ```
#[derive(Clone, Default)]
pub struct VersionVector {
    /// Sorted by replica, without duplicates and without [`Seq::ZERO`].
    settled: Arc<[Entry]>,
    /// The sum of the settled entries.
    settled_writes: u64,
    /// Sorted too. Each entry is above the settled entry of its replica. So equal vectors with the
    /// same settled block have equal recent entries. There are at most [`MAX_RECENT`].
    recent: Arc<[Entry]>,
    /// The number of replicas in both levels.
    len: usize,
}

impl VersionVector {
    /// Returns the highest `seq` of `replica` below which nothing is missing, or [`Seq::ZERO`] for
    /// an unknown replica.
    #[must_use]
    pub fn get(&self, replica: ReplicaId) -> Seq {
        match find(&self.recent, replica) {
            Some(index) => self.recent[index].1,
            None => self.get_settled(replica),
        }
    }

    /// Returns true if the replica has received the write `dot`.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.get(dot.replica) >= dot.seq
    }

    /// Raises the entry of `replica` to `seq`. A lower `seq` changes nothing.
    pub fn advance(&mut self, replica: ReplicaId, seq: Seq) {
        let before = self.get(replica);
        if seq <= before {
            return;
        }
        self.len += usize::from(before == Seq::ZERO);
        match self.recent.binary_search_by_key(&replica, |(id, _)| *id) {
            Ok(index) => Arc::make_mut(&mut self.recent)[index].1 = seq,
            Err(index) => {
                let (lower, higher) = self.recent.split_at(index);
                let new = [(replica, seq)];
                self.recent = lower.iter().chain(&new).chain(higher).copied().collect();
            }
        }
        if self.recent.len() > MAX_RECENT {
            self.settle();
        }
    }

    /// Raises this vector to the least vector that includes both.
    pub fn join(&mut self, other: &Self) {
        if self.is_empty() {
            self.clone_from(other);
            return;
        }
        let above: Vec<_> = other.raised_above(self).collect();
        self.extend(above);
        self.share_recent(other);
    }

    /// Returns the greatest vector that both include: the lower `seq` for each replica.
    #[must_use]
    pub fn meet(&self, other: &Self) -> Self {
        let lower = |(replica, seq): (ReplicaId, Seq)| (replica, seq.min(other.get(replica)));
        if let Some((lesser, _)) = [(self, other), (other, self)]
            .into_iter()
            .find(|(lesser, greater)| greater.includes(lesser))
        {
            return lesser.clone();
        }
        if !self.shares_settled(other) {
            return self.iter().map(lower).collect();
        }
        let mut meet = self.settled();
        meet.extend(self.recent.iter().copied().map(lower));
        meet.share_recent(self);
        meet.share_recent(other);
        meet
    }

    /// Returns true if this vector covers everything that `other` covers.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        other.raised_above(self).next().is_none()
    }

    /// Counts the writes that `other` covers and this vector does not.
    #[must_use]
    pub fn lag_behind(&self, other: &Self) -> u64 {
        other
            .raised_above(self)
            .map(|(replica, seq)| seq.get().saturating_sub(self.get(replica).get()))
            .fold(0, u64::saturating_add)
    }

    /// Returns the entries that are above those of `other`, sorted by replica. If the two share a
    /// settled block, only the recent entries are compared.
    pub fn raised_above<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (ReplicaId, Seq)> + 'a {
        let mut entries = self.entries();
        if self.shares_settled(other) {
            entries.settled = &[];
        }
        if Arc::ptr_eq(&self.recent, &other.recent) && self.shares_settled(other) {
            entries.recent = &[];
        }
        let mut recent = &*other.recent;
        let mut settled = &*other.settled;
        entries.filter(move |(replica, seq)| {
            Some(*seq) > seek(&mut recent, *replica).or_else(|| seek(&mut settled, *replica))
        })
    }

    /// Counts the writes that the vector covers. It wraps around at 2^64.
    #[must_use]
    pub fn writes(&self) -> u64 {
        let recent = self
            .recent
            .iter()
            .map(|(replica, seq)| seq.get() - self.get_settled(*replica).get());
        recent.fold(self.settled_writes, u64::wrapping_add)
    }

    /// Returns the replica with this origin. The search begins with the newest.
    #[must_use]
    pub fn find_origin(&self, origin: Origin) -> Option<ReplicaId> {
        let entries = self.settled.iter().chain(&*self.recent).rev();
        entries
            .map(|(replica, _)| *replica)
            .find(|replica| Origin::from(*replica) == origin)
    }

    /// Returns the number of replicas in the vector.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns true if the vector covers no write.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the entries, sorted by replica.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, Seq)> + '_ {
        self.entries()
    }

    fn entries(&self) -> Entries<'_> {
        Entries {
            settled: &self.settled,
            recent: &self.recent,
        }
    }

    /// Creates a vector in which all entries are settled. Fails unless the entries are sorted by
    /// replica, without duplicates and without [`Seq::ZERO`].
    ///
    /// # Errors
    /// [`Malformed`] for any other entries.
    pub fn from_settled(entries: Vec<(ReplicaId, Seq)>) -> Result<Self, Malformed> {
        if entries.iter().any(|(_, seq)| *seq == Seq::ZERO) {
            return Err(Malformed::ZeroSeq);
        }
        if !entries.is_sorted_by(|before, next| before.0 < next.0) {
            return Err(Malformed::UnorderedVector);
        }
        Ok(Self::from_block(entries.into()))
    }

    fn from_block(settled: Arc<[Entry]>) -> Self {
        Self {
            len: settled.len(),
            settled_writes: settled
                .iter()
                .map(|(_, seq)| seq.get())
                .fold(0, u64::wrapping_add),
            settled,
            recent: Arc::default(),
        }
    }

    /// Returns the settled entries as a vector that shares their memory. A store that keeps the two
    /// levels apart has to write the settled level again only if [`Self::shares_settled`] is false.
    #[must_use]
    pub fn settled(&self) -> Self {
        Self {
            settled: self.settled.clone(),
            settled_writes: self.settled_writes,
            recent: Arc::default(),
            len: self.settled.len(),
        }
    }

    /// Returns true if both vectors use the same settled block in memory. Vectors with different
    /// blocks can still be equal.
    #[must_use]
    pub fn shares_settled(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.settled, &other.settled)
    }

    /// Switches to the settled block of `other`, if at most 64 entries differ from it and none is
    /// lower. Both vectors then share the memory, and comparing them reads the recent entries only.
    /// This is meant for vectors that are kept side by side and hardly differ.
    pub fn share_settled(&mut self, other: &Self) {
        let base = other.settled();
        if !self.shares_settled(&base) && self.includes(&base) {
            let recent: Arc<[_]> = self.raised_above(&base).take(MAX_RECENT + 1).collect();
            if recent.len() <= MAX_RECENT {
                *self = Self {
                    recent,
                    len: self.len,
                    ..base
                };
            }
        }
        self.share_recent(other);
    }

    fn share_recent(&mut self, other: &Self) {
        if self.recent == other.recent {
            self.recent = Arc::clone(&other.recent);
        }
    }

    /// Replaces the recent entries, and counts the replicas again.
    fn set_recent(&mut self, recent: Arc<[Entry]>) {
        let is_new = |(replica, _): &&Entry| find(&self.settled, *replica).is_none();
        self.len = self.settled.len() + recent.iter().filter(is_new).count();
        self.recent = recent;
    }

    /// Moves all entries to one settled block.
    pub fn settle(&mut self) {
        *self = Self::from_block(self.iter().collect());
    }

    /// Returns a copy in which these entries replace those of their replicas: raised, lowered, or
    /// deleted by [`Seq::ZERO`]. The settled block stays shared if no entry falls below it.
    #[must_use]
    pub fn with(&self, entries: impl IntoIterator<Item = (ReplicaId, Seq)>) -> Self {
        let mut entries = entries
            .into_iter()
            .skip_while(|(replica, seq)| self.get(*replica) == *seq)
            .peekable();
        if entries.peek().is_none() {
            return self.clone();
        }
        let mut recent: BTreeMap<_, _> = self.recent.iter().copied().collect();
        let mut lowered = BTreeMap::new();
        for (replica, seq) in entries {
            let settled = self.get_settled(replica);
            if seq > settled {
                recent.insert(replica, seq);
                continue;
            }
            recent.remove(&replica);
            if seq < settled {
                lowered.insert(replica, seq);
            }
        }
        let mut changed = self.settled();
        changed.set_recent(recent.into_iter().collect());
        changed.share_recent(self);
        if !lowered.is_empty() || changed.recent.len() > MAX_RECENT {
            let entries = changed.iter().filter_map(|(replica, seq)| {
                let seq = *lowered.get(&replica).unwrap_or(&seq);
                (seq > Seq::ZERO).then_some((replica, seq))
            });
            return Self::from_block(entries.collect());
        }
        changed
    }

    /// Returns the replicas whose entries are not settled, sorted; at most 64.
    pub fn recent(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.recent.iter().map(|(replica, _)| *replica)
    }

    /// Returns the entries of the replicas from `from` to `upto`, both included, sorted by replica.
    pub fn range(
        &self,
        from: ReplicaId,
        upto: ReplicaId,
    ) -> impl Iterator<Item = (ReplicaId, Seq)> + '_ {
        Entries {
            settled: between(&self.settled, from, upto),
            recent: between(&self.recent, from, upto),
        }
    }

    fn get_settled(&self, replica: ReplicaId) -> Seq {
        find(&self.settled, replica).map_or(Seq::ZERO, |index| self.settled[index].1)
    }
}

fn find(level: &[Entry], replica: ReplicaId) -> Option<usize> {
    // Replica ids rise with time, so a running replica is usually after the whole settled block.
    level.last().filter(|(last, _)| replica <= *last)?;
    level.binary_search_by(|(id, _)| id.cmp(&replica)).ok()
}

/// Returns the entry of `replica`, and removes it and all before it from `level`. Two vectors
/// usually have the same replicas, so it is the first one.
fn seek(level: &mut &[Entry], replica: ReplicaId) -> Option<Seq> {
    if level.first()?.0 < replica {
        *level = &level[level.partition_point(|(id, _)| *id < replica)..];
    }
    let ((_, seq), rest) = level.split_first().filter(|((id, _), _)| *id == replica)?;
    *level = rest;
    Some(*seq)
}

fn between(level: &[Entry], from: ReplicaId, upto: ReplicaId) -> &[Entry] {
    let start = level.partition_point(|(replica, _)| *replica < from);
    let end = level.partition_point(|(replica, _)| *replica <= upto);
    level.get(start..end).unwrap_or_default()
}

/// Iterates over the entries of a vector, sorted by replica.
struct Entries<'a> {
    settled: &'a [Entry],
    recent: &'a [Entry],
}

impl Iterator for Entries<'_> {
    type Item = (ReplicaId, Seq);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let order = match (self.settled, self.recent) {
            ([(settled, _), ..], [(recent, _), ..]) => settled.cmp(recent),
            (_, []) => Ordering::Less,
            ([], _) => Ordering::Greater,
        };
        if order.is_eq() {
            self.settled.split_off_first();
        }
        let level = if order.is_lt() {
            &mut self.settled
        } else {
            &mut self.recent
        };
        level.split_off_first().copied()
    }
}

impl Extend<(ReplicaId, Seq)> for VersionVector {
    /// Raises each entry, as [`Self::advance`] does, but settles at most once.
    fn extend<I: IntoIterator<Item = (ReplicaId, Seq)>>(&mut self, entries: I) {
        let is_higher = |(replica, seq): &Entry| *seq > self.get(*replica);
        let mut recent: Vec<_> = entries.into_iter().filter(is_higher).collect();
        if recent.is_empty() {
            return;
        }
        recent.extend_from_slice(&self.recent);
        keep_highest(&mut recent);
        self.set_recent(recent.into());
        if self.recent.len() > MAX_RECENT {
            self.settle();
        }
    }
}

/// Sorts the entries, and keeps the highest of each replica. Not generic, so it is compiled once.
fn keep_highest(entries: &mut Vec<Entry>) {
    entries.sort_by_key(|(replica, seq)| (*replica, Reverse(*seq)));
    entries.dedup_by_key(|(replica, _)| *replica);
}

impl FromIterator<(ReplicaId, Seq)> for VersionVector {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, Seq)>>(entries: I) -> Self {
        let mut vector = Self::default();
        vector.extend(entries);
        vector
    }
}

impl TryFrom<BTreeMap<ReplicaId, Seq>> for VersionVector {
    type Error = Malformed;

    fn try_from(entries: BTreeMap<ReplicaId, Seq>) -> Result<Self, Malformed> {
        if entries.values().any(|seq| *seq == Seq::ZERO) {
            return Err(Malformed::ZeroSeq);
        }
        let mut vector = Self {
            settled: Arc::default(),
            settled_writes: 0,
            len: entries.len(),
            recent: entries.into_iter().collect(),
        };
        if vector.len > MAX_RECENT {
            vector.settle();
        }
        Ok(vector)
    }
}

impl Serialize for VersionVector {
    /// Writes a map, sorted by replica.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len))?;
        for (replica, seq) in self.iter() {
            map.serialize_entry(&replica, &seq)?;
        }
        map.end()
    }
}

impl<'de> Deserialize<'de> for VersionVector {
    /// Sorted entries become the settled block directly. Unsorted or repeated entries are read as
    /// an ordinary map.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries: Vec<Entry> = pairs::deserialize(deserializer)?;
        let ordered = entries.is_sorted_by(|before, next| before.0 < next.0);
        if !ordered || entries.len() <= MAX_RECENT {
            let entries: BTreeMap<_, _> = entries.into_iter().collect();
            return entries.try_into().map_err(D::Error::custom);
        }
        VersionVector::from_settled(entries).map_err(D::Error::custom)
    }
}

impl PartialEq for VersionVector {
    fn eq(&self, other: &Self) -> bool {
        if self.shares_settled(other) {
            return Arc::ptr_eq(&self.recent, &other.recent) || self.recent == other.recent;
        }
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl Eq for VersionVector {}

impl Hash for VersionVector {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.len);
        for entry in self.iter() {
            entry.hash(state);
        }
    }
}

impl fmt::Debug for VersionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
