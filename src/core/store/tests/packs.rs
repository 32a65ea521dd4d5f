//! Packs hold the same rows as a map, in order, and are full when the rows come in order. Long
//! values are next to them.

use std::collections::BTreeMap;

use grapevine_model::Collection;
use proptest::prelude::*;
use redb::{Database, ReadableDatabase, ReadableTableMetadata, TableDefinition};
use tempfile::tempdir;

use super::fixture::{
    StoredRows, TestResult, get, kv, open, open_data, options, put, read_rows, write_rows,
};
use super::hooks::STORE_HOOKS;
use crate::{Listing, Table, compact};

type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Some keys share a long beginning, and some values do not fit into a pack.
fn changes() -> impl Strategy<Value = Changes> {
    let key = (0..3_u8, 0..400_u16, 0..3_usize).prop_map(|(start, number, more)| {
        let mut key = vec![start * 127];
        key.extend(format!("key{number:04}").bytes());
        key.extend(vec![7; more * 70]);
        key
    });
    let length = prop_oneof![8 => 0..300_usize, 1 => 2_900..14_000_usize];
    let value = (length, any::<u8>()).prop_map(|(length, byte)| vec![byte; length]);
    prop::collection::btree_map(key, prop::option::weighted(0.8, value), 1..250)
}

fn rows_in(directory: &std::path::Path, table: &str) -> Result<u64, Box<dyn std::error::Error>> {
    let database = Database::open(directory.join("data.redb"))?;
    let definition: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new(table);
    Ok(database.begin_read()?.open_table(definition)?.len()?)
}

fn log_key(number: u16) -> Vec<u8> {
    [&[7], &number.to_be_bytes()[..]].concat()
}

/// Mostly deletions of a few rows, which are only marked.
fn log_changes() -> impl Strategy<Value = Changes> {
    let key = || (0..700_u16).prop_map(log_key);
    let value = any::<u8>().prop_map(|byte| vec![byte; 20]);
    prop_oneof![
        3 => prop::collection::btree_map(key(), Just(None), 1..100),
        1 => prop::collection::btree_map(key(), prop::option::weighted(0.1, value), 1..20),
    ]
}

#[test]
fn the_packs_of_the_log_are_rewritten_only_after_many_deletions() -> TestResult {
    let directory = tempdir()?;
    let packs_after = |changes: &mut dyn Iterator<Item = (u16, Option<Vec<u8>>)>| {
        let changes = changes.map(|(number, value)| (log_key(number), value));
        write_rows(&open_data(directory.path())?, Table::Log, changes)?;
        rows_in(directory.path(), Table::Log.name())
    };
    // Each row fills a pack.
    assert_eq!(
        packs_after(&mut (0..256).map(|row| (row, Some(vec![7; 3_000]))))?,
        256
    );
    assert_eq!(packs_after(&mut (0..63).map(|row| (row, None)))?, 256);
    assert_eq!(packs_after(&mut [(200, None)].into_iter())?, 192);
    Ok(())
}

proptest! {
    #[test]
    #[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
    fn readers_of_the_log_see_no_deleted_row(batches in prop::collection::vec(log_changes(), 1..10)) {
        let directory = tempdir().expect("a temporary directory can be made");
        let data = open_data(directory.path()).expect("the file can be created");
        let first: Changes = (0..600).map(|number| (log_key(number), Some(vec![1; 20]))).collect();
        let last: Changes = (0..700).map(|number| (log_key(number), None)).collect();
        let mut expected = Changes::new();
        for changes in [first].into_iter().chain(batches).chain([last]) {
            write_rows(&data, Table::Log, changes.clone()).expect("the rows are written");
            expected.extend(changes);
            let stored = expected.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
            prop_assert!(read_rows(&data, Table::Log).expect("the rows can be read").into_iter().eq(stored));
            let view = data.view().expect("the file can be read");
            for (key, value) in &expected {
                let found = view.get(Table::Log, key).expect("the row can be read");
                prop_assert_eq!(found.as_deref(), value.as_deref());
            }
        }
        drop(data);
        for table in [Table::Log.name(), "log_deletions_v1"] {
            prop_assert_eq!(rows_in(directory.path(), table).expect("a table"), 0);
        }
    }

    #[test]
    fn a_view_knows_which_collections_have_rows(
        sizes in prop::collection::btree_map((0..3_u8, 0..8_u8), prop_oneof![1..3_u8, 1..90_u8], 0..12),
    ) {
        let directory = tempdir().expect("a temporary directory can be made");
        let data = open_data(directory.path()).expect("the file can be created");
        let keys = sizes.iter().flat_map(|(&(partition, collection), size)| {
            (0..*size).map(move |name: u8| vec![partition, collection, name])
        });
        let rows = keys.map(|key| (key, Some(vec![7; 100])));
        write_rows(&data, Table::Entities, rows).expect("the rows are written");
        let view = data.view().expect("the file can be read");
        for partition in 0..4 {
            for collection in 0..8 {
                let has_rows = view.may_have_entity(&[partition, collection]);
                prop_assert_eq!(has_rows.ok(), Some(sizes.contains_key(&(partition, collection))));
            }
        }
    }

    #[test]
    #[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
    fn packs_hold_the_rows_of_all_changes(batches in prop::collection::vec(changes(), 1..8)) {
        let directory = tempdir().expect("a temporary directory can be made");
        let data = open_data(directory.path()).expect("the file can be created");
        let mut expected = StoredRows::new();
        for changes in batches {
            write_rows(&data, Table::Entities, changes.clone()).expect("the rows are written");
            for (key, value) in changes {
                match value {
                    Some(value) => expected.insert(key, value),
                    None => expected.remove(&key),
                };
            }
            let rows = read_rows(&data, Table::Entities).expect("the rows can be read");
            prop_assert!(rows == expected);
            let view = data.view().expect("the file can be read");
            for (key, value) in &expected {
                let found = view.get(Table::Entities, key).expect("the row can be read");
                prop_assert_eq!(found.as_deref(), Some(value.as_slice()));
            }
        }
        let deleted = expected.into_keys().map(|key| (key, None));
        write_rows(&data, Table::Entities, deleted).expect("the rows are deleted");
        drop(data);
        for table in [Table::Entities.name(), "long_values_v1"] {
            prop_assert_eq!(rows_in(directory.path(), table).expect("a table"), 0);
        }
    }
}

#[test]
fn packs_are_full_when_the_rows_come_in_order() -> TestResult {
    let directory = tempdir()?;
    let data = open_data(directory.path())?;
    for batch in 0..20_u32 {
        let keys = (0..100).map(|number| format!("key{:09}", batch * 100 + number));
        let rows = keys.map(|key| (key.into_bytes(), Some(vec![7; 100])));
        write_rows(&data, Table::Entities, rows)?;
    }
    drop(data);
    // A row takes about 105 bytes.
    let packs = rows_in(directory.path(), Table::Entities.name())?;
    assert!(packs <= 2_000 * 105 / 4_000 + 3, "{packs} packs");
    Ok(())
}

#[test]
fn scattered_deletions_in_small_flushes_free_packs() -> TestResult {
    let directory = tempdir()?;
    let data = open_data(directory.path())?;
    let key = |number: u32| format!("key{number:09}").into_bytes();
    let rows = (0..1_000).map(|number| (key(number), Some(vec![7; 500])));
    write_rows(&data, Table::Entities, rows)?;
    // No flush changes two neighbouring packs. A tombstone stays of each row.
    for first in 0..40 {
        let numbers = (first..1_000).step_by(40);
        let rows = numbers.map(|number| (key(number), Some(vec![7; 50])));
        write_rows(&data, Table::Entities, rows)?;
    }
    drop(data);
    let packs = rows_in(directory.path(), Table::Entities.name())?;
    assert!(packs <= 1_000 * 60 / 1_500, "{packs} packs");
    Ok(())
}

#[tokio::test]
async fn large_values_take_the_space_that_they_need() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    let value = vec![7; 2_100_000];
    for number in 0..8 {
        put(&store, &format!("k{number}"), &value).await?;
    }
    store.close().await;
    compact(directory.path(), STORE_HOOKS)?;
    let bytes = directory.path().join("data.redb").metadata()?.len();
    assert!(bytes < 8 * 2_100_000 * 11 / 10, "{bytes} bytes");
    // A list that ends after the first one finds all of them.
    let store = open(options(directory.path()))?;
    assert_eq!(get(&store.snapshot(), "k5").as_ref(), Some(&value));
    let listing = Listing::new(Collection::Kv, "", None);
    let mut ids = Vec::new();
    store.snapshot().list(&listing, &mut |id, entity| {
        assert!(entity.cells().all(|(_, cell)| cell.bytes() == Some(&value)));
        ids.push(id);
        std::ops::ControlFlow::Continue(())
    })?;
    assert_eq!(
        ids,
        [0, 1, 2, 3, 4, 5, 6, 7].map(|number| kv(&format!("k{number}")))
    );
    Ok(())
}
