//! The input and the output of a commit.

use grapevine_crdt::raw::{Dot, Entity, Timestamp, VersionVector};
use grapevine_model::{
    Collection, Frontier, Op,
    cell_codec::{Decoder, Encoder},
};
use grapevine_util::codec::CodecError;

use crate::{RowChange, Rows, State, Table, old_formats, row_format};

/// The first byte of an encoded commit. An old one began with a number, which never has this byte.
const COMMIT_FORMAT: u8 = 0xFF;

/// The content of one record in the write-ahead log: everything that a commit applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalEntry {
    /// The commit number. Numbers are contiguous in the write-ahead log.
    pub number: u64,
    /// The high-water mark of the clock after the commit.
    pub clock: Timestamp,
    /// The operations, in order.
    pub ops: Vec<Op>,
}

impl WalEntry {
    /// Appends the format byte, the number, the clock, and the partition, the entities and the
    /// claim of each operation.
    pub fn encode_into(&self, record: &mut Vec<u8>) -> Result<(), CodecError> {
        record.push(COMMIT_FORMAT);
        let mut encoder = Encoder::new(record);
        encoder.plain(&(self.number, self.clock))?;
        encoder.length(self.ops.len());
        self.ops.iter().try_for_each(|op| {
            encoder.plain(&op.partition)?;
            encoder.entities(&op.entities)?;
            encoder.plain(&op.claim)
        })
    }

    /// Decodes a commit of this release or of an earlier one.
    pub fn decode(record: &[u8]) -> Result<Self, CodecError> {
        let Some(record) = record.strip_prefix(&[COMMIT_FORMAT]) else {
            return old_formats::decode_commit(record);
        };
        let mut decoder = Decoder::new(record);
        let (number, clock) = decoder.plain()?;
        let ops = decoder.list(|decoder| {
            Ok(Op {
                partition: decoder.plain()?,
                entities: decoder.entities()?,
                claim: decoder.plain()?,
            })
        })?;
        decoder.finish()?;
        Ok(Self { number, clock, ops })
    }
}

/// The changes of a commit.
#[derive(Debug)]
pub struct Changes {
    /// The changed rows, each key once, in the order of the keys.
    pub rows: Vec<RowChange>,
    /// The state after the commit.
    pub state: State,
}

impl Changes {
    /// Returns true if the commit changes an entity of a collection that users write.
    #[must_use]
    pub(crate) fn is_of_users(&self) -> bool {
        let mut rows = self.rows.iter();
        rows.any(|((table, key), _)| {
            *table == Table::Entities
                && row_format::collection_of(key).is_some_and(Collection::is_of_users)
        })
    }
}

/// The facts that a local write gets to decide what to write.
#[derive(Debug)]
pub struct Edit<'a> {
    /// The current entity; empty if the store has no cells of it.
    pub entity: &'a Entity,
    /// The dot of the write.
    pub dot: Dot,
    /// The time of the write. It is greater than every time that this node has issued or received.
    pub time: Timestamp,
    /// The GC frontier of the partition.
    pub frontier: &'a Frontier,
    /// The version vector of the partition before the write.
    pub vector: &'a VersionVector,
    /// All rows before the write.
    pub rows: &'a dyn Rows,
}

impl core::fmt::Debug for dyn Rows + '_ {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Rows")
    }
}
