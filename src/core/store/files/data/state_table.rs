//! The state in `data.redb`: the identity, the mark, and the vectors and digests of the partitions.
//!
//! Neither the entities nor a peer can give this state back. So two tables have the same rows, and
//! a rebuild takes the one that is not damaged.
//!
//! The first byte of a key is its kind:
//!
//! | kind | rest of the key | content |
//! |---|---|---|
//! | 0 | a name | the store id, the mark, or the version of the search index |
//! | 1 | partition | its digest and counts, and whether this node has it |
//! | 2 | partition, replica id | a recent entry of the version vector |
//! | 3 | partition | the settled entries of the version vector |
//! | 4 | partition | the GC frontier |
//! | 5 | a number | the replica id for which this number stands in kinds 3 and 4 |
//! | 6 | partition | the damaged entities, with the dots of their lost writes |
//!
//! The settled entries share one row that rarely changes, so old entries cost a write nothing.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use grapevine_crdt::raw::{ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{KeyCounts, PartitionId, PartitionState, Presence};
use grapevine_util::codec;
use redb::{StorageError, WriteTransaction};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    blocks::Replicas,
    checked_table::{self, CheckedTable, Definition, WritableTable},
};
use crate::{State, StoreError};

const NAME: &str = "state_v1";
pub(crate) const STATE_TABLES: [Definition; 2] =
    [Definition::new(NAME), Definition::new("state_copy_v1")];

pub(crate) const IDENTITY: &str = "identity";
/// The id that a copy has taken. The one in [`IDENTITY`] still ties the two files together.
pub(crate) const RENEWED_ID: &str = "renewed_id";
pub(crate) const MARK: &str = "mark";
/// The version of the search index. It is empty while the index is being built.
pub(crate) const SEARCH: &str = "search";
const FORMAT: u8 = 1;

/// The first byte of a key. The page of this module describes the rows.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RowKind {
    Meta = 0,
    Partition = 1,
    RecentEntry = 2,
    SettledVector = 3,
    Frontier = 4,
    Replica = 5,
    Damage = 6,
}

impl RowKind {
    pub(crate) fn key(self, rest: &[u8]) -> Vec<u8> {
        [&[self as u8], rest].concat()
    }
}

/// The position of `data.redb` in the sequence of commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// The last commit whose rows the file holds; 0 before the first.
    pub(crate) number: u64,
    /// The chain of the write-ahead log after that commit.
    pub(crate) chain: u128,
    /// The high-water mark of the clock after that commit.
    pub(crate) clock: Timestamp,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredIdentity {
    pub(crate) store_id: [u8; 16],
    pub(crate) boots: u64,
}

#[derive(Serialize, Deserialize)]
struct StoredPartition {
    vector_hash: u128,
    frontier_hash: u128,
    digest: u128,
    unclaimed: u64,
    unclaimed_hash: u128,
    change_count: u64,
    garbage: u64,
    remembered: u64,
    remembered_bytes: u64,
    keys: KeyCounts,
    presence: Presence,
}

/// Rows of the state, in memory.
#[derive(Debug, Default)]
pub(crate) struct StateRows(pub(crate) BTreeMap<Vec<u8>, Vec<u8>>);

impl StateRows {
    /// Reads the rows whose keys begin with `prefix`.
    pub(crate) fn read(table: &impl CheckedTable, prefix: &[u8]) -> Result<Self, StorageError> {
        let mut rows = BTreeMap::new();
        let mut cursor = table.lower_bound(Bound::Included(prefix))?;
        table.check(cursor.peek_prev()?)?;
        while let Some(entry) = table.check(cursor.next()?)?
            && entry.key().starts_with(prefix)
        {
            rows.insert(entry.key().to_vec(), entry.value().to_vec());
        }
        Ok(Self(rows))
    }

    /// Decodes [`IDENTITY`], [`MARK`] or [`SEARCH`].
    pub(crate) fn meta<T: DeserializeOwned>(&self, name: &str) -> Result<T, StoreError> {
        decode(self.get(RowKind::Meta, name.as_bytes()).unwrap_or_default())
    }

    /// Decodes [`RENEWED_ID`], which most stores lack.
    pub(crate) fn renewed_id(&self) -> Result<Option<[u8; 16]>, StoreError> {
        self.get(RowKind::Meta, RENEWED_ID.as_bytes())
            .map(decode)
            .transpose()
    }

    /// Decodes the mark, and the state at the mark without the layout.
    pub(crate) fn decode(&self) -> Result<(Mark, State), StoreError> {
        let mark: Mark = self.meta(MARK)?;
        let replicas = self.replicas()?;
        let mut state = State::default();
        for id in PartitionId::all() {
            state.set(id, self.partition(id, &replicas)?);
        }
        state.observe(mark.clock);
        Ok((mark, state))
    }

    fn partition(
        &self,
        id: PartitionId,
        replicas: &Replicas,
    ) -> Result<PartitionState, StoreError> {
        let key = [id.get()];
        let mut state = PartitionState::default();
        if let Some(row) = self.get(RowKind::Partition, &key) {
            let stored: StoredPartition = decode(row)?;
            // The hashes are not computed again: that would make a start slower with every
            // incarnation. `verify` checks them.
            state.vector_hash = stored.vector_hash;
            state.frontier_hash = stored.frontier_hash;
            state.digest = stored.digest;
            state.unclaimed = stored.unclaimed;
            state.unclaimed_hash = stored.unclaimed_hash;
            state.change_count = stored.change_count;
            state.garbage = stored.garbage;
            state.remembered = stored.remembered;
            state.remembered_bytes = stored.remembered_bytes;
            state.keys = stored.keys;
            state.presence = stored.presence;
        }
        if let Some(row) = self.get(RowKind::Frontier, &key) {
            state.frontier = Arc::new(replicas.decode_frontier(NAME, row)?);
        }
        if let Some(row) = self.get(RowKind::SettledVector, &key) {
            state.vector = replicas.decode_vector(NAME, row)?;
        }
        for (replica, seq) in self.with_prefix(RowKind::RecentEntry.key(&key)) {
            let replica = replica.try_into().map_err(|_| StoreError::Key(NAME))?;
            state
                .vector
                .advance(ReplicaId::from_bytes(replica), Seq::new(decode(seq)?));
        }
        if let Some(row) = self.get(RowKind::Damage, &key) {
            state.damaged = Arc::new(decode(row)?);
        }
        Ok(state)
    }

    fn replicas(&self) -> Result<Replicas, StoreError> {
        Replicas::read(self.with_prefix(RowKind::Replica.key(&[])))
    }

    fn get(&self, kind: RowKind, key: &[u8]) -> Option<&[u8]> {
        self.0.get(&kind.key(key)).map(Vec::as_slice)
    }

    /// Returns the rows whose keys begin with `prefix`, without that prefix.
    fn with_prefix(&self, prefix: Vec<u8>) -> impl Iterator<Item = (&[u8], &[u8])> {
        let rows = self.0.range(prefix.clone()..);
        rows.map_while(move |(key, value)| Some((key.strip_prefix(&*prefix)?, value.as_slice())))
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, StoreError> {
    codec::decode_versioned(FORMAT, bytes).map_err(|source| StoreError::Row {
        table: NAME,
        source,
    })
}

/// Writes to both copies of the state.
pub(crate) struct StateWriter<'txn> {
    copies: [WritableTable<'txn>; 2],
    /// They are read on demand, because few flushes write a long vector.
    replicas: Option<Replicas>,
}

impl<'txn> StateWriter<'txn> {
    pub(crate) fn new(transaction: &'txn WriteTransaction) -> Result<Self, StoreError> {
        let [first, second] = STATE_TABLES.map(|table| transaction.open_table(table));
        Ok(Self {
            copies: [first?, second?],
            replicas: None,
        })
    }

    /// Writes [`IDENTITY`], [`MARK`] or [`SEARCH`].
    pub(crate) fn put_meta(
        &mut self,
        name: &str,
        value: &impl Serialize,
    ) -> Result<(), StoreError> {
        self.put_encoded(RowKind::Meta, name.as_bytes(), value)
    }

    /// Writes the mark, and the partitions that differ. Equal partitions share their memory, so a
    /// comparison of pointers finds them.
    pub(crate) fn put_state(
        mut self,
        before: &State,
        after: &State,
        mark: &Mark,
    ) -> Result<(), StoreError> {
        for (id, state) in after.partitions() {
            if !Arc::ptr_eq(before.partition(id), state) {
                self.put_partition(id, before.partition(id), state)?;
            }
        }
        if let Some(replicas) = self.replicas.take() {
            replicas.write(|key, value| self.put(RowKind::Replica, key, value))?;
        }
        self.put_meta(MARK, mark)
    }

    fn put_partition(
        &mut self,
        id: PartitionId,
        old: &PartitionState,
        state: &PartitionState,
    ) -> Result<(), StoreError> {
        let key = [id.get()];
        let stored = StoredPartition {
            vector_hash: state.vector_hash,
            frontier_hash: state.frontier_hash,
            digest: state.digest,
            unclaimed: state.unclaimed,
            unclaimed_hash: state.unclaimed_hash,
            change_count: state.change_count,
            garbage: state.garbage,
            remembered: state.remembered,
            remembered_bytes: state.remembered_bytes,
            keys: state.keys,
            presence: state.presence,
        };
        self.put_encoded(RowKind::Partition, &key, &stored)?;
        if old.frontier != state.frontier {
            let bytes = self.replicas()?.encode_frontier(&state.frontier)?;
            self.put(RowKind::Frontier, &key, &bytes)?;
        }
        if !state.vector.shares_settled(&old.vector) {
            let bytes = self.replicas()?.encode_vector(&state.vector.settled())?;
            self.put(RowKind::SettledVector, &key, &bytes)?;
        }
        if old.damaged != state.damaged {
            self.put_encoded(RowKind::Damage, &key, &*state.damaged)?;
        }
        self.put_recent(id, &old.vector, &state.vector)
    }

    /// Writes the recent part of a vector, one row for each replica. The rows are deleted when the
    /// entries move into the settled block, which is written whenever it changes. Block and rows
    /// together are the vector.
    fn put_recent(
        &mut self,
        id: PartitionId,
        before: &VersionVector,
        after: &VersionVector,
    ) -> Result<(), StoreError> {
        let key = |replica: &[u8; 16]| [&[id.get()][..], replica].concat();
        let block = after.settled();
        // A release lowers the vector.
        let is_new = !after.shares_settled(before) || !after.includes(before);
        if is_new {
            let first = RowKind::RecentEntry.key(&key(&[0; 16]));
            let last = RowKind::RecentEntry.key(&key(&[u8::MAX; 16]));
            for table in &mut self.copies {
                table.retain_in(first.as_slice()..=last.as_slice(), |_, _| false)?;
            }
        }
        for (replica, seq) in after.raised_above(if is_new { &block } else { before }) {
            self.put_encoded(RowKind::RecentEntry, &key(replica.as_bytes()), &seq.get())?;
        }
        Ok(())
    }

    fn replicas(&mut self) -> Result<&mut Replicas, StoreError> {
        if self.replicas.is_none() {
            let rows = StateRows::read(&self.copies[0], &RowKind::Replica.key(&[]))?;
            self.replicas = Some(rows.replicas()?);
        }
        Ok(self.replicas.get_or_insert_default())
    }

    fn put_encoded(
        &mut self,
        kind: RowKind,
        key: &[u8],
        value: &impl Serialize,
    ) -> Result<(), StoreError> {
        self.put(kind, key, &codec::encode_versioned(FORMAT, value)?)
    }

    fn put(&mut self, kind: RowKind, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        for table in &mut self.copies {
            checked_table::insert(table, &kind.key(key), value)?;
        }
        Ok(())
    }
}
