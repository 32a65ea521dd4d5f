//! A checkpoint: a small record, on every node, of what an incarnation held at one of its commits.
//!
//! Most incarnations have ended, and all nodes hold the same writes of them. So a checkpoint lists
//! the writes of the *active* incarnations in full, and one hash for each other incarnation. A
//! reader compares the hash with its own writes of that incarnation. If the hashes are equal, it
//! knows what was held. If not, it needs the *preimage* of the hash, or else assumes nothing.
//!
//! Only the partitions with user data count. Otherwise every checkpoint would make the one before
//! it incomplete.
//!
//! Law: the cut that a reader gets from a checkpoint never contains more than was held. So a client
//! may receive a change twice, but it misses none.

mod preimage;

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Dot, Entity, FieldCell, ReplicaId, Seq, Timestamp, VersionVector};
use serde::{Deserialize, Serialize};

use crate::{
    Collection, Cut, EntityId, Moment, Origin, PartitionId, Position, data::register::Register,
    short_hash,
};

const REGISTER: Register = Register::new("held");
/// The mark before the incarnation in the key of a horizon. It sorts after all hexadecimal digits.
const HORIZON_MARK: char = '~';

/// The number of writes of one incarnation that were held, for each partition.
type Writes = Vec<u64>;

/// The writes that a reader of checkpoints holds, by incarnation.
#[derive(Clone, Debug, Default)]
pub struct StoredWrites {
    cut: Cut,
    hashes: BTreeMap<ReplicaId, u64>,
    by_hash: BTreeMap<u64, ReplicaId>,
}

impl StoredWrites {
    /// Creates it from the cut that the reader holds.
    #[must_use]
    pub fn from_cut(cut: &Cut) -> Self {
        let mut writes = Self::default();
        writes.update(cut);
        writes
    }

    /// Changes to another cut. Hashes only the incarnations whose writes differ.
    pub fn update(&mut self, cut: &Cut) {
        let cut = Cut::from_vectors(PartitionId::user_partitions().map(|id| (id, cut.vector(id))));
        for replica in cut.differing_replicas(&self.cut) {
            if let Some(old) = self.hashes.remove(&replica) {
                self.by_hash.remove(&old);
            }
            let writes = writes_of(&cut, replica);
            if writes.iter().any(|seq| *seq > 0) {
                let hash = hash(replica, &writes);
                self.hashes.insert(replica, hash);
                self.by_hash.insert(hash, replica);
            }
        }
        self.cut = cut;
    }

    /// Returns what all of `checkpoints` held, as far as this reader can know.
    pub fn common_cut(&self, checkpoints: impl IntoIterator<Item = Checkpoint>) -> Cut {
        // The least writes of the incarnations that differ here, and in how many checkpoints they
        // do.
        let mut differing = BTreeMap::<ReplicaId, (Writes, usize)>::new();
        let mut total = 0;
        for Checkpoint { active, others } in checkpoints {
            let unknown = self
                .by_hash
                .iter()
                .filter(|(hash, _)| others.binary_search(hash).is_err());
            let mut by_replica: BTreeMap<_, _> = unknown
                .map(|(_, replica)| (*replica, Writes::new()))
                .collect();
            by_replica.extend(active);
            for (replica, writes) in by_replica {
                let (least, count) = differing
                    .entry(replica)
                    .or_insert_with(|| (writes.clone(), 0));
                *least = least
                    .iter()
                    .zip(writes)
                    .map(|(one, other)| other.min(*one))
                    .collect();
                *count += 1;
            }
            total += 1;
        }
        let mut cut = Cut::default();
        for partition in PartitionId::user_partitions() {
            let ours = self.cut.vector(partition);
            let entries = differing.iter().map(|(replica, (writes, count))| {
                let seq = Seq::new(writes.get(partition.index()).copied().unwrap_or(0));
                let limit = if *count < total {
                    ours.get(*replica)
                } else {
                    seq
                };
                (*replica, seq.min(limit))
            });
            cut.set(partition, ours.with(entries));
        }
        cut
    }
}

fn writes_of(cut: &Cut, replica: ReplicaId) -> Writes {
    let vectors = PartitionId::user_partitions().map(|partition| cut.vector(partition));
    vectors.map(|vector| vector.get(replica).get()).collect()
}

/// The writes that an incarnation had at one of its commits.
///
/// ```
/// use grapevine_model::{Checkpoint, Cut, StoredWrites, PartitionId};
/// use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
///
/// let [over, active] = [1, 2].map(|number| ReplicaId::from_bytes([number; 16]));
/// let vector: VersionVector = [(over, Seq::new(5)), (active, Seq::new(9))].into_iter().collect();
/// let stored = Cut::from_vectors([(PartitionId::new(3), &vector)]);
/// let checkpoint = Checkpoint::new(&StoredWrites::from_cut(&stored), |replica| replica == active);
/// // A reader that holds the same of `over`, and more of `active`, knows exactly what was held.
/// let more: VersionVector = [(over, Seq::new(5)), (active, Seq::new(12))].into_iter().collect();
/// let more = StoredWrites::from_cut(&Cut::from_vectors([(PartitionId::new(3), &more)]));
/// assert_eq!(checkpoint.cut(&more), stored);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    active: Vec<(ReplicaId, Writes)>,
    /// The hashes of the other incarnations, sorted.
    others: Vec<u64>,
}

impl Checkpoint {
    /// Creates a checkpoint of `stored`. An incarnation must be active if it may still write, or if
    /// its last writes may not have reached every node yet.
    #[must_use]
    pub fn new(stored: &StoredWrites, is_active: impl Fn(ReplicaId) -> bool) -> Self {
        let others = stored
            .by_hash
            .iter()
            .filter(|(_, replica)| !is_active(**replica));
        let active = stored.hashes.keys().filter(|replica| is_active(**replica));
        Self {
            others: others.map(|(hash, _)| *hash).collect(),
            active: active
                .map(|replica| (*replica, writes_of(&stored.cut, *replica)))
                .collect(),
        }
    }

    /// Returns what was held, as far as a reader that holds `ours` can know.
    #[must_use]
    pub fn cut(&self, ours: &StoredWrites) -> Cut {
        ours.common_cut([self.clone()])
    }

    /// Returns true if [`Self::cut`] is all that was held.
    #[must_use]
    pub fn is_explained_by(&self, ours: &StoredWrites) -> bool {
        self.others
            .iter()
            .all(|hash| ours.by_hash.contains_key(hash))
    }

    /// Returns the entity that stores a checkpoint. The keys of one incarnation's checkpoints are
    /// in the order of its commits.
    #[must_use]
    pub fn id(origin: Origin, CheckpointKey { commit, unix_ms }: CheckpointKey) -> EntityId {
        id(&format!("{origin}/{commit:012x}/{unix_ms:012x}"))
    }

    /// Returns the bounds of the keys of the incarnation's checkpoints up to `moment`, included.
    #[must_use]
    pub fn keys_upto(moment: Moment) -> [String; 2] {
        let Moment { origin, commit } = moment;
        [format!("{origin}/"), format!("{origin}/{commit:012x}/~")]
    }

    /// Returns the bounds of the keys of the incarnation's checkpoints from `moment` on, included.
    #[must_use]
    pub fn keys_from(moment: Moment) -> [String; 2] {
        let Moment { origin, commit } = moment;
        [format!("{origin}/{commit:012x}/"), format!("{origin}/~")]
    }

    /// Reads a key of [`Collection::Checkpoints`]: the incarnation as text, and which checkpoint it
    /// is. Returns `None` for a horizon.
    #[must_use]
    pub fn read_key(key: &str) -> Option<(&str, CheckpointKey)> {
        let (origin, rest) = key.split_once('/')?;
        let (commit, unix_ms) = rest.split_once('/')?;
        let number = |digits| u64::from_str_radix(digits, 16).ok();
        let checkpoint_key = CheckpointKey {
            commit: number(commit)?,
            unix_ms: number(unix_ms)?,
        };
        Some((origin, checkpoint_key))
    }

    /// Reads the checkpoint that an entity stores. Returns `None` if it was removed.
    #[must_use]
    pub fn read(entity: &Entity) -> Option<Self> {
        REGISTER.read(entity)
    }

    /// Returns the time at which the stored checkpoint was written. It is later than everything
    /// that the checkpoint covers.
    #[must_use]
    pub fn written(entity: &Entity) -> Option<Timestamp> {
        entity
            .field(&REGISTER.key())
            .map(|stored| stored.winner().rank.time())
    }

    /// Returns the cell of the write `dot` at `time` that stores the checkpoint.
    #[must_use]
    pub fn put(&self, dot: Dot, time: Timestamp) -> FieldCell {
        REGISTER.put(self, dot, time)
    }
}

/// The last reset of user data on a scoped leaf. A reset leaves no tombstones, so it ends all
/// earlier positions.
#[derive(Debug, Serialize, Deserialize)]
pub struct ResetMark {
    /// The vector of the partition of the checkpoints before the reset.
    pub checkpoints: VersionVector,
}

impl ResetMark {
    /// Returns the entity that stores the mark.
    #[must_use]
    pub fn id() -> EntityId {
        id("!reset")
    }

    /// Reads a stored mark.
    #[must_use]
    pub fn read(entity: &Entity) -> Option<Self> {
        REGISTER.read(entity)
    }

    /// Returns the cell of the write `dot` at `time` that stores the mark.
    #[must_use]
    pub fn put(&self, dot: Dot, time: Timestamp) -> FieldCell {
        REGISTER.put(self, dot, time)
    }

    /// Returns true if the leaf gave `position` before the reset.
    #[must_use]
    pub fn is_after(&self, position: &Position) -> bool {
        let replica = self.checkpoints.find_origin(position.moment.origin);
        replica.is_some_and(|id| position.own_checkpoints <= self.checkpoints.get(id).get())
    }
}

/// The writes that every valid position covers. Nodes may forget the deletions among them. A
/// position that lacks some of these writes is too old.
///
/// It is stored in parts, one for the writes of each incarnation. So a rise writes only what
/// changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizon {
    /// The covered writes.
    pub cut: Cut,
    /// An upper limit of the times of the covered writes.
    pub time: Timestamp,
}

impl Horizon {
    /// Raises the horizon to include `parts`.
    pub fn join(&mut self, parts: &[Self]) {
        for partition in PartitionId::user_partitions() {
            let mut vector = self.cut.vector(partition).clone();
            vector.extend(
                parts
                    .iter()
                    .flat_map(|part| part.cut.vector(partition).iter()),
            );
            self.cut.set(partition, vector);
        }
        self.time = parts.iter().map(|part| part.time).fold(self.time, Ord::max);
    }

    /// Returns the part with the writes of `replica`.
    #[must_use]
    pub fn part(&self, replica: ReplicaId) -> Self {
        let mut cut = Cut::default();
        let time = self.time;
        for id in PartitionId::user_partitions() {
            let seq = self.cut.vector(id).get(replica);
            cut.set(id, VersionVector::from_iter([(replica, seq)]));
        }
        Self { cut, time }
    }

    /// Returns the entity in which the incarnation `writer` stores the part of `replica`.
    #[must_use]
    pub fn id(replica: ReplicaId, writer: ReplicaId) -> EntityId {
        let [prefix, _] = Self::keys_of(replica);
        id(&format!("{prefix}{}", Origin::from(writer)))
    }

    /// Returns the bounds of the keys of the parts of `replica`.
    #[must_use]
    pub fn keys_of(replica: ReplicaId) -> [String; 2] {
        ['+', '~'].map(|end| format!("{HORIZON_MARK}{}{end}", Origin::from(replica)))
    }

    /// The bounds of the keys of all horizons.
    pub const KEYS: [&str; 2] = ["~", "\u{7f}"];

    /// Reads the horizon that an entity stores. Returns `None` if it was removed.
    #[must_use]
    pub fn read(entity: &Entity) -> Option<Self> {
        REGISTER.read(entity)
    }

    /// Returns the cell of the write `dot` at `time` that stores the horizon.
    #[must_use]
    pub fn put(&self, dot: Dot, time: Timestamp) -> FieldCell {
        REGISTER.put(self, dot, time)
    }
}

/// Returns the cell of the write `dot` at `time` that removes a checkpoint or a horizon, or none if
/// the entity stores nothing.
#[must_use]
pub fn remove_checkpoint(entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
    REGISTER.remove(entity, dot, time)
}

fn id(key: &str) -> EntityId {
    EntityId::new(Collection::Checkpoints, key).expect("the key has only a few bytes")
}

/// Hashes everything that is held of an incarnation to one number.
fn hash(replica: ReplicaId, writes: &[u64]) -> u64 {
    let mut bytes = replica.as_bytes().to_vec();
    bytes.extend(writes.iter().flat_map(|seq| seq.to_be_bytes()));
    let hash = short_hash(&bytes);
    u64::try_from(hash >> 64).expect("64 bits are left")
}

/// The name of a stored checkpoint: its commit and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointKey {
    /// The number of the commit.
    pub commit: u64,
    /// The time of the checkpoint (milliseconds since 1970-01-01T00:00:00Z).
    pub unix_ms: u64,
}

/// The rules for how long checkpoints are stored, and how close together they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointRetention {
    /// The time for which a position is valid, in milliseconds.
    pub position_ttl_ms: u64,
    /// The least time between two checkpoints, in milliseconds.
    pub period_ms: u64,
}

/// A client with a position of another incarnation may receive some changes twice. They come from a
/// period that is at most the age of the position, divided by this number.
pub(crate) const REPEAT_DIVISOR: u64 = 100;
/// Without changes, clients cause this many checkpoints in the time for which a position is valid.
const MAX_AGE_DIVISOR: u64 = 120;

impl CheckpointRetention {
    /// Returns the time from which positions are valid, in milliseconds since 1970-01-01T00:00:00Z.
    #[must_use]
    pub const fn valid_from_ms(self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.position_ttl_ms)
    }

    /// Returns the greatest age of its last checkpoint at which a node gives a position. If it has
    /// none that is so young, it writes one, also without a change.
    #[must_use]
    pub fn max_age_ms(self) -> u64 {
        (2 * self.period_ms).max(self.position_ttl_ms / MAX_AGE_DIVISOR)
    }

    /// Returns the times at which the age of a checkpoint changes the result of [`Self::needed`].
    #[must_use]
    pub fn old_from_ms(self, key: CheckpointKey) -> [u64; 2] {
        [0, self.max_age_ms() + 1].map(|ms| key.unix_ms.saturating_add(self.position_ttl_ms + ms))
    }

    /// Returns the checkpoints of one incarnation that are still needed. `stored` lists its
    /// checkpoints in the order of its commits. `ends` is true if the incarnation has ended, so
    /// that it creates no more positions.
    ///
    /// Law: for every valid position there is a checkpoint that is not later than it, and the first
    /// needed checkpoint is not later than any valid position.
    #[must_use]
    pub fn needed(self, stored: &[CheckpointKey], now_ms: u64, ends: bool) -> Vec<CheckpointKey> {
        let valid_from_ms = self.valid_from_ms(now_ms);
        let last_given_ms = stored.last().map_or(0, |last| last.unix_ms);
        if ends && last_given_ms.saturating_add(self.max_age_ms()) < valid_from_ms {
            return Vec::new();
        }
        let old = stored.partition_point(|stored| stored.unix_ms <= valid_from_ms);
        let mut needed: Vec<CheckpointKey> = Vec::new();
        let mut rest = stored[old.saturating_sub(1)..].iter().peekable();
        while let Some(next) = rest.next() {
            if let (Some(before), Some(after)) = (needed.last(), rest.peek()) {
                let age_ms = now_ms.saturating_sub(before.unix_ms);
                if after.unix_ms.saturating_sub(before.unix_ms) <= age_ms / REPEAT_DIVISOR {
                    continue;
                }
            }
            needed.push(*next);
        }
        needed
    }
}
