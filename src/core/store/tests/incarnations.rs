//! Past incarnations: a partition keeps each of them once, and a logged operation names only new
//! ones.

use std::{collections::BTreeMap, path::Path};

use grapevine_crdt::raw::{Rank, ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{Claim, Frontier, Op, PartitionId};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use tempfile::tempdir;

use super::{
    fixture::{TestResult, encoded, kv, open, options, register, until},
    hooks::STORE_HOOKS,
};
use crate::{
    MemoryRows, Outcome, State, Store, StoreOptions, WriteBatch, WriteMode,
    files::data::state_table::RowKind,
};

/// More incarnations than a vector keeps as recent entries.
const INCARNATIONS: u32 = 200;

fn incarnation(number: u32) -> ReplicaId {
    // The ids are not in order, like those that several nodes create.
    let mut bytes = [0; 16];
    bytes[..4].copy_from_slice(&number.wrapping_mul(0x9E37_79B9).to_be_bytes());
    bytes[4..8].copy_from_slice(&number.to_be_bytes());
    ReplicaId::from_bytes(bytes)
}

fn incarnations(count: u32) -> VersionVector {
    (0..count)
        .map(|number| (incarnation(number), Seq::new(1 + u64::from(number % 300))))
        .collect()
}

fn absorb(partition: PartitionId, vector: VersionVector, frontier: VersionVector) -> Op {
    Op {
        partition,
        entities: Vec::new(),
        claim: Claim::Absorb {
            vector,
            frontier: Frontier {
                vector: frontier,
                rank: Rank::default(),
            },
        },
    }
}

async fn take(store: &Store, op: Op) -> TestResult {
    let receiver = store.enqueue(op, Timestamp::ZERO).await?;
    assert_eq!(receiver.await??, Outcome::Applied);
    Ok(())
}

/// Counts the rows of a table in the closed `data.redb`, for each partition.
fn rows_of(directory: &Path, kind: u8) -> Result<BTreeMap<u8, u32>, Box<dyn std::error::Error>> {
    let database = Database::open(directory.join("data.redb"))?;
    let definition: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("state_v1");
    let table = database.begin_read()?.open_table(definition)?;
    let mut rows = BTreeMap::new();
    for row in table.iter()? {
        let (key, _) = row?;
        if let Some([partition, ..]) = key.value().strip_prefix(&[kind]) {
            *rows.entry(*partition).or_default() += 1;
        }
    }
    Ok(rows)
}

#[tokio::test]
async fn old_incarnations_of_a_partition_share_one_row() -> TestResult {
    let directory = tempdir()?;
    let few = PartitionId::new(0);
    let many = kv("k").partition();
    let mut before: Option<State> = None;
    for round in 1..=8 {
        let store = open(options(directory.path()))?;
        if let Some(before) = before {
            assert_eq!(*store.snapshot().state(), before, "after {round} starts");
        }
        take(
            &store,
            absorb(few, incarnations(round), VersionVector::default()),
        )
        .await?;
        // Some rounds write a new settled block, and others add only recent entries.
        let known = INCARNATIONS + round * round * 3;
        take(
            &store,
            absorb(many, incarnations(known), VersionVector::default()),
        )
        .await?;
        store
            .write(WriteMode::Queued, kv("k"), |edit| {
                Ok::<_, String>((register(&edit, b"v"), ()))
            })
            .await?;
        before = Some(store.snapshot().state().clone());
        store.close().await;
        let recent = rows_of(directory.path(), RowKind::RecentEntry as u8)?;
        assert_eq!(recent.get(&few.get()), Some(&round));
        assert!(recent.get(&many.get()).is_none_or(|rows| *rows <= 64));
        let settled = rows_of(directory.path(), RowKind::SettledVector as u8)?;
        assert_eq!(settled.get(&many.get()), Some(&1));
    }
    Ok(())
}

/// The write-ahead log keeps a commit until `data.redb` has it. So a commit without row changes
/// must be written there too.
#[tokio::test]
async fn a_commit_without_row_changes_is_written_to_data_redb() -> TestResult {
    let directory = tempdir()?;
    let store = open(StoreOptions {
        idle_apply_after_ms: 1,
        ..options(directory.path())
    })?;
    let partition = PartitionId::new(9);
    take(
        &store,
        absorb(partition, incarnations(3), VersionVector::default()),
    )
    .await?;
    until(|| store.stats().applied_batches > 0).await;
    store.close().await;
    assert_eq!(
        rows_of(directory.path(), RowKind::RecentEntry as u8)?,
        BTreeMap::from([(9, 3)])
    );
    Ok(())
}

#[test]
fn a_logged_operation_names_only_new_incarnations() -> TestResult {
    let rows = MemoryRows::default();
    let partition = PartitionId::new(9);
    let begin = |state: &State| WriteBatch::new(&rows, state.clone(), STORE_HOOKS);
    let mut write_batch = begin(&State::default());
    let all = incarnations(INCARNATIONS);
    write_batch.apply(
        absorb(partition, all.clone(), incarnations(100)),
        Timestamp::ZERO,
    )?;
    let state = write_batch.finish(1).1.state;

    let mut more = all.clone();
    more.advance(incarnation(INCARNATIONS), Seq::new(7));
    let mut collected = incarnations(100);
    collected.advance(incarnation(150), Seq::new(2));
    let mut write_batch = begin(&state);
    write_batch.apply(
        absorb(partition, more.clone(), collected.clone()),
        Timestamp::ZERO,
    )?;
    let (commit, changes) = write_batch.finish(2);
    let stored = changes.state.partition(partition);
    assert_eq!(stored.vector, more);
    assert_eq!(stored.frontier.vector, collected);

    let bytes = encoded(&commit).len();
    assert!(bytes < 100, "{bytes} bytes are in the write-ahead log");
    let mut write_batch = begin(&state);
    write_batch.replay(commit)?;
    assert_eq!(write_batch.finish(2).1.state, changes.state);
    Ok(())
}
