//! Entities with many writes, and entities that grew by merging.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    Dot, Entity, LARGE_ENTITY_FIELDS, LwwMapView, PnCounterView, ReplicaId, Seq, Timestamp,
    VersionVector,
};
use grapevine_model::{
    Claim, Collection, EntityCells, EntityId, Op,
    map::{FieldChanges, FieldValue, MapEdit},
};
use proptest::prelude::*;
use tempfile::tempdir;

use super::{
    fixture::{TestResult, apply_commit, check_state, open, options},
    row_formats::plain_row,
};
use crate::{
    DeltaBudget, Edit, MAX_MERGED_BYTES, MemoryRows, State, Store, StoreError, StoredEntity,
    WriteMode, entity_row::FieldChange, read_delta, row_format,
};

const REPLICA: ReplicaId = ReplicaId::from_bytes([1; 16]);

#[test]
fn a_delta_has_an_entity_once_however_often_a_replica_wrote_to_it() {
    let ids = [Collection::Kv, Collection::Maps]
        .map(|collection| EntityId::new(collection, "a").expect("the key is valid"));
    let mut rows = MemoryRows::default();
    let mut state = State::default();
    for (field, id) in ids.iter().cycle().take(20).enumerate() {
        let set = |edit: Edit<'_>| {
            let map = LwwMapView::new(edit.entity);
            Ok::<_, ()>(map.set(&field.to_string(), b"", edit.dot, edit.time))
        };
        let written = apply_commit(&mut rows, &mut state, |batch| {
            batch.write(id, REPLICA, 1, set)
        });
        written.expect("the edit refuses nothing");
    }
    let partition = ids[0].partition();
    let base = VersionVector::default();
    let budget = DeltaBudget {
        entities: 1,
        bytes: 1,
    };
    let mut sent = Vec::new();
    let mut cursor = None;
    loop {
        let page = read_delta(
            &rows,
            partition,
            state.partition(partition),
            &base,
            cursor,
            budget,
        );
        let page = page.expect("rows in memory can be read");
        sent.extend(page.entities.iter().map(|entity| entity.cells.len()));
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(sent, [10, 10]);
}

#[test]
fn a_delta_has_a_long_map_once_although_its_replicas_wrote_other_entities() -> TestResult {
    let map = EntityId::new(Collection::Maps, "a")?;
    let other = EntityId::new(Collection::Kv, "a")?;
    let mut rows = MemoryRows::default();
    let mut state = State::default();
    for start in 1..=3 {
        for (id, fields) in [(&map, LARGE_ENTITY_FIELDS), (&other, 1)] {
            let set = |edit: Edit<'_>| {
                let map = LwwMapView::new(edit.entity);
                let names = (0..fields).map(|field| format!("{start} {field}"));
                Ok::<_, String>(
                    names
                        .flat_map(|name| map.set(&name, b"", edit.dot, edit.time))
                        .collect::<Vec<_>>(),
                )
            };
            apply_commit(&mut rows, &mut state, |batch| {
                batch.write(id, ReplicaId::from_bytes([start; 16]), 1, set)
            })?;
        }
    }
    let partition = map.partition();
    let base = VersionVector::default();
    let budget = DeltaBudget {
        entities: 10,
        bytes: 1_000,
    };
    let page = read_delta(
        &rows,
        partition,
        state.partition(partition),
        &base,
        None,
        budget,
    )?;
    assert_eq!((page.entities.len(), page.next), (2, None));
    Ok(())
}

#[test]
fn the_largest_entity_that_a_merge_stores_can_be_read() {
    let mut entity = Entity::default();
    let value = vec![0; MAX_MERGED_BYTES];
    let dot = Dot::new(REPLICA, Seq::new(1));
    let cells = LwwMapView::new(&entity).set("a", &value, dot, Timestamp::ZERO);
    entity.merge_under(None, cells);
    let stored = StoredEntity {
        entity,
        ..StoredEntity::default()
    };
    let row = stored.encode().expect("the entity can be encoded");
    assert!(row_format::decode_entity(&row).is_ok_and(|read| read.entity == stored.entity));
}

fn shares_fields(one: &Entity, other: &Entity) -> bool {
    one.fields()
        .zip(other.fields())
        .all(|((_, one), (_, other))| std::ptr::eq(one, other))
}

#[test]
fn the_slots_of_many_starts_do_not_fill_a_map_but_new_fields_do() -> TestResult {
    let id = EntityId::new(Collection::Maps, "a")?;
    let mut rows = MemoryRows::default();
    let mut state = State::default();
    // Long names make a few slots as large as thousands.
    let mut count = |start: u8, name: &str| {
        let name = name.repeat(6 * 1024 * 1024);
        let add = |edit: Edit<'_>| {
            MapEdit::new(edit.entity, edit.dot, edit.time, 0)
                .add(&name, 1)
                .map(|(cells, _)| cells)
        };
        apply_commit(&mut rows, &mut state, |batch| {
            Ok(batch.write(&id, ReplicaId::from_bytes([start; 16]), 1, add))
        })
    };
    for start in 1..=2 {
        assert!(matches!(count(start, "a"), Ok(Ok(Some(_)))));
    }
    assert!(matches!(
        count(2, "b"),
        Err(StoreError::EntityTooLarge { .. })
    ));
    Ok(())
}

#[test]
fn a_deleted_field_does_not_fill_a_map() -> TestResult {
    let id = EntityId::new(Collection::Maps, "a")?;
    let mut rows = MemoryRows::default();
    let mut state = State::default();
    for (name, is_set) in [("a", true), ("a", false), ("b", true)] {
        let value = is_set.then(|| FieldValue::Bytes(Vec::new()));
        let changes = FieldChanges::from([(name.repeat(7 * 1024 * 1024), value)]);
        let change = |edit: Edit<'_>| {
            Ok::<_, String>(MapEdit::new(edit.entity, edit.dot, edit.time, 0).change(&changes))
        };
        apply_commit(&mut rows, &mut state, |batch| {
            batch.write(&id, REPLICA, 1, change)
        })?;
    }
    Ok(())
}

/// Sets the fields with these numbers, or deletes them.
async fn change(
    store: &Store,
    id: &EntityId,
    fields: impl Iterator<Item = usize>,
    value: Option<&[u8]>,
) -> TestResult {
    let value = value.map(|bytes| FieldValue::Bytes(bytes.to_vec()));
    let changes: FieldChanges = fields
        .map(|number| (number.to_string(), value.clone()))
        .collect();
    let written = store.write(WriteMode::Queued, id.clone(), move |edit| {
        let cells = MapEdit::new(edit.entity, edit.dot, edit.time, 0).change(&changes);
        Ok::<_, String>((cells, ()))
    });
    Ok(written.await?)
}

#[tokio::test]
async fn a_large_map_is_decoded_once_and_each_snapshot_has_its_own_version() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    let id = EntityId::new(Collection::Maps, "a")?;
    change(&store, &id, 0..LARGE_ENTITY_FIELDS, Some(b"old")).await?;
    let before = store.snapshot();
    let old = before.entity(&id)?.ok_or("no map")?;
    assert!(
        before
            .entity(&id)?
            .is_some_and(|again| shares_fields(&again, &old))
    );
    let encoded = plain_row(0, &old);
    // The log keeps the dot of a write until its last field is replaced.
    for (fields, value) in [
        (0..2, Some(&b"new"[..])),
        (0..1, Some(b"newer")),
        (1..2, None),
        (2..LARGE_ENTITY_FIELDS, None),
    ] {
        change(&store, &id, fields, value).await?;
        let snapshot = store.snapshot();
        check_state(&*snapshot, snapshot.state());
        assert!(snapshot.entity(&id)?.is_some_and(|new| new != old));
    }
    assert_eq!(plain_row(0, &before.entity(&id)?.ok_or("no map")?), encoded);
    Ok(())
}

#[tokio::test]
async fn a_large_map_stays_decoded_after_its_flush() -> TestResult {
    let directory = tempdir()?;
    let mut eager_flush = options(directory.path());
    eager_flush.batch_rows = 1;
    let store = open(eager_flush)?;
    let id = EntityId::new(Collection::Maps, "a")?;
    change(&store, &id, 0..LARGE_ENTITY_FIELDS, Some(b"")).await?;
    while store.snapshot().memtable_rows() > 0 {
        tokio::task::yield_now().await;
    }
    let key = row_format::entity_key(id.partition(), &id);
    let cached = store
        .snapshot()
        .data
        .entity_cache
        .get_or_read(&key, || Err(StoreError::Closed))?;
    assert!(cached.entity.is_large());
    Ok(())
}

#[tokio::test]
async fn a_count_stores_and_a_read_decodes_few_of_the_slots_of_many_starts() -> TestResult {
    let directory = tempdir()?;
    // The test measures the memtable, so a pause must not flush it.
    let mut without_flush = options(directory.path());
    without_flush.idle_apply_after_ms = 3_600_000;
    let store = open(without_flush)?;
    let id = EntityId::new(Collection::Counters, "a")?;
    let empty = Entity::default();
    let mut cells = Vec::new();
    for start in 0..5_000_u128 {
        let dot = Dot::new(ReplicaId::from_bytes(start.to_be_bytes()), Seq::new(1));
        cells.extend(PnCounterView::new(&empty, 0).add(1, None, dot, Timestamp::ZERO)?);
    }
    let mut op = Op::from_claim(id.partition(), Claim::Nothing);
    op.entities.push(EntityCells {
        id: id.clone(),
        fence: None,
        cells,
    });
    store.apply_all(vec![op]).await?;
    let before = store.snapshot().active.bytes();
    for _ in 0..10 {
        let count = |edit: Edit<'_>| {
            PnCounterView::new(edit.entity, 0)
                .add(1, None, edit.dot, edit.time)
                .map(|cells| (cells, ()))
        };
        store.write(WriteMode::Queued, id.clone(), count).await?;
    }
    let added = store.snapshot().active.bytes() - before;
    assert!(added < before / 4, "{added} bytes were added to {before}");

    store.close().await;
    let store = open(options(directory.path()))?;
    let snapshot = store.snapshot();
    check_state(&*snapshot, snapshot.state());
    let first = snapshot.entity(&id)?.ok_or("no counter")?;
    let second = snapshot.entity(&id)?.ok_or("no counter")?;
    assert_eq!(PnCounterView::new(&first, 0).value(), 5_010);
    assert!(shares_fields(&first, &second));
    Ok(())
}

proptest! {
    #[test]
    fn each_version_has_the_row_and_the_hash_of_its_entity(
        steps in prop::collection::vec((0..400_u32, 1..90_u32, 0..7_usize), 1..20),
    ) {
        let id = EntityId::new(Collection::Contacts, "a")?;
        let mut entity = Entity::default();
        let mut earlier = None;
        for (seq, (first, count, kind)) in (1..).zip(steps) {
            let dot = Dot::new(REPLICA, Seq::new(seq));
            let time = Timestamp::from_unix_ms(seq);
            let mut keys = BTreeSet::new();
            for name in (first..first + count).map(|number| number.to_string()) {
                let map = LwwMapView::new(&entity);
                let cells = match kind {
                    0 if count % 4 == 0 => map.remove(dot),
                    0 => map.unset(&name, dot, time),
                    1 => map.set(&first.to_string(), &vec![1; 500 * count as usize], dot, time),
                    _ => map.set(&name, &kind.to_be_bytes().repeat(30), dot, time),
                };
                keys.extend(cells.iter().map(|cell| cell.field.clone()));
                entity.merge_under(None, cells);
            }
            let change = earlier.map(|before| FieldChange { erased: BTreeSet::new(), before, keys });
            let change = change.filter(|change| change.keeps_other_hashes(&entity));
            let (stored, _) = StoredEntity::new(&id, &entity, change.as_ref())?;
            prop_assert_eq!(stored.hash, crate::entity_hash(&id, &entity)?);
            prop_assert_eq!(stored.row_bytes, plain_row(0, &entity).len());
            prop_assert!(row_format::decode_entity(&stored.encode()?)?.entity == entity);
            earlier = Some(stored);
        }
    }
}
