//! The store holds the data of a node. A crash loses no acknowledged write.
//!
//! The *kernel* (`kernel`, `row_format`, `reading`, `maintenance::check`,
//! `maintenance::clock_watch`) is pure. It computes what a write changes in rows, log, vectors and
//! digests, over anything that implements [`Rows`]. The shell around it stores the rows in redb
//! (`files`), commits batches of writes (`writing`) and publishes snapshots
//! (`writing::publication`, the only place that does). The simulation runs the same kernel over
//! rows in memory.
//!
//! Invariants: rows and version vector change together. The record of a commit in the write-ahead
//! log determines everything that the commit changes. The index `log` has a row for exactly the
//! dots that some stored cell carries.
//!
//! The store must not know peers, HTTP, or what the bytes in a cell mean. It names no collection:
//! the [`CollectionRules`](grapevine_model::CollectionRules) say what is special about one.

pub mod bundle;
pub mod integrity;

mod entity_row;
mod error;
mod field_index;
mod files;
mod handle;
mod kernel;
mod large_entity;
mod maintenance;
mod old_formats;
mod options;
mod prefetch;
mod reading;
mod replica_id;
mod row_format;
mod row_value;
mod rows;
mod runtime;
mod snapshot;
mod state;
mod stats;
mod table;
mod usage;
mod writing;

pub use entity_row::{StoredEntity, entity_hash};
pub use error::{StoreError, WriteError, is_no_space};
pub use field_index::catalog::IndexCatalog;
pub use field_index::reader::IndexReader;
pub use files::opener::STORE_FILES;
pub use files::small_file;
pub use grapevine_model::{Outcome, PartitionState, root_term, vector_term};
pub use handle::{Store, WriteMode};
pub(crate) use kernel::MAX_MERGED_BYTES;
pub use kernel::{
    Changes, Edit, GcStats, HistoryLimits, LocalWrite, WalEntry, WriteBatch, has_key,
};
pub use maintenance::check::Finding;
pub(crate) use maintenance::check::{check_partition, check_search};
pub use maintenance::clock_watch::{CLOCK_LEAP_MS, ClockWatch};
pub use maintenance::confirmed_clock::{
    ClockPeers, ConfirmedClock, EARLIEST_UNIX_MS, RequestClock,
};
pub use maintenance::confirmed_time::{ConfirmedTime, TimeUncertainty};
pub use maintenance::offline::{
    ClockRepair, CompactionStats, compact, repair_clock, salvage, verify,
};
pub use maintenance::reused_dots::ReusedDots;
pub use maintenance::scrub::{ScrubCursor, scrub};
pub use options::{Identity, StoreOptions};
pub use prefetch::PrefetchedEntity;
pub use reading::census::{CensusPage, EntityCounts, count_entities};
pub use reading::changes::{ChangesCursor, ChangesPage, PositionError, read_changes};
pub use reading::delta::{
    DeltaBudget, read_delta, read_delta_without, read_scoped_delta, visit_changed,
};
pub use reading::families::{
    EntityRow, Range, family_size, list_families, list_range, list_range_reversed,
};
pub use reading::history::read_history;
pub use reading::index::indexed;
pub use reading::listing::{Listed, Listing, list_entities};
pub use reading::partition_pages::{
    compare_listing, read_entities, read_listing, read_scoped_digest, read_state,
};
pub use reading::required_writes::{CompactWrites, RequiredWrites};
pub use reading::selection::Selection;
pub use replica_id::has_store_mark;
pub use row_value::RowValue;
pub use rows::{
    MemoryRows, RowChange, Rows, Visit, break_if, break_on_error, read_entity, require_intact,
    require_intact_range, require_intact_row,
};
pub use runtime::{Erased, blocking, run_blocking, runtime_builder};
pub use snapshot::Snapshot;
pub use state::State;
pub use stats::StoreStats;
pub use table::{RowRange, Table};
pub use usage::meters::UsageMeter;
pub use usage::scan::{scan_usage, visit_deletions, visit_usage};
pub use writing::batch::{BatchWriter, catch_panic};
pub use writing::handover::{StoreFingerprint, SuspendedIncarnation};
pub use writing::publication::Commit;

#[cfg(test)]
mod tests;
