//! Releases and bootstraps: a partition that is not present is neither read nor written, and its
//! presence survives a crash.

use std::ops::ControlFlow;

use grapevine_crdt::raw::{ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{
    Claim, Collection, EntityCells, Frontier, Layout, Op, Outcome, PartitionId, PartitionSet,
    Presence, ReleaseCondition, Transition,
};
use tempfile::tempdir;

use super::{
    fixture::{TestResult, copy_files, get, kv, open, options, put, rows},
    history::name,
};
use crate::{DeltaBudget, Listing, Store, StoreError, StoreOptions, WriteError, WriteMode};

const WHOLE: DeltaBudget = DeltaBudget {
    entities: usize::MAX,
    bytes: usize::MAX,
};

/// The partition of all keys with the hash tag `a`.
fn partition() -> PartitionId {
    kv("{a}").partition()
}

async fn apply(
    store: &Store,
    claim: Claim,
    entities: Vec<EntityCells>,
) -> Result<Outcome, StoreError> {
    let op = Op {
        partition: partition(),
        entities,
        claim,
    };
    let outcome = store.enqueue(op, Timestamp::ZERO).await?;
    outcome.await.unwrap_or(Err(StoreError::Closed))
}

/// Applies a transition, and returns the presence after it.
async fn transit(store: &Store, transition: Transition) -> Result<Presence, StoreError> {
    apply(store, Claim::Transition(transition), Vec::new()).await?;
    Ok(store.snapshot().state().partition(partition()).presence)
}

async fn write_layout(store: &Store) -> Result<(), WriteError<String>> {
    let layout = Layout {
        replication_factor: 1,
        members: Vec::new(),
        owners: Vec::new(),
        accepted_loss: PartitionSet::EMPTY,
    };
    let written = store.write(WriteMode::Queued, Layout::entity_id(), move |edit| {
        Ok((vec![layout.to_cell(edit.dot, edit.time)], ()))
    });
    written.await
}

fn release_now(store: &Store) -> Transition {
    let snapshot = store.snapshot();
    Transition::Release(Some(ReleaseCondition {
        layout: snapshot.state().layout().expect("a layout").id,
        change_count: snapshot.state().partition(partition()).change_count,
    }))
}

/// Checks that reads, local writes and foreign data are refused, and that listings skip it.
async fn assert_refused(store: &Store) -> TestResult {
    let is_refusal = |error: Option<StoreError>| matches!(error, Some(StoreError::NotReplica(_)));
    let snapshot = store.snapshot();
    assert!(is_refusal(snapshot.entity(&kv("{a}1")).err()));
    let delta = snapshot.delta(partition(), &VersionVector::default(), None, WHOLE);
    assert!(is_refusal(delta.err()));
    assert!(is_refusal(
        apply(store, Claim::Nothing, Vec::new()).await.err()
    ));
    let written = put(store, "{a}1", b"new").await;
    assert!(matches!(
        written,
        Err(WriteError::Store(StoreError::NotReplica(_)))
    ));
    let listing = Listing::new(Collection::Kv, "{a}", None);
    let mut listed = 0;
    snapshot.list(&listing, &mut |_, _| {
        listed += 1;
        ControlFlow::Continue(())
    })?;
    assert_eq!(listed, 0);
    assert!(snapshot.state().partition(partition()).vector.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_release_fails_after_a_write_or_a_new_layout() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    write_layout(&store).await?;
    let before_write = release_now(&store);
    put(&store, "{a}1", b"v").await?;
    assert_eq!(transit(&store, before_write).await?, Presence::Present);
    let before_layout = release_now(&store);
    write_layout(&store).await?;
    assert_eq!(transit(&store, before_layout).await?, Presence::Present);
    assert_eq!(
        transit(&store, release_now(&store)).await?,
        Presence::Deleting
    );
    assert_refused(&store).await
}

#[tokio::test]
async fn purges_delete_all_rows_of_a_released_partition_and_no_others() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    for value in ["Bob", "Rob"] {
        name(&store, "{b}", value).await?;
    }
    let others = rows(&*store.snapshot());
    for number in 0..700 {
        name(
            &store,
            &format!("{{a}}{}", number % 600),
            &format!("Ada {number}"),
        )
        .await?;
    }
    let release = Transition::Release(None);
    assert_eq!(transit(&store, release).await?, Presence::Deleting);
    assert_eq!(
        transit(&store, Transition::Purge).await?,
        Presence::Deleting
    );
    assert_eq!(
        transit(&store, Transition::Bootstrap).await?,
        Presence::Deleting
    );
    assert_eq!(transit(&store, Transition::Purge).await?, Presence::Absent);
    assert_eq!(rows(&*store.snapshot()), others);
    Ok(())
}

#[tokio::test]
async fn a_bootstrap_replaces_the_vector_also_after_a_crash_or_a_restart() -> TestResult {
    let directory = tempdir()?;
    let copy = tempdir()?;
    let store = open(options(directory.path()))?;
    write_layout(&store).await?;
    put(&store, "{a}1", b"v").await?;
    let source = (store.snapshot()).delta(partition(), &VersionVector::default(), None, WHOLE)?;
    put(&store, "{a}2", b"lost").await?;
    store.close().await;

    let store = open(StoreOptions {
        idle_apply_after_ms: 3_600_000,
        ..options(directory.path())
    })?;
    transit(&store, release_now(&store)).await?;
    transit(&store, Transition::Purge).await?;
    assert_eq!(
        transit(&store, Transition::Bootstrap).await?,
        Presence::Bootstrapping
    );
    apply(&store, Claim::Transition(Transition::Page), source.entities).await?;
    assert_refused(&store).await?;
    let mut vector = source.vector;
    vector.advance(ReplicaId::from_bytes([1; 16]), Seq::new(1));
    let frontier = Frontier::default();
    let complete = Transition::Complete { vector, frontier };
    assert_eq!(transit(&store, complete).await?, Presence::Present);
    let state = store.snapshot().state().clone();
    copy_files(directory.path(), copy.path())?;
    store.close().await;

    for directory in [&directory, &copy] {
        let store = open(options(directory.path()))?;
        let snapshot = store.snapshot();
        assert_eq!(*snapshot.state(), state);
        assert_eq!(get(&snapshot, "{a}1"), Some(b"v".to_vec()));
        assert_eq!(get(&snapshot, "{a}2"), None);
    }
    Ok(())
}
