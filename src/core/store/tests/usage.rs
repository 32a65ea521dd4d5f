//! The meter of a prefix equals a scan of its rows.

use grapevine_crdt::raw::{LwwMapView, VersionVector};
use grapevine_model::{Claim, Frontier, Op, Transition, Usage};
use tempfile::tempdir;

use super::fixture::{TestResult, kv, open, options, put};
use crate::{Store, StoreError, WriteMode, scan_usage};

async fn checked_usage(store: &Store, prefix: &str) -> Result<Usage, StoreError> {
    let usage = store.usage_meter(prefix).await?.usage();
    assert_eq!(usage, scan_usage(&*store.snapshot(), prefix)?);
    Ok(usage)
}

#[tokio::test]
async fn a_scan_misses_no_concurrent_write_and_a_restart_gives_the_same() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    let writes = async {
        for number in 0..100 {
            put(&store, &format!("a/{number}"), b"v")
                .await
                .expect("it is written");
        }
    };
    let meters = async {
        for prefix in ["a/", "a/1", "kv:"] {
            store.usage_meter(prefix).await.expect("the store reads");
        }
    };
    tokio::join!(writes, meters);
    assert_eq!(checked_usage(&store, "a/1").await?.entities, 11);
    let usage = checked_usage(&store, "a/").await?;
    assert_eq!(checked_usage(&store, "kv:").await?, usage);
    store.close().await;
    let store = open(options(directory.path()))?;
    assert_eq!(checked_usage(&store, "a/").await?, usage);
    Ok(())
}

#[tokio::test]
async fn a_meter_follows_merges_garbage_collection_and_released_partitions() -> TestResult {
    let directories = [tempdir()?, tempdir()?];
    let store = open(options(directories[0].path()))?;
    let peer = open(options(directories[1].path()))?;
    assert_eq!(checked_usage(&store, "a/").await?, Usage::default());
    let id = kv("a/1");
    let partition = id.partition();
    let vector = |store: &Store| -> VersionVector {
        store.snapshot().state().partition(partition).vector.clone()
    };

    let mut commits = peer.subscribe(1);
    let time = put(&peer, "a/1", b"v").await?;
    let entities = commits.recv().await.ok_or("no commit")?[0].entities.clone();
    let claim = Claim::Absorb {
        vector: vector(&peer),
        frontier: Frontier::default(),
    };
    store
        .enqueue(
            Op {
                partition,
                claim,
                entities,
            },
            time,
        )
        .await?
        .await??;
    assert_eq!(checked_usage(&store, "a/").await?.entities, 1);

    store
        .write(WriteMode::Queued, id.clone(), |edit| {
            Ok::<_, String>((LwwMapView::new(edit.entity).remove(edit.dot), ()))
        })
        .await?;
    let usage = checked_usage(&store, "a/").await?;
    assert!(usage.stored_bytes == 0 && usage.remembered_bytes > 0);
    let collect = Claim::Collect {
        stable: vector(&store),
        ids: vec![id],
    };
    store
        .apply_all(vec![Op::from_claim(partition, collect)])
        .await?;
    assert_eq!(checked_usage(&store, "a/").await?, Usage::default());

    put(&store, "a/1", b"v").await?;
    let release = [Transition::Release(None), Transition::Purge]
        .map(|step| Op::from_claim(partition, Claim::Transition(step)));
    store.apply_all(release.into()).await?;
    assert_eq!(checked_usage(&store, "a/").await?, Usage::default());
    Ok(())
}
