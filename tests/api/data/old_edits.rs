//! Offline edits from before the horizon.

use std::sync::Arc;

use grapevine_contacts::STORE_HOOKS;
use grapevine_service::{
    Checkpoints, RequestSource, Service, ServiceOptions, Session, TombstoneRetention,
};
use grapevine_store::{Store, StoreOptions};
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::{Value, json};
use tempfile::TempDir;
use uuid::Uuid;

use crate::support::nodes::{FakeCluster, service_options};

const DAY_MS: u64 = 86_400_000;

/// A node without space for deletions, so that its horizon can pass all its writes.
struct Forgetful {
    store: Store,
    checkpoints: Arc<Checkpoints>,
    service: Service,
    _directory: TempDir,
}

impl Forgetful {
    fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let clock = Arc::new(SystemClock);
        let options = StoreOptions::new(directory.path(), STORE_HOOKS);
        let store = Store::open(options, clock.clone()).expect("the directory is not in use");
        let no_space = TombstoneRetention {
            max_bytes: 0,
            ..TombstoneRetention::default()
        };
        let checkpoints = Arc::new(Checkpoints::new(store.clone(), clock, no_space));
        let options = ServiceOptions {
            checkpoints: Some(Arc::clone(&checkpoints)),
            ..service_options()
        };
        let service = Service::new(store.clone(), Arc::new(FakeCluster::default()), options);
        Self {
            store,
            checkpoints,
            service,
            _directory: directory,
        }
    }

    /// Returns the status and the version in the result.
    async fn merge(&self, edit: &Value) -> (String, Option<String>) {
        let caller = self.service.clients.admit(None, RequestSource::local());
        let caller = caller.expect("access is open");
        let edits = std::slice::from_ref(edit);
        let offline_edits = &self.service.offline_edits;
        let merged = offline_edits.merge(&caller, Session::default(), 0, edits, &[]);
        let (mut merged, _) = merged.await.expect("the edit is merged");
        let result = merged.results.remove(0);
        (result.status, result.version)
    }

    async fn raise_horizon(&self) {
        let published = self.checkpoints.publish().await;
        published.expect("the checkpoint is written");
        let pruned = self.checkpoints.prune(|_| true).await;
        pruned.expect("the horizon is written");
        let horizon = self.checkpoints.horizon().expect("a horizon");
        while SystemClock.unix_ms() <= horizon.time.unix_ms() {
            tokio::task::yield_now().await;
        }
    }
}

/// Returns an edit that was made `days` ago, and is first sent now.
fn edit(days: u64, mut write: Value) -> Value {
    let now_ms = SystemClock.unix_ms();
    write["id"] = json!(Uuid::now_v7());
    write["at"] = json!(now_ms - days * DAY_MS);
    write["first_sent"] = json!(now_ms);
    write
}

fn put(days: u64, key: &str) -> Value {
    let text = days.to_string();
    edit(
        days,
        json!({ "collection": "kv", "key": key, "op": "put", "text": text }),
    )
}

#[tokio::test]
async fn a_repeat_whose_marker_may_be_forgotten_is_too_old() {
    let node = Forgetful::start();
    let first = put(400, "a");
    assert_eq!(node.merge(&first).await.0, "applied");
    assert_eq!(node.merge(&first).await.0, "already_there");
    node.raise_horizon().await;
    assert_eq!(node.merge(&first).await.0, "too_old");
    node.store.close().await;
}

#[tokio::test]
async fn edits_from_before_the_horizon_keep_their_times_and_apply_once() {
    let node = Forgetful::start();
    node.merge(&put(0, "other")).await;
    node.raise_horizon().await;
    for (days, status) in [(100, "applied"), (80, "applied"), (90, "lost")] {
        assert_eq!(node.merge(&put(days, "a")).await.0, status, "{days}");
    }
    let count = json!({ "collection": "counters", "key": "a", "op": "increment" });
    let members =
        json!({ "collection": "sets", "key": "a", "op": "patch", "patch": { "add": ["x", "y"] } });
    for write in [count, members] {
        let late = edit(400, write);
        assert_eq!(node.merge(&late).await.0, "applied");
        assert_eq!(node.merge(&late).await.0, "already_there");
    }
    node.store.close().await;
}

#[tokio::test]
async fn an_edit_from_before_the_horizon_brings_nothing_back() {
    for write in [
        json!({ "collection": "kv", "key": "a", "op": "put", "text": "1" }),
        json!({ "collection": "contacts", "key": "a", "op": "put", "contact": { "name": "Ada" } }),
    ] {
        let node = Forgetful::start();
        let (_, version) = node.merge(&edit(100, write.clone())).await;
        let deletion = json!({
            "collection": write["collection"], "key": "a", "op": "delete", "version": version,
        });
        assert_eq!(node.merge(&edit(90, deletion)).await.0, "applied");
        node.raise_horizon().await;
        let mut late = edit(80, write.clone());
        late["version"] = json!(version);
        assert_eq!(node.merge(&late).await.0, "gone", "{write}");
        // Without a version, the client asks for a new entity.
        assert_eq!(node.merge(&edit(0, write)).await.0, "applied");
        node.store.close().await;
    }
}
