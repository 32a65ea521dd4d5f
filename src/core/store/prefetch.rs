//! The old row of a write. The thread of its request reads it, so that the writer need not.
//!
//! A view of `data.redb` never changes. So the row is current as long as the store has the same
//! view, and no memtable has the key.

use std::{any::Any, sync::Weak};

use crate::StoredEntity;

/// A short row of `data.redb`, for [`BatchWriter::offer`](crate::BatchWriter::offer).
#[derive(Debug)]
pub struct PrefetchedEntity {
    /// Identifies the view by its address, and does not keep its pages in use.
    pub(crate) view: Weak<dyn Any + Send + Sync>,
    pub(crate) key: Vec<u8>,
    pub(crate) stored: StoredEntity,
}
