//! Operations on closed stores: the check, compaction, and the repair of a wrong clock.

use std::path::Path;

use grapevine_crdt::raw::{Seq, Timestamp, VersionVector};
use grapevine_model::{Claim, EntityCells, Frontier, Op, PartitionId};
use redb::{Database, TableDefinition};
use tempfile::tempdir;

use super::{
    fixture::{
        SetClock, TestResult, change_rows, check_state, get, kv, open, options, put, visible_value,
    },
    hooks::STORE_HOOKS,
};
use crate::{
    DeltaBudget, Outcome, Store, StoreError, Table, WriteError, WriteMode, compact, indexed,
    read_delta, repair_clock, verify,
};

pub(super) fn findings(directory: &Path) -> Result<Vec<String>, StoreError> {
    let mut found = Vec::new();
    verify(
        directory,
        &mut |finding| found.push(finding.what),
        &mut |_| (),
        STORE_HOOKS,
    )?;
    Ok(found)
}

type Change = fn(&[u8]) -> Option<Vec<u8>>;

/// Changes the first row of a table in `data.redb`, or deletes it if `change` returns `None`. A row
/// about vectors is always deleted.
fn tamper(
    directory: &Path,
    table: &str,
    change: impl FnOnce(&[u8]) -> Option<Vec<u8>>,
) -> TestResult {
    if let Some(table) = Table::ALL.into_iter().find(|known| known.name() == table) {
        return change_rows(directory, table, |rows| {
            let (key, value) = rows.pop_first().expect("the table has a row");
            rows.extend(change(&value).map(|value| (key, value)));
        });
    }
    let database = Database::open(directory.join("data.redb"))?;
    let transaction = database.begin_write()?;
    {
        let definition: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new(table);
        transaction.open_table(definition)?.pop_last()?;
    }
    transaction.commit()?;
    Ok(())
}

fn flip(row: &[u8], offset: usize) -> Vec<u8> {
    let mut row = row.to_vec();
    row[offset] ^= 1;
    row
}

async fn filled(directory: &Path) -> Result<Store, Box<dyn std::error::Error>> {
    let store = open(options(directory))?;
    put(&store, "k", b"v").await?;
    for number in 0..20 {
        put(&store, &format!("k{number}"), b"v").await?;
    }
    delete(&store, "k7").await?;
    Ok(store)
}

async fn delete(store: &Store, key: &str) -> Result<(), WriteError<String>> {
    let deletion = |edit: crate::Edit<'_>| {
        let mut cells = super::fixture::register(&edit, b"");
        for cell in &mut cells {
            cell.cell.value = grapevine_crdt::raw::Value::Tombstone;
        }
        Ok((cells, ()))
    };
    store.write(WriteMode::Queued, kv(key), deletion).await
}

#[tokio::test]
async fn damage_of_a_closed_store_is_reported() -> TestResult {
    let directory = tempdir()?;
    filled(directory.path()).await?.close().await;
    assert_eq!(findings(directory.path())?, [""; 0]);
    let cases: [(&str, Change, &str); 7] = [
        // A row ends with the value of its last cell.
        (
            "entities_v1",
            |row| Some(flip(row, row.len() - 1)),
            "do not match its hash",
        ),
        (
            "entities_v1",
            |row| Some(flip(row, crate::entity_row::HEADER_BYTES)),
            "do not match its length",
        ),
        ("entities_v1", |_| Some(vec![1]), "cannot be read"),
        ("entities_v1", |_| None, "belong to no stored data"),
        ("log_v1", |_| None, "the log lacks write"),
        (
            "remembered_v1",
            |_| None,
            "is not in the index remembered_v1",
        ),
        ("state_v1", |_| None, "are not covered by the vector"),
    ];
    for (table, change, expected) in cases {
        let copy = tempdir()?;
        super::fixture::copy_files(directory.path(), copy.path())?;
        tamper(copy.path(), table, change)?;
        let found = findings(copy.path())?;
        let reported = found.iter().any(|what| what.contains(expected));
        assert!(reported, "{table}: {found:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_check_refuses_a_store_in_use_and_creates_no_files() -> TestResult {
    let directory = tempdir()?;
    let missing = findings(directory.path());
    assert!(matches!(missing, Err(StoreError::Directory { .. })));
    assert!(!directory.path().join("data.redb").exists());
    let store = filled(directory.path()).await?;
    assert!(matches!(
        findings(directory.path()),
        Err(StoreError::InUse { .. })
    ));
    store.close().await;
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn garbage_collection_and_compaction_keep_the_file_small() -> TestResult {
    const KEYS: usize = 300;
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    let mut sizes = Vec::new();
    for round in 0..6 {
        for key in 0..KEYS {
            put(&store, &format!("{round} {key}"), &[7; 2_000]).await?;
        }
        for key in 0..KEYS {
            delete(&store, &format!("{round} {key}")).await?;
        }
        for partition in PartitionId::all() {
            let snapshot = store.snapshot();
            let stored = snapshot.state().partition(partition);
            let op = Op {
                partition,
                entities: Vec::new(),
                claim: Claim::Collect {
                    stable: stored.vector.clone(),
                    ids: indexed(&*snapshot, Table::Remembered, partition, None, 1_000)?,
                },
            };
            let outcome = store.enqueue(op, Timestamp::ZERO).await?;
            let _either = outcome.await??;
        }
        let garbage: u64 = {
            let snapshot = store.snapshot();
            let partitions = snapshot.state().partitions();
            partitions.map(|(_, partition)| partition.remembered).sum()
        };
        assert_eq!(garbage, 0);
        let collected = store.stats().collected;
        let tombstones = (KEYS as u64) * (round + 1);
        assert_eq!(
            (collected.tombstones, collected.removals),
            (tombstones, 0),
            "{collected:?}"
        );
        super::fixture::until(|| store.stats().applied_batches > round).await;
        sizes.push(std::fs::metadata(directory.path().join("data.redb"))?.len());
    }
    store.close().await;
    assert_eq!(findings(directory.path())?, [""; 0]);
    let raw = (KEYS * 2_000 * 6) as u64;
    let compacted = compact(directory.path(), STORE_HOOKS)?;
    assert!(compacted.after < raw / 2, "{compacted:?}, {sizes:?}");
    assert!(compacted.after <= compacted.before);
    assert_eq!(findings(directory.path())?, [""; 0]);
    let store = open(options(directory.path()))?;
    put(&store, "k", b"v").await?;
    assert_eq!(get(&store.snapshot(), "k"), Some(b"v".to_vec()));
    store.close().await;
    Ok(())
}

#[tokio::test]
async fn writes_from_a_clock_in_the_year_2100_can_be_repaired() -> TestResult {
    const NOW: u64 = 1_790_000_000_000;
    const YEAR_2100: u64 = 4_102_444_800_000;
    let time = Timestamp::from_unix_ms;
    let directory = tempdir()?;
    let sane = Store::open(options(directory.path()), SetClock::at(NOW - 1_000))?;
    put(&sane, "sane", b"1").await?;
    sane.close().await;
    let wrong = Store::open(options(directory.path()), SetClock::at(YEAR_2100))?;
    put(&wrong, "k", b"first").await?;
    put(&wrong, "k", b"second").await?;
    put(&wrong, "gone", b"v").await?;
    delete(&wrong, "gone").await?;
    wrong.close().await;
    let earliest = time(NOW - 1_000_000);
    let latest = time(NOW + 1_000_000);
    let repaired = repair_clock(directory.path(), earliest, latest, NOW, STORE_HOOKS)?;
    assert_eq!(repaired.entities, 2);
    assert!(repaired.clock_before >= time(YEAR_2100));
    assert!(repaired.clock_after < latest, "{repaired:?}");
    assert_eq!(findings(directory.path())?, [""; 0]);
    let again = repair_clock(directory.path(), earliest, latest, NOW, STORE_HOOKS)?;
    assert_eq!(
        (again.entities, again.clock_after),
        (0, repaired.clock_after)
    );

    let repaired = Store::open(options(directory.path()), SetClock::at(NOW + 2_000))?;
    assert!(repaired.snapshot().state().clock() < latest);
    let other_directory = tempdir()?;
    let other = Store::open(options(other_directory.path()), SetClock::at(NOW + 1_000))?;
    put(&other, "k", b"theirs").await?;
    let snapshot = repaired.snapshot();
    check_state(&*snapshot, snapshot.state());
    for partition in PartitionId::all() {
        let page = read_delta(
            &*snapshot,
            partition,
            snapshot.state().partition(partition),
            &VersionVector::default(),
            None,
            DeltaBudget {
                entities: 100,
                bytes: 1 << 20,
            },
        )?;
        let announced = snapshot.state().clock();
        for entity in &page.entities {
            entity.check(partition, announced)?;
            entity.check(partition, latest)?;
        }
        let op = Op {
            partition,
            entities: page.entities,
            claim: Claim::Absorb {
                vector: page.vector,
                frontier: Frontier::default(),
            },
        };
        let outcome = other.enqueue(op, announced).await?;
        let _either = outcome.await??;
    }
    let stored = other.snapshot();
    assert_eq!(get(&stored, "sane"), Some(b"1".to_vec()));
    assert_eq!(get(&stored, "gone"), None);
    // A later write with a right clock wins over the write from 2100.
    assert_eq!(get(&stored, "k"), Some(b"theirs".to_vec()));
    put(&repaired, "k", b"third").await?;
    assert_eq!(get(&repaired.snapshot(), "k"), Some(b"third".to_vec()));
    drop(snapshot);
    repaired.close().await;
    other.close().await;
    Ok(())
}

#[tokio::test]
async fn a_write_cannot_belong_to_two_entities() -> TestResult {
    let directory = tempdir()?;
    let store = filled(directory.path()).await?;
    let replica = grapevine_crdt::raw::ReplicaId::from_bytes([9; 16]);
    let partition = kv("k").partition();
    let twin = (0..100_000)
        .map(|number: u32| kv(&format!("twin {number}")))
        .find(|id| id.partition() == partition)
        .ok_or("another key of the partition")?;
    let cell = |value: u8| grapevine_crdt::raw::FieldCell {
        field: grapevine_crdt::raw::FieldKey::Register("value".into()),
        cell: grapevine_crdt::raw::Cell {
            rank: grapevine_crdt::raw::Rank::new(u64::MAX),
            dot: grapevine_crdt::raw::Dot::new(replica, Seq::new(1)),
            seen: grapevine_crdt::raw::CausalContext::default(),
            value: grapevine_crdt::raw::Value::Bytes(vec![value]),
        },
    };
    let op = |id, value| Op {
        partition,
        entities: vec![EntityCells {
            id,
            fence: None,
            cells: vec![cell(value)],
        }],
        claim: Claim::Nothing,
    };
    let refuses = async |op| {
        let outcome = store.enqueue(op, Timestamp::MAX).await.ok()?.await.ok()?;
        Some(matches!(outcome, Err(StoreError::TwoEntities { .. })))
    };
    let mut both = op(kv("k"), 1);
    both.entities.extend(op(twin.clone(), 1).entities);
    assert_eq!(refuses(both).await, Some(true), "in one operation");
    let outcome = store.enqueue(op(kv("k"), 1), Timestamp::MAX).await?;
    assert_eq!(outcome.await??, Outcome::Applied);
    assert_eq!(
        refuses(op(twin.clone(), 1)).await,
        Some(true),
        "in two operations"
    );
    assert_eq!(store.reused_dots().entities(), [kv("k"), twin].into());
    let clashes = store.stats().clashes;
    // The same dot with another value: the greater cell wins in any order, and the clash is
    // counted.
    for (value, stays) in [(3, 3), (2, 3)] {
        let outcome = store.enqueue(op(kv("k"), value), Timestamp::MAX).await?;
        let _either = outcome.await??;
        let entity = store
            .snapshot()
            .entity(&kv("k"))?
            .ok_or("the entity is stored")?;
        assert_eq!(visible_value(&entity), Some(vec![stays]));
    }
    assert_eq!(store.stats().clashes, clashes + 2);
    store.close().await;
    Ok(())
}
