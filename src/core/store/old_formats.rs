//! Reads the cells that releases up to 0.8.0 have stored. They used the *plain encoding*: serde's,
//! in which each cell has its whole stamp.
//!
//! ```text
//! plain row:       1, hash, entity
//! compressed row:  2, hash, length of the entity (4 bytes), entity as one block of LZ4
//! log record:      number, clock, operations
//! ```
//!
//! Nothing is converted at a start. A row stays as it is until its entity changes, or `compact`
//! runs. The old pages of bundles and backups are a kind of section of their own.

use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_model::Op;
use grapevine_util::codec::{self, CodecError};
use lz4_flex::block;

use crate::{
    WalEntry,
    entity_row::{HASH_BYTES, HEADER_BYTES, decompress},
};

const PLAIN_FORMAT: u8 = 1;
const COMPRESSED_FORMAT: u8 = 2;

pub(crate) fn decode_entity(row: &[u8]) -> Result<Entity, CodecError> {
    match compressed_block(row) {
        Some(block) => codec::decode(&decompress(block)?),
        None => codec::decode_versioned(PLAIN_FORMAT, row)
            .map(|(_hash, entity): ([u8; HASH_BYTES], _)| entity),
    }
}

/// Returns the length that a row has without compression.
pub(crate) fn plain_length(row: &[u8]) -> usize {
    compressed_block(row)
        .and_then(|block| block::uncompressed_size(block).ok())
        .map_or(row.len(), |(length, _)| length.saturating_add(HEADER_BYTES))
}

pub(crate) fn decode_commit(record: &[u8]) -> Result<WalEntry, CodecError> {
    let (number, clock, ops): (u64, Timestamp, Vec<Op>) = codec::decode(record)?;
    Ok(WalEntry { number, clock, ops })
}

/// Returns all that follows the hash in a compressed row. `None` for other rows.
fn compressed_block(row: &[u8]) -> Option<&[u8]> {
    row.strip_prefix(&[COMPRESSED_FORMAT])?.get(HASH_BYTES..)
}
