//! Hands out the dots and the times of writes.
//!
//! Invariant: no dot names two writes, and each write has seen all earlier ones of its writer id.
//! So a replica goes on under an id only in a copy that has the last write of that id. For any
//! other copy, such as a clone or an old file, it takes a new id.

use std::{
    collections::BTreeMap,
    fmt,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, RandomState},
};

use crate::{
    Version,
    primitives::{Dot, HybridClock, ReplicaId, Seq, Timestamp},
};

/// A replica forgets its ids when it has so many, and takes new ones.
const MAX_WRITER_IDS: usize = 1 << 20;

/// The author of changes in one running program. One replica can change any number of documents.
///
/// ```
/// use std::time::UNIX_EPOCH;
///
/// let now_ms = || UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64);
/// let mut me = grapevine_crdt::Replica::new(now_ms);
/// ```
pub struct Replica {
    seed: u128,
    ids_taken: u64,
    last_writes: BTreeMap<ReplicaId, Seq>,
    /// The id of the last edit. The next edit is usually of the same document.
    recent_id: Option<ReplicaId>,
    clock: HybridClock,
    now_ms: Box<dyn FnMut() -> u64 + Send + Sync>,
}

impl Replica {
    /// Returns a replica that differs from all others. `now_ms` returns the milliseconds
    /// since 1970.
    ///
    /// The clock decides only between concurrent changes. A change always replaces those that it
    /// has seen, even if the clock is wrong.
    pub fn new(now_ms: impl FnMut() -> u64 + Send + Sync + 'static) -> Self {
        let random = || u128::from(RandomState::new().hash_one(()));
        Self::with_seed(random() << u64::BITS | random(), now_ms)
    }

    /// Like [`Self::new`], for simulations, and for targets such as `wasm32-unknown-unknown` whose
    /// standard library has no random numbers. **Two replicas with one seed lose each other's
    /// changes**, so take a new seed at each start.
    pub fn with_seed(seed: u128, now_ms: impl FnMut() -> u64 + Send + Sync + 'static) -> Self {
        Self {
            seed,
            ids_taken: 0,
            last_writes: BTreeMap::new(),
            recent_id: None,
            clock: HybridClock::default(),
            now_ms: Box::new(now_ms),
        }
    }

    /// Returns a writer for the copy that has this version.
    pub(crate) fn writer<'a>(&'a mut self, version: &'a mut Version) -> DocumentWriter<'a> {
        let id = self
            .recent_id
            .into_iter()
            .chain(version.replicas())
            .find(|id| self.last_writes.get(id) == Some(&version.prefix(*id)));
        let id = id.unwrap_or_else(|| self.new_id());
        self.recent_id = Some(id);
        DocumentWriter {
            id,
            replica: self,
            version,
        }
    }

    fn new_id(&mut self) -> ReplicaId {
        if self.last_writes.len() >= MAX_WRITER_IDS {
            self.last_writes.clear();
        }
        self.ids_taken += 1;
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        let half = |index: u8| u128::from(hasher.hash_one((self.seed, self.ids_taken, index)));
        ReplicaId::from_bytes((half(0) << u64::BITS | half(1)).to_be_bytes())
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Replica").finish_non_exhaustive()
    }
}

/// Names the changes of one [`Document::edit`](crate::Document::edit). Each method that changes a
/// value needs it.
#[derive(Debug)]
pub struct DocumentWriter<'a> {
    id: ReplicaId,
    replica: &'a mut Replica,
    version: &'a mut Version,
}

impl DocumentWriter<'_> {
    /// Returns the name of a new change, and adds it to the version of the document.
    pub fn next_dot(&mut self) -> Dot {
        let dot = self.version.increment(self.id);
        self.replica.last_writes.insert(dot.replica, dot.seq);
        dot
    }

    /// Returns a time after `seen`.
    pub(crate) fn next_time(&mut self, seen: Timestamp) -> Timestamp {
        let Replica { clock, now_ms, .. } = self.replica;
        let now = clock.tick(now_ms()).unwrap_or(Timestamp::MAX);
        // The clock does not observe `seen`, or one wrong time would spread to all other values.
        now.max(Timestamp::from_u64(seen.as_u64().saturating_add(1)))
    }
}
