//! The rows of entities are short, and mean the same as those of earlier releases.

use std::{convert::Infallible, error::Error, fs, path::Path};

use grapevine_crdt::raw::{Dot, Entity, OrMapView, ReplicaId, Seq, Timestamp};
use grapevine_model::{Collection, EntityId};
use grapevine_util::codec;
use proptest::prelude::*;
use tempfile::tempdir;

use super::{
    fixture::{TestResult, change_rows, check_state, open, open_data, options, read_rows},
    hooks::STORE_HOOKS,
    offline::findings,
};
use crate::{
    RowValue, StoreError, StoredEntity, Table, WriteMode, compact,
    files::{
        memtable::Memtable,
        wal::format::{DIRECTORY_FORMAT, encode_header, parse_header},
    },
    row_format::{decode_entity, plain_length, stored_hash},
};

const REPLICA: ReplicaId = ReplicaId::from_bytes(*b"no byte repeats.");

/// Returns a map whose fields were set by one write.
fn record(values: &[Vec<u8>]) -> Entity {
    let mut entity = Entity::default();
    let view = OrMapView::new(&entity);
    let time = Timestamp::from_unix_ms(1_800_000_000_000);
    let mut write = view.write(Dot::new(REPLICA, Seq::new(70_000)), time, 0);
    for (number, value) in values.iter().enumerate() {
        write.set(&*format!("f{number}"), value.clone());
    }
    let cells = write.finish();
    entity.merge_under(None, cells);
    entity
}

/// Returns the row that 0.5.0 has written.
pub(super) fn plain_row(hash: u128, entity: &Entity) -> Vec<u8> {
    let entity = codec::encode(entity).expect("the entity can be encoded");
    [&[1], &hash.to_be_bytes()[..], &entity].concat()
}

/// Returns the row that 0.6.0 to 0.8.0 have written.
fn compressed_row(hash: u128, entity: &Entity) -> Vec<u8> {
    let block = lz4_flex::block::compress_prepend_size(&plain_row(hash, entity)[17..]);
    [&[2], &hash.to_be_bytes()[..], &block].concat()
}

fn stored(entity: &Entity) -> Result<StoredEntity, StoreError> {
    let id = EntityId::new(Collection::Maps, "key").expect("the key is valid");
    StoredEntity::new(&id, entity, None).map(|(stored, _)| stored)
}

#[test]
fn the_stamp_of_a_write_is_stored_once() -> TestResult {
    let row_of = |fields| {
        let values: Vec<_> = (0..fields).map(|number| vec![number]).collect();
        stored(&record(&values))?.encode()
    };
    // A field has a name of four bytes, a value of one, their lengths, and its flags.
    assert_eq!(row_of(30)?.len() - row_of(20)?.len(), 10 * 8);
    Ok(())
}

#[test]
fn a_row_with_a_long_text_is_compressed() -> TestResult {
    let text = b"The pump is repaired. ".repeat(100);
    let entity = record(&[vec![1], vec![2], text]);
    let row = stored(&entity)?.encode()?;
    assert!(row.len() < 300, "{}", row.len());
    assert_eq!(decode_entity(&row)?.entity, entity);
    Ok(())
}

#[test]
fn a_row_fills_the_memtable_with_its_plain_length() -> TestResult {
    let stored = stored(&record(&vec![vec![7]; 100]))?;
    let row = stored.encode()?;
    assert!(row.len() < stored.row_bytes / 4);
    let memtable = Memtable::default();
    let key = (Table::Entities, vec![0, 0]);
    memtable.put(vec![(key, Some(RowValue::Bytes(row)))], 1);
    assert!(memtable.bytes() > stored.row_bytes);
    Ok(())
}

#[test]
fn a_compressed_row_with_a_wrong_length_is_refused() -> TestResult {
    let row = compressed_row(1, &record(&vec![vec![7]; 5]));
    let length = u32::from_le_bytes(row[17..21].try_into()?);
    for wrong in [0, length - 1, length + 1, u32::MAX] {
        let mut row = row.clone();
        row[17..21].copy_from_slice(&wrong.to_le_bytes());
        assert!(decode_entity(&row).is_err(), "{wrong}");
    }
    Ok(())
}

proptest! {
    #[test]
    fn a_row_means_the_same_in_each_format(
        values in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..20),
    ) {
        let entity = record(&values);
        let new = stored(&entity)?;
        let hash = new.hash;
        let plain = plain_row(hash, &entity);
        for row in [&new.encode()?[..], &compressed_row(hash, &entity), &plain] {
            let stored = decode_entity(row)?;
            prop_assert_eq!((stored.hash, stored.row_bytes), (hash, plain.len()));
            prop_assert_eq!((stored_hash(row), plain_length(row)), (hash, plain.len()));
            prop_assert_eq!(&stored.entity, &entity);
        }
    }
}

fn directory_format(directory: &Path) -> Result<u8, Box<dyn Error>> {
    let wal = fs::read(directory.join("wal.log"))?;
    Ok(parse_header(&wal).ok_or("the header is damaged")?.0)
}

/// Gives a closed store the form that 0.5.0 has written.
fn downgrade(directory: &Path) -> TestResult {
    change_rows(directory, Table::Entities, |rows| {
        for row in rows.values_mut() {
            let stored = decode_entity(row).expect("the row can be read");
            *row = plain_row(stored.hash, &stored.entity);
        }
    })?;
    let path = directory.join("wal.log");
    let mut wal = fs::read(&path)?;
    let (_, store_id, marker) = parse_header(&wal).ok_or("the header is damaged")?;
    let header = encode_header(17, store_id, &marker);
    wal[..header.len()].copy_from_slice(&header);
    Ok(fs::write(path, wal)?)
}

#[tokio::test]
async fn a_compacted_directory_of_the_last_release_has_the_rows_of_a_new_one() -> TestResult {
    let directory = tempdir()?;
    let path = directory.path();
    let store = open(options(path))?;
    for number in 0..300 {
        let id = EntityId::new(Collection::Maps, format!("receipt {number}"))?;
        let written = store.write(WriteMode::Queued, id, |edit| {
            let view = OrMapView::new(edit.entity);
            let mut write = view.write(edit.dot, edit.time, 0);
            for name in ["day", "till", "total", "vat"] {
                write.set(name, vec![7]);
            }
            Ok::<_, Infallible>((write.finish(), ()))
        });
        written.await?;
    }
    store.close().await;
    drop(store);
    compact(path, STORE_HOOKS)?;
    let rows =
        || -> Result<_, Box<dyn Error>> { Ok(read_rows(&open_data(path)?, Table::Entities)?) };
    let new_rows = rows()?;

    downgrade(path)?;
    assert_ne!(rows()?, new_rows);
    // A check must leave the way back to the old program open.
    assert_eq!(findings(path)?, [""; 0]);
    assert_eq!(directory_format(path)?, 17);
    let store = open(options(path))?;
    assert_eq!(directory_format(path)?, DIRECTORY_FORMAT);
    let snapshot = store.snapshot();
    check_state(&*snapshot, snapshot.state());
    drop(snapshot);
    store.close().await;
    drop(store);

    compact(path, STORE_HOOKS)?;
    assert_eq!(rows()?, new_rows);
    assert_eq!(findings(path)?, [""; 0]);
    Ok(())
}
