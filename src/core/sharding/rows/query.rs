//! The request and the response of the call `Rows`.

use std::fmt::Debug;

use bytes::Bytes;
use grapevine_model::{Collection, PartitionId, PartitionSet};
use grapevine_store::{Listed, RequiredWrites, Table};
use serde::{Deserialize, Serialize};

/// A key and its value.
pub(super) type Row = (Bytes, Bytes);

/// Rows in the order of their keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum RowSource {
    /// The rows of a table.
    Table(Table),
    /// The rows of a table from the first key to the second, exclusive, in descending order. Their
    /// keys are inverted.
    Reversed(Table, Bytes, Bytes),
    /// The encoded entities of all partitions, by their own keys.
    Entities {
        collection: Collection,
        prefix: String,
        listed: Listed,
    },
    /// The names of the families of all partitions, each with its separator. The value is the
    /// number of the partition.
    Families {
        collection: Collection,
        prefix: String,
    },
}

/// The rows that a request lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum RowQuery {
    /// One row of a table whose keys begin with their partition.
    Get(Table, Bytes),
    /// At most `limit` rows with `from <= key < to`. An empty `to` means no upper bound.
    Scan {
        source: RowSource,
        from: Bytes,
        to: Bytes,
        limit: usize,
    },
}

impl RowQuery {
    /// Returns the partitions that have its rows.
    pub(super) fn partitions(&self) -> PartitionSet {
        let key = match self {
            Self::Get(_, key) => key,
            Self::Scan { source, from, .. } => match source {
                RowSource::Table(Table::Search)
                | RowSource::Entities { .. }
                | RowSource::Families { .. } => {
                    return PartitionSet::USER;
                }
                RowSource::Table(_) => from,
                RowSource::Reversed(_, from, _) => from,
            },
        };
        PartitionId::new(key.first().copied().unwrap_or_default()).into()
    }
}

/// The rows that one replica has for a query.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct RowPage {
    pub(super) rows: Vec<Row>,
    /// The first key that was not read; `None` if the page has all rows of the query.
    pub(super) stopped_at: Option<Bytes>,
}

/// Asks for the rows that some partitions have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RowsCall {
    pub(super) partitions: PartitionSet,
    pub(super) needs: RequiredWrites,
    /// True if the replica leaves its damaged entities out, instead of failing.
    pub(super) skips_damaged: bool,
    pub(super) queries: Vec<RowQuery>,
}

/// The pages for the first queries of a call: for at least one, and for all unless they are large.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RowPages(pub(super) Vec<RowPage>);

/// Returns a key that sorts in the opposite order. That holds for keys without a zero byte after
/// their first two.
pub(super) fn inverted(key: &[u8]) -> Vec<u8> {
    key.iter().map(|byte| !byte).chain([u8::MAX]).collect()
}

/// Undoes [`inverted`]; `None` for an empty key.
pub(super) fn restored(key: &[u8]) -> Option<Vec<u8>> {
    let (_, bytes) = key.split_last()?;
    Some(bytes.iter().map(|byte| !byte).collect())
}
