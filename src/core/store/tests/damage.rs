//! Changed bytes in the files: they are never read as data, and all other data stays.

use std::{collections::BTreeSet, error::Error, fs, path::Path};

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, Rank, ReplicaId, Seq, Timestamp, Value,
    VersionVector,
};
use grapevine_model::{Claim, Collection, EntityCells, EntityId, Op, PartitionId};
use grapevine_platform::FileExt as _;
use tempfile::{TempDir, tempdir};

use super::{
    fixture::{
        TestResult, check_state, copy_files, get, open, options, put, register, rows, until,
    },
    hooks::STORE_HOOKS,
};
use crate::{
    DeltaBudget, Listing, MemoryRows, ScrubCursor, State, Store, StoreError, StoreOptions,
    WriteBatch, list_entities, read_entities, read_entity, read_state, row_format, salvage, scrub,
    verify,
};

const PARTITION: PartitionId = PartitionId::new(3);
const US: ReplicaId = ReplicaId::from_bytes([7; 16]);
const ALL: DeltaBudget = DeltaBudget {
    entities: 1_000,
    bytes: usize::MAX,
};

fn ids(count: usize) -> Vec<EntityId> {
    let mut ids: Vec<EntityId> = (0..)
        .map(|number: u32| EntityId::new(Collection::Kv, format!("k{number}")))
        .map(|id| id.expect("a valid key"))
        .filter(|id| id.partition() == PARTITION)
        .take(count)
        .collect();
    ids.sort();
    ids
}

fn op(claim: Claim, entities: Vec<EntityCells>) -> Op {
    Op {
        partition: PARTITION,
        entities,
        claim,
    }
}

fn value_of(id: &EntityId) -> Vec<u8> {
    format!("value of {id};").into_bytes()
}

/// Returns an open store without a cache, whose entities are all in one pack of `data.redb`.
async fn filled() -> Result<(TempDir, Store, Vec<EntityId>), Box<dyn Error>> {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    let ids = ids(5);
    for id in &ids {
        put(&store, id.key(), &value_of(id)).await?;
    }
    store.close().await;
    let store = open(StoreOptions {
        cache_bytes: 0,
        ..options(directory.path())
    })?;
    Ok((directory, store, ids))
}

/// Flips a bit in the last byte of each occurrence of `pattern`.
fn flip(directory: &Path, name: &str, pattern: &[u8]) -> TestResult {
    let path = directory.join(name);
    let bytes = fs::read(&path)?;
    let file = fs::OpenOptions::new().write(true).open(path)?;
    let ends = (0..bytes.len()).filter(|end| bytes[..=*end].ends_with(pattern));
    let ends: Vec<usize> = ends.collect();
    assert!(!ends.is_empty(), "{name} does not have the pattern");
    for end in ends {
        file.write_all_at(&[bytes[end] ^ 0x40], end as u64)?;
    }
    Ok(())
}

/// Runs the scrub over the whole file, and waits for the rebuild that it causes.
async fn scrub_and_rebuild(store: &Store) {
    let snapshot = store.snapshot();
    let scrubbed = (0..256).try_fold(ScrubCursor::new(0), |cursor, _| scrub(&snapshot, cursor));
    assert!(
        matches!(scrubbed, Err(StoreError::Corrupted(_))),
        "{scrubbed:?}"
    );
    until(|| store.stats().reopens > 0).await;
}

fn losses(directory: &Path) -> Result<Vec<String>, StoreError> {
    let mut losses = Vec::new();
    salvage(directory, &mut |loss| losses.push(loss.what), STORE_HOOKS)?;
    verify(
        directory,
        &mut |error| panic!("{error}"),
        &mut |_| (),
        STORE_HOOKS,
    )?;
    Ok(losses)
}

#[tokio::test]
async fn the_scrub_finds_damage_behind_the_cache_and_the_cache_repairs_it() -> TestResult {
    let (directory, store, ids) = filled().await?;
    store.close().await;
    let store = open(StoreOptions {
        cache_bytes: 64 << 20,
        ..options(directory.path())
    })?;
    let before = rows(&*store.snapshot());
    flip(directory.path(), "data.redb", &value_of(&ids[2]))?;
    scrub_and_rebuild(&store).await;
    store.close().await;

    let store = open(options(directory.path()))?;
    assert_eq!(store.stats().corruptions, 0);
    assert_eq!(rows(&*store.snapshot()), before);
    Ok(())
}

#[tokio::test]
async fn a_damaged_entity_is_refused_until_a_copy_restores_it() -> TestResult {
    let (directory, store, ids) = filled().await?;
    let before = rows(&*store.snapshot());
    let (_, copy) = read_entities(&*store.snapshot(), PARTITION, None, &ids[2..3], ALL)?;
    flip(directory.path(), "data.redb", &value_of(&ids[2]))?;
    scrub_and_rebuild(&store).await;
    assert_eq!(store.stats().corruptions, 1);
    store.close().await;

    let store = open(options(directory.path()))?;
    let snapshot = store.snapshot();
    assert_eq!(snapshot.state().damaged(), &ids[2..3]);
    assert!(matches!(
        snapshot.entity(&ids[2]),
        Err(StoreError::Damaged(_))
    ));
    assert!(put(&store, ids[2].key(), b"new").await.is_err());
    for neighbour in [&ids[1], &ids[3]] {
        assert_eq!(get(&snapshot, neighbour.key()), Some(value_of(neighbour)));
    }
    store.apply_all(vec![op(Claim::Restore, copy)]).await?;
    assert_eq!(store.snapshot().state().damaged(), []);
    assert_eq!(rows(&*store.snapshot()), before);
    Ok(())
}

#[tokio::test]
async fn a_peer_gets_the_intact_cells_but_no_vector_that_covers_a_lost_write() -> TestResult {
    let (directory, store, ids) = filled().await?;
    flip(directory.path(), "data.redb", &value_of(&ids[2]))?;
    scrub_and_rebuild(&store).await;
    let snapshot = store.snapshot();
    let state = snapshot.state().partition(PARTITION);
    let nothing = VersionVector::default();
    let page = snapshot.delta(PARTITION, &nothing, None, ALL)?;
    assert_eq!(page.entities.len(), 4);
    assert!(page.next.is_some());
    assert!(snapshot.delta(PARTITION, &nothing, page.next, ALL).is_err());
    assert!(
        snapshot
            .delta(PARTITION, &state.vector, None, ALL)?
            .next
            .is_none()
    );
    assert!(read_state(&*snapshot, (PARTITION, state), None, &nothing, None, ALL).is_err());
    assert_eq!(
        read_entities(&*snapshot, PARTITION, None, &ids[2..3], ALL)?,
        (1, vec![])
    );
    Ok(())
}

#[tokio::test]
async fn a_damaged_key_does_not_make_its_entity_seem_absent() -> TestResult {
    let (directory, store, ids) = filled().await?;
    flip(
        directory.path(),
        "data.redb",
        &row_format::entity_key(PARTITION, &ids[0]),
    )?;
    assert!(store.snapshot().entity(&ids[0]).is_err());
    until(|| store.stats().reopens > 0).await;
    assert!(store.snapshot().state().damaged().contains(&ids[0]));
    Ok(())
}

#[tokio::test]
async fn a_damaged_index_or_vector_is_repaired_without_a_peer() -> TestResult {
    for is_index in [true, false] {
        let (directory, store, ids) = filled().await?;
        let snapshot = store.snapshot();
        let before = rows(&*snapshot);
        let pattern = if is_index {
            row_format::log_value(&ids[2]).to_vec()
        } else {
            let vector = &snapshot.state().partition(PARTITION).vector;
            let (replica, _) = vector.iter().next().ok_or("the vector is empty")?;
            let key = [&[2, PARTITION.get()][..], replica.as_bytes()].concat();
            crate::integrity::with_checksum("state_v1", &key, &[1, 5])
        };
        flip(directory.path(), "data.redb", &pattern)?;
        scrub_and_rebuild(&store).await;
        assert_eq!(store.snapshot().state(), snapshot.state());
        assert_eq!(rows(&*store.snapshot()), before);
    }
    Ok(())
}

#[tokio::test]
async fn a_store_that_cannot_name_its_losses_serves_nothing_until_it_is_salvaged() -> TestResult {
    let (directory, store, ids) = filled().await?;
    flip(
        directory.path(),
        "data.redb",
        &row_format::log_value(&ids[2]),
    )?;
    flip(directory.path(), "data.redb", &value_of(&ids[2]))?;
    until(|| {
        matches!(
            store.snapshot().entity(&ids[0]),
            Err(StoreError::Unrepairable(_))
        )
    })
    .await;
    assert!(put(&store, "other", b"new").await.is_err());
    store.close().await;
    assert!(matches!(
        open(options(directory.path())),
        Err(StoreError::Unrepairable(_))
    ));

    assert_eq!(losses(directory.path())?, ["unknown entities may be lost"]);
    let store = open(options(directory.path()))?;
    assert_eq!(get(&store.snapshot(), ids[2].key()), None);
    assert_eq!(
        get(&store.snapshot(), ids[3].key()),
        Some(value_of(&ids[3]))
    );
    Ok(())
}

#[tokio::test]
async fn a_salvage_keeps_the_records_before_the_damage_in_the_write_ahead_log() -> TestResult {
    let directory = tempdir()?;
    let store = open(StoreOptions::new(directory.path(), STORE_HOOKS))?;
    for key in ["first", "second", "third"] {
        put(&store, key, b"value").await?;
    }
    for (pattern, intact) in [(&b"second"[..], 1), (b"GRAPEWAL", 3)] {
        let crashed = tempdir()?;
        copy_files(directory.path(), crashed.path())?;
        flip(crashed.path(), "wal.log", pattern)?;
        assert!(open(options(crashed.path())).is_err());
        assert_eq!(losses(crashed.path())?.is_empty(), intact == 3);
        let store = open(options(crashed.path()))?;
        let values = ["first", "second", "third"].map(|key| get(&store.snapshot(), key));
        assert_eq!(values.iter().flatten().count(), intact);
    }
    Ok(())
}

#[tokio::test]
async fn a_page_of_zeros_loses_only_its_own_entities() -> TestResult {
    const PAGE_BYTES: usize = 4_096;
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    let ids = ids(40);
    for id in &ids {
        put(&store, id.key(), &value_of(id).repeat(50)).await?;
    }
    store.close().await;
    crate::compact(directory.path(), STORE_HOOKS)?;
    let path = directory.path().join("data.redb");
    let mut bytes = fs::read(&path)?;
    let mut erased = BTreeSet::new();
    for page in bytes.chunks_mut(PAGE_BYTES) {
        let text = String::from_utf8_lossy(page).into_owned();
        let is_in_page = |id: &&EntityId| text.contains(&format!("{id};"));
        if is_in_page(&&ids[20]) {
            erased.extend(ids.iter().filter(is_in_page));
            page.fill(0);
        }
    }
    fs::write(path, bytes)?;
    let store = open(options(directory.path()))?;
    let snapshot = store.snapshot();
    assert!(snapshot.state().damaged().contains(&ids[20]));
    assert!(
        snapshot
            .state()
            .damaged()
            .iter()
            .all(|id| erased.contains(id))
    );
    check_state(&*snapshot, snapshot.state());
    Ok(())
}

#[test]
fn of_two_cells_with_the_same_dot_one_stays() {
    let id = &ids(1)[0];
    let them = ReplicaId::from_bytes([9; 16]);
    let dot = Dot::new(them, Seq::new(1));
    let clearing = |dots: CausalContext| FieldCell {
        field: FieldKey::Clearing(them),
        cell: Cell {
            rank: Rank::new(1),
            dot,
            seen: CausalContext::default(),
            value: Value::Dots(dots),
        },
    };
    // No peer can send such a cell: it clears its own write.
    let mut own = CausalContext::default();
    own.insert(dot);
    let lesser = clearing(CausalContext::default());
    let greater = clearing(own);
    assert!(greater.cell > lesser.cell);
    let rows = MemoryRows::default();
    let mut write_batch = WriteBatch::new(&rows, State::default(), STORE_HOOKS);
    for cell in [&lesser, &greater] {
        let entities = vec![EntityCells {
            id: id.clone(),
            fence: None,
            cells: vec![cell.clone()],
        }];
        let taken = write_batch.apply(op(Claim::Nothing, entities), Timestamp::MAX);
        taken.expect("the operation can be applied");
    }
    assert_eq!(write_batch.clashes.len(), 1);
    let (_, changes) = write_batch.finish(1);
    let mut rows = rows;
    rows.apply(changes.rows);
    let entity = read_entity(&rows, id).expect("the row can be read");
    let stored = entity.expect("one of the cells is stored");
    assert_eq!(stored.cells().next(), Some((&lesser.field, &lesser.cell)));
}

#[test]
fn large_rows_are_listed_in_order() {
    let mut rows = MemoryRows::default();
    let mut write_batch = WriteBatch::new(&rows, State::default(), STORE_HOOKS);
    let keys: Vec<String> = (0..40).map(|number| format!("k{number:02}")).collect();
    let size = |number: usize| if number.is_multiple_of(3) { 10_000 } else { 10 };
    for (number, key) in keys.iter().enumerate() {
        let id = EntityId::new(Collection::Kv, key.clone()).expect("a valid key");
        let written = write_batch.write(&id, US, 1, |edit| {
            Ok::<_, core::convert::Infallible>(register(&edit, &vec![1; size(number)]))
        });
        written
            .expect("rows in memory do not fail")
            .expect("the edit never refuses");
    }
    let (_, changes) = write_batch.finish(1);
    rows.apply(changes.rows);
    let mut listed = Vec::new();
    let listing = Listing::new(Collection::Kv, "", None);
    let read = list_entities(&rows, &listing, &mut |id, entity: Entity| {
        let bytes = entity.cells().find_map(|(_, cell)| cell.bytes());
        assert_eq!(bytes.map(<[u8]>::len), Some(size(listed.len())));
        listed.push(id.key().to_owned());
        core::ops::ControlFlow::Continue(())
    });
    read.expect("rows in memory can be read");
    assert_eq!(listed, keys);
}
