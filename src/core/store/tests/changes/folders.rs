//! The filter of folders skips partitions, but never one that has a key in the folder.

use grapevine_model::Collection;
use tempfile::tempdir;

use super::*;
use crate::{
    Rows, Snapshot, StoreOptions, Table, row_format,
    tests::fixture::{TestResult, open, open_data, options, put, write_rows},
};

fn row_key(key: &str) -> Vec<u8> {
    row_format::collection_key(PartitionId::new(7), Collection::Kv, key)
}

#[test]
fn an_old_file_has_its_folders_during_and_after_their_scan() -> TestResult {
    let directory = tempdir()?;
    let keys: Vec<_> = (0..200)
        .map(|user| row_key(&format!("users/{user}/a/b/c/d")))
        .collect();
    let rows = keys.iter().map(|key| (key.clone(), Some(vec![1])));
    write_rows(&open_data(directory.path())?, Table::Entities, rows)?;
    let data = open_data(directory.path())?;
    let snapshot = |view| Snapshot::from_file(view, State::default(), 0);
    let old = snapshot(data.view()?);
    write_rows(&data, Table::Entities, [(keys[99].clone(), None)])?;
    let new = snapshot(data.view()?);
    assert!(keys[..99].iter().rev().all(|key| new.may_have_prefix(key)));
    for key in &keys {
        assert!((0..=key.len()).all(|length| old.may_have_prefix(&key[..length])));
    }

    assert!(!new.may_have_prefix(&row_key("users/ann/")));
    let added = (row_key("users/ann/1"), Some(vec![1]));
    write_rows(&data, Table::Entities, [added])?;
    assert!(snapshot(data.view()?).may_have_prefix(&row_key("users/ann/")));
    Ok(())
}

#[tokio::test]
async fn the_changes_of_a_folder_are_complete_while_they_move_to_data_redb() -> TestResult {
    let directory = tempdir()?;
    let store = open(StoreOptions {
        batch_rows: 10,
        ..options(directory.path())
    })?;
    let ranges = KeyRanges::with_prefix(None, "ann/");
    let budget = DeltaBudget {
        entities: 100,
        bytes: usize::MAX,
    };
    for count in 1..30 {
        put(&store, &format!("ann/{count}"), b"v").await?;
        put(&store, &format!("bob/{count}"), b"v").await?;
        let rows = store.snapshot();
        let page = read_changes(
            &*rows,
            rows.state(),
            None,
            ChangesCursor::START,
            budget,
            &(&ranges).into(),
        )?;
        assert_eq!(page.entities.len(), count);
    }
    Ok(())
}
