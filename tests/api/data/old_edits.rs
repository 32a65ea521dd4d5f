//! Offline edits that a node could no longer recognize.

use std::sync::Arc;

use grapevine_contacts::STORE_HOOKS;
use grapevine_service::{
    Checkpoints, RequestSource, Service, ServiceOptions, Session, TombstoneRetention,
};
use grapevine_store::{Store, StoreOptions};
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::json;

use crate::support::nodes::FakeCluster;

#[tokio::test]
async fn an_edit_whose_marker_may_be_forgotten_is_too_old() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let clock = Arc::new(SystemClock);
    let store = Store::open(
        StoreOptions::new(directory.path(), STORE_HOOKS),
        clock.clone(),
    );
    let store = store.expect("the directory is not in use");
    let no_space = TombstoneRetention {
        max_bytes: 0,
        ..TombstoneRetention::default()
    };
    let checkpoints = Arc::new(Checkpoints::new(store.clone(), clock, no_space));
    let options = ServiceOptions {
        checkpoints: Some(Arc::clone(&checkpoints)),
        ..crate::support::nodes::service_options()
    };
    let service = Service::new(store.clone(), Arc::new(FakeCluster::default()), options);
    let caller = service
        .clients
        .admit(None, RequestSource::local())
        .expect("access is open");
    let now_ms = SystemClock.unix_ms();
    let edits = [json!({
        "id": "01990000-0000-7000-8000-000000000000", "at": now_ms - 10_000, "collection": "kv",
        "key": "a", "op": "put", "text": "1",
    })];
    let merge = async || {
        let merged = service
            .offline_edits
            .merge(&caller, Session::default(), 0, &edits)
            .await;
        merged
            .expect("the edit is merged")
            .0
            .results
            .remove(0)
            .status
    };
    assert_eq!([merge().await, merge().await], ["applied", "already_there"]);
    checkpoints
        .publish()
        .await
        .expect("the checkpoint is written");
    checkpoints
        .prune(|_| true)
        .await
        .expect("the horizon is written");
    assert_eq!(merge().await, "too_old");
    store.close().await;
}
