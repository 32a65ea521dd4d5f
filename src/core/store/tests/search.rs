//! The search index on disk: it may be missing, of another version, or damaged.

use std::path::Path;

use grapevine_crdt::raw::LwwMapView;
use grapevine_model::{Collection, EntityId};
use tempfile::tempdir;

use super::{
    fixture::{TestResult, change_rows, check_state, open, open_data, options, rows, until},
    hooks::STORE_HOOKS,
};
use crate::{Store, StoreError, Table, WriteError, WriteMode, salvage, verify};

fn contact(key: &str) -> EntityId {
    EntityId::new(Collection::Contacts, key).expect("a valid key")
}

async fn put(store: &Store, key: &str, name: &str) -> Result<(), WriteError<String>> {
    let name = name.to_owned();
    store
        .write(WriteMode::Queued, contact(key), move |edit| {
            let map = LwwMapView::new(edit.entity);
            let mut cells = map.set("name", name.as_bytes(), edit.dot, edit.time);
            cells.extend(map.set("groups/Crew", b"", edit.dot, edit.time));
            Ok((cells, ()))
        })
        .await
}

async fn remove(store: &Store, key: &str) -> Result<(), WriteError<String>> {
    store
        .write(WriteMode::Queued, contact(key), |edit| {
            Ok((LwwMapView::new(edit.entity).remove(edit.dot), ()))
        })
        .await
}

async fn filled(directory: &Path) -> Result<Store, Box<dyn std::error::Error>> {
    let store = open(options(directory))?;
    for number in 0..30 {
        put(&store, &format!("c{number}"), &format!("Ada Nr{number}")).await?;
    }
    remove(&store, "c7").await?;
    Ok(store)
}

fn findings(directory: &Path) -> Result<Vec<String>, StoreError> {
    let mut found = Vec::new();
    verify(
        directory,
        &mut |finding| found.push(finding.what),
        &mut |_| (),
        STORE_HOOKS,
    )?;
    Ok(found)
}

#[tokio::test]
async fn a_start_rebuilds_an_outdated_or_incomplete_search_index() -> TestResult {
    for (change, version) in [("another version", vec![9_u8]), ("half made", vec![])] {
        let directory = tempdir()?;
        let store = filled(directory.path()).await?;
        let complete = rows(&*store.snapshot());
        store.close().await;
        open_data(directory.path())?.set_meta("search", &version)?;
        change_rows(directory.path(), Table::Search, |rows| {
            // A contact has a row for each of its two attributes. The deleted one has one row.
            assert_eq!(rows.len(), 29 * 2 + 1);
            rows.pop_first();
            rows.insert(b"\x01old\0old\0c1".to_vec(), vec![1]);
        })?;
        assert_eq!(
            findings(directory.path())?,
            [""; 0],
            "a check accepts it, because the next start rebuilds it"
        );
        let store = open(options(directory.path()))?;
        assert_eq!(rows(&*store.snapshot()), complete, "{change}");
        store.close().await;
        assert_eq!(findings(directory.path())?, [""; 0]);
    }
    Ok(())
}

#[tokio::test]
async fn search_rows_are_the_same_after_a_crash() -> TestResult {
    let directory = tempdir()?;
    let copy = tempdir()?;
    let store = filled(directory.path()).await?;
    until(|| store.stats().applied_batches > 0).await;
    put(&store, "c1", "Another").await?;
    put(&store, "new", "Zoë").await?;
    super::fixture::copy_files(directory.path(), copy.path())?;
    let crashed = open(options(copy.path()))?;
    let snapshot = crashed.snapshot();
    assert_eq!(rows(&*snapshot), rows(&*store.snapshot()));
    check_state(&*snapshot, snapshot.state());
    drop(snapshot);
    crashed.close().await;
    store.close().await;
    Ok(())
}

#[tokio::test]
async fn a_damaged_search_index_is_reported_and_repaired() -> TestResult {
    let directory = tempdir()?;
    filled(directory.path()).await?.close().await;
    change_rows(directory.path(), Table::Search, |rows| {
        rows.pop_last();
        rows.insert(b"\x01old\0old\0c1".to_vec(), vec![1]);
    })?;
    let found = findings(directory.path())?.join("\n");
    assert!(found.contains("rows of contacts/"), "{found}");
    assert!(
        found.contains("1 rows of search_v1 belong to no stored data"),
        "{found}"
    );
    salvage(directory.path(), &mut |loss| panic!("{loss}"), STORE_HOOKS)?;
    let store = open(options(directory.path()))?;
    let snapshot = store.snapshot();
    check_state(&*snapshot, snapshot.state());
    drop(snapshot);
    store.close().await;
    assert_eq!(findings(directory.path())?, [""; 0]);
    Ok(())
}
