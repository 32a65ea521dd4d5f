//! Indexes follow the schemas, while writes go on and across crashes.

use std::{
    collections::BTreeMap, convert::Infallible, fs, ops::ControlFlow, path::Path, sync::Arc,
};

use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::Entity;
use grapevine_model::{FieldIndex, map::MapEdit};
use grapevine_store::{Rows as _, Store, StoreOptions, Table, WriteMode};
use grapevine_util::clock::SystemClock;
use serde_json::json;
use tempfile::tempdir;

use super::fixture::{TestResult, assert_sound, define, finish_builds, map_id, patch};
use crate::support::{
    nodes::{Kind, TestCluster, close},
    wait::eventually,
};

/// The field `rank` of each map.
type Ranks = BTreeMap<String, usize>;

/// Opens a store that flushes only when it closes, so a copy of its files is the image of a crash.
fn open(directory: &Path) -> Store {
    let options = StoreOptions {
        idle_apply_after_ms: 3_600_000,
        ..StoreOptions::new(directory, STORE_HOOKS)
    };
    Store::open(options, Arc::new(SystemClock)).expect("the store opens")
}

/// Continues with the files that a crash would leave now.
async fn crash(store: Store, directory: &Path) -> TestResult<Store> {
    fs::create_dir(directory)?;
    for name in ["data.redb", "wal.log"] {
        fs::copy(store.directory().join(name), directory.join(name))?;
    }
    let recovered = open(directory);
    assert_eq!(
        recovered.snapshot().state().indexes(),
        store.snapshot().state().indexes()
    );
    store.close().await;
    Ok(recovered)
}

async fn flush_and_verify(store: Store) -> Store {
    store.close().await;
    assert_sound(store.directory());
    open(store.directory())
}

async fn write(store: &Store, ranks: Ranks) {
    let write = store.write_batch(WriteMode::Queued, move |batch| {
        for (key, rank) in ranks {
            let result = batch.write(&map_id(&key), |edit| {
                let map = MapEdit::new(edit.entity, edit.dot, edit.time, 0);
                Ok::<_, Infallible>((map.patch(&patch(json!({"rank": rank}))), ()))
            });
            result.expect("the write is valid");
        }
    });
    write.await.expect("the store writes");
}

/// Returns the key of each entry that a query of `prefix` reads; `None` without a ready index.
fn entries(store: &Store, prefix: &str) -> Option<Vec<String>> {
    let snapshot = store.snapshot();
    let reader = snapshot.state().indexes().find(prefix, "rank")?;
    let mut keys = Vec::new();
    let scan = reader.scan(&*snapshot, &[], &[], false, &mut |_, key| {
        keys.push(key.to_owned());
        ControlFlow::Continue(())
    });
    scan.expect("the store reads");
    Some(keys)
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_build_and_a_drop_continue_after_a_crash_at_each_step() -> TestResult {
    let directory = tempdir()?;
    let mut store = open(&directory.path().join("first"));
    let record = |number: usize, rank: usize| (format!("users/ann/a/b/{number}"), rank % 7);
    let mut ranks: Ranks = (0..600).map(|number| record(number, number)).collect();
    write(&store, ranks.clone()).await;
    // The last build begins while the former index is still being dropped.
    let steps: [(&[&str], bool); 5] = [
        (&["rank"], false),
        (&["rank"], true),
        (&[], false),
        (&["rank"], false),
        (&["rank"], true),
    ];
    for (step, (fields, is_ready)) in steps.into_iter().enumerate() {
        define(&store, "users/", fields).await;
        assert!(store.update_indexes().await?);
        let changes: Ranks = (0..40)
            .map(|number| record(number * 17 + step, step))
            .collect();
        write(&store, changes.clone()).await;
        ranks.extend(changes);
        store = crash(store, &directory.path().join(step.to_string())).await?;
        let mut keys: Vec<_> = ranks.keys().cloned().collect();
        keys.sort_by_key(|key| ranks[key]);
        assert_eq!(
            entries(&store, "users/"),
            is_ready.then_some(keys),
            "step {step}"
        );
        if step % 2 == 0 {
            store = flush_and_verify(store).await;
        }
    }
    define(&store, "users/", &[]).await;
    finish_builds(&store).await;
    store
        .snapshot()
        .scan(Table::Search.full_range(), &mut |row, _| {
            panic!("{row:?} is left")
        })?;
    store.close().await;
    Ok(())
}

#[tokio::test]
async fn a_query_for_one_user_reads_only_their_entries_also_after_a_rebuild() -> TestResult {
    for pattern in ["users/", "users/*/", "users/*/orders/"] {
        let directory = tempdir()?;
        let store = open(directory.path());
        define(&store, pattern, &["rank"]).await;
        finish_builds(&store).await;
        let keys = [
            "users/ann/orders/1",
            "users/ann/notes/1",
            "users/anna/orders/1",
        ];
        write(&store, keys.map(|key| (key.to_owned(), 1)).into()).await;
        let expected = Some(vec![keys[0].to_owned()]);
        assert_eq!(entries(&store, "users/ann/orders/"), expected);
        assert_eq!(entries(&store, "users"), None);
        store.close().await;

        fs::write(directory.path().join("data.rebuild"), [])?;
        let store = open(directory.path());
        assert_eq!(store.stats().corruptions, 1);
        finish_builds(&store).await;
        assert_eq!(entries(&store, "users/ann/orders/"), expected);
        store.close().await;
    }
    Ok(())
}

#[tokio::test]
async fn only_a_map_with_an_index_has_a_limit_of_deadlines() -> TestResult {
    let directory = tempdir()?;
    let store = open(directory.path());
    define(&store, "orders/", &["rank"]).await;
    finish_builds(&store).await;
    for (key, expected) in [("orders/1", FieldIndex::MAX_DEADLINES), ("notes/1", 12)] {
        let mut accepted = 0;
        for deadline_ms in 1..=12_u64 {
            let write = store.write(WriteMode::Queued, map_id(key), move |edit| {
                // Like an offline edit, the write has not seen the others.
                let empty = Entity::default();
                let map = MapEdit::new(&empty, edit.dot, edit.time, 0);
                let fields = patch(json!({deadline_ms.to_string(): 1}));
                Ok::<_, Infallible>((map.put(&fields, Some(deadline_ms)), ()))
            });
            accepted += usize::from(write.await.is_ok());
        }
        assert_eq!(accepted, expected, "{key}");
        write(&store, [(key.to_owned(), 1)].into()).await;
    }
    store.close().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_builds_and_drops_the_index_of_a_schema_from_a_peer() -> TestResult {
    let cluster = TestCluster::with_nodes(Kind::Full, &["ann", "bob"]).await;
    let ann = cluster.nodes[0].store();
    let bob = &cluster.nodes[1];
    write(bob.store(), [("orders/1".to_owned(), 1)].into()).await;
    define(ann, "orders/", &["rank"]).await;
    let keys = eventually("the index", || async { entries(bob.store(), "orders/") }).await;
    assert_eq!(keys, ["orders/1"]);
    let metrics = bob.get("/metrics").await.text().await?;
    assert!(metrics.contains(r#"grapevine_store_field_indexes{state="ready"} 1"#));
    define(ann, "orders/", &[]).await;
    eventually("the drop", || async {
        entries(bob.store(), "orders/").is_none().then_some(())
    })
    .await;
    close(cluster.nodes).await;
    Ok(())
}
