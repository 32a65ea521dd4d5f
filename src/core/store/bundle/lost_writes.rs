//! Saves the records that only a leaf with a scope still has, before a reset drops them.
//!
//! For example, the hubs were restored from a backup, and a shop has newer prices. It may not write
//! prices, so no hub takes them from it. It saves them in the directory [`LOST_WRITES`], which an
//! admin can give to `grapevine recover`. The directory has one bundle for each partition.
//!
//! Invariant: a record is durable there before the operation that drops it is queued.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufReader, BufWriter, Write},
    path::{Path, PathBuf},
};

use grapevine_crdt::raw::{FieldCell, Timestamp, VersionVector};
use grapevine_model::{
    Claim, EntityCells, LeafId, LeafScope, Op, PartitionId, PartitionSet, RejoinKind,
};
use grapevine_platform::sync_directory;
use grapevine_secret::write_private;
use grapevine_util::{clock::WallClock as _, codec};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    format::{BundleError, BundleHeader},
    import::walk_backup,
    selection::RecoveryWriter,
};
use crate::{DeltaBudget, Store};

/// The name of the directory, in the data directory.
pub const LOST_WRITES: &str = "lost-writes";

const SUMMARY_FILE: &str = "summary";
const SUMMARY_FORMAT: u8 = 1;

/// Saved records are *recent* for 30 days. For so long, the status names them, and further ones
/// are added to them.
const RECENT_FOR_MS: u64 = 30 * 86_400_000;

const PAGE: DeltaBudget = DeltaBudget {
    entities: 1_000,
    bytes: 1024 * 1024,
};

/// The summary of the saved records. Both times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostWrites {
    /// The time of the newest lost write.
    pub newest_ms: u64,
    /// The time at which the last record was saved.
    pub saved_ms: u64,
}

impl LostWrites {
    /// Returns the summary if the data directory has saved records. Blocks.
    #[must_use]
    pub fn read(data: &Path) -> Option<Self> {
        let bytes = fs::read(data.join(LOST_WRITES).join(SUMMARY_FILE)).ok()?;
        codec::decode_versioned(SUMMARY_FORMAT, &bytes).ok()
    }

    /// Returns true if the last record was saved in the 30 days before `now_ms`.
    #[must_use]
    pub const fn is_recent(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.saved_ms) < RECENT_FOR_MS
    }

    /// Writes all records of a copy of [`LOST_WRITES`] as one bundle for a recovery. Blocks.
    pub fn pack(directory: &Path, out: impl Write) -> Result<(), BundleError> {
        if !directory.join(SUMMARY_FILE).try_exists()? {
            return Err(BundleError::NotABundle);
        }
        let mut writer = RecoveryWriter::begin(out, &header())?;
        for partition in PartitionId::user_partitions() {
            read_file(&file_of(directory, partition), &mut |page| {
                writer.page(page)
            })?;
        }
        writer.finish()
    }
}

/// The reset of one partition, in which the writes that the hub lacks are lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LossyReset {
    partition: PartitionId,
    /// The vector of the hub.
    hub: VersionVector,
    /// The entries of hubs in which the leaf is ahead. They tell two restores of one backup apart.
    ahead: VersionVector,
}

impl LossyReset {
    /// Returns `None` unless `op` is a page of such a reset.
    pub(crate) fn new(store: &Store, op: &Op) -> Option<Self> {
        let Claim::Rejoin(rejoin) = &op.claim else {
            return None;
        };
        if !matches!(rejoin.kind, RejoinKind::ResetPage(..)) || !rejoin.rewrites_others {
            return None;
        }
        let snapshot = store.snapshot();
        let ours = &snapshot.state().partition(op.partition).vector;
        let ahead = ours.raised_above(&rejoin.vector);
        Some(Self {
            partition: op.partition,
            hub: rejoin.vector.clone(),
            ahead: ahead
                .filter(|(writer, _)| !LeafId::is_leaf(*writer) && *writer != LeafScope::MARK)
                .collect(),
        })
    }

    /// Adds the records that the reset will drop to the file of the partition. Blocks.
    pub(crate) fn save(&self, store: &Store) -> Result<(), BundleError> {
        let directory = store.directory().join(LOST_WRITES);
        let path = file_of(&directory, self.partition);
        let temporary = path.with_extension("new");
        let mut writer = None;
        let mut saved = BTreeSet::new();
        let mut newest = Timestamp::ZERO;
        let now_ms = store.confirmed_clock().unix_ms();
        let snapshot = store.snapshot();
        let scope = store.own_scope();
        let mut cursor = None;
        loop {
            let delta = snapshot.delta(self.partition, &self.hub, cursor, PAGE)?;
            for EntityCells { id, cells, .. } in delta.entities {
                // Another leaf sends its writes again by itself, as this one does with all writes
                // in its write prefixes.
                let lost = cells
                    .iter()
                    .filter(|change| !LeafId::is_leaf(change.cell.dot.replica));
                let Some(time) = lost.map(time_of).max() else {
                    continue;
                };
                let is_writable = scope.as_ref().is_some_and(|scope| scope.may_write(&id));
                if is_writable || !id.collection().is_of_users() || saved.contains(&id) {
                    continue;
                }
                let entity = snapshot.entity(&id)?.unwrap_or_default();
                if !entity.is_visible() {
                    continue;
                }
                let writer = if let Some(writer) = &mut writer {
                    writer
                } else {
                    prepare_directory(store.directory(), now_ms)?;
                    let file = BufWriter::new(File::create(&temporary)?);
                    writer.insert(RecoveryWriter::begin(file, &header())?)
                };
                newest = newest.max(time);
                saved.insert(id.clone());
                writer.page(vec![EntityCells::delta(
                    id,
                    &entity,
                    &VersionVector::default(),
                )])?;
            }
            cursor = delta.next;
            if cursor.is_none() {
                break;
            }
        }
        let Some(mut writer) = writer else {
            return Ok(());
        };
        // An interrupted reset has already dropped some of the records that it had saved.
        read_file(&path, &mut |mut page| {
            page.retain(|entity| !saved.contains(&entity.id));
            writer.page(page)
        })?;
        writer.finish()?;
        File::options().write(true).open(&temporary)?.sync_all()?;
        fs::rename(temporary, path)?;
        let earlier = LostWrites::read(store.directory()).unwrap_or_default();
        let summary = LostWrites {
            newest_ms: earlier.newest_ms.max(newest.unix_ms()),
            saved_ms: now_ms,
        };
        // This also syncs the directory.
        let bytes = codec::encode_versioned(SUMMARY_FORMAT, &summary)?;
        Ok(write_private(&directory.join(SUMMARY_FILE), &bytes)?)
    }
}

fn time_of(change: &FieldCell) -> Timestamp {
    if change.field.is_timed() {
        change.cell.rank.time()
    } else {
        Timestamp::ZERO
    }
}

/// Creates the directory. Records of an earlier loss move aside, or a recovery of this loss would
/// bring their old values back too.
fn prepare_directory(data: &Path, now_ms: u64) -> io::Result<()> {
    let directory = data.join(LOST_WRITES);
    if let Some(old) = LostWrites::read(data).filter(|saved| !saved.is_recent(now_ms)) {
        let aside = data.join(format!("{LOST_WRITES}-{}", old.saved_ms));
        fs::rename(&directory, aside)?;
    }
    fs::create_dir_all(directory)?;
    sync_directory(data)
}

fn file_of(directory: &Path, partition: PartitionId) -> PathBuf {
    directory.join(format!("{:03}.bundle", partition.get()))
}

/// Calls `visit` for each page of a file, if it exists.
fn read_file(
    path: &Path,
    visit: &mut dyn FnMut(Vec<EntityCells>) -> Result<(), BundleError>,
) -> Result<(), BundleError> {
    if path.try_exists()? {
        walk_backup(BufReader::new(File::open(path)?), visit)?;
    }
    Ok(())
}

/// A recovery does not ask where a file comes from.
fn header() -> BundleHeader {
    BundleHeader {
        cluster: String::new(),
        node: String::new(),
        store: Uuid::nil(),
        unix_ms: 0,
        is_full: false,
        partitions: PartitionSet::USER,
        membership: Vec::new(),
    }
}
