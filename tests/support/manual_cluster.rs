//! Real stores and services with HTTP, but without background tasks. The test decides when nodes
//! synchronize, write checkpoints and collect garbage.

use std::{path::Path, sync::Arc, time::Duration};

use grapevine_cluster::{Member, MemberList, MemberStatus};
use grapevine_contacts::SCHEMA;
use grapevine_crdt::raw::Timestamp;
use grapevine_http::{HttpLimits, HttpState};
use grapevine_model::{Claim, FeatureSet, Op, PartitionId};
use grapevine_service::{Checkpoints, Service, ServiceOptions, TombstoneRetention};
use grapevine_store::{DeltaBudget, Store, StoreOptions, Table, indexed};
use grapevine_util::codec;

use super::{
    responses::{send, token},
    server::{FakeCluster, HttpSide, ShiftedClock},
};

/// The store of the first node is this far ahead of the others.
const CLOCK_SKEW: Duration = Duration::from_secs(30);

pub(crate) struct ManualNode {
    pub(crate) store: Store,
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) http: HttpSide,
}

impl ManualNode {
    /// Makes a write that must succeed, and returns its session token.
    pub(crate) async fn write(&self, method: &str, path: &str, body: &str) -> String {
        let response = send(self.http.request(method, path).body(body.to_owned())).await;
        assert!(response.status().is_success(), "{response:?}");
        token(&response)
    }

    pub(crate) async fn checkpoint(&self) {
        self.checkpoints.publish().await.expect("the store writes");
    }

    /// Receives everything that `other` has.
    pub(crate) async fn pull(&self, other: &Self) {
        self.pull_partitions(other, |_| true).await;
    }

    pub(crate) async fn pull_partitions(
        &self,
        other: &Self,
        includes: impl Fn(PartitionId) -> bool,
    ) {
        pull(&self.store, &other.store, includes).await;
    }

    pub(crate) async fn apply(&self, op: Op, announced: Timestamp) {
        apply(&self.store, op, announced).await;
    }

    /// All nodes must have the writes of this node.
    async fn collect_garbage(&self) {
        let snapshot = self.store.snapshot();
        let horizon = self.checkpoints.horizon().expect("the store reads");
        for partition in PartitionId::all() {
            let vector = &snapshot.state().partition(partition).vector;
            for (table, stable) in [
                (Table::Garbage, vector.clone()),
                (Table::Remembered, horizon.cut.vector(partition).clone()),
            ] {
                if stable.is_empty() {
                    continue;
                }
                let ids = indexed(&*snapshot, table, partition, None, 1_000);
                let ids = ids.expect("the store reads");
                let claim = Claim::Collect { stable, ids };
                let op = Op {
                    partition,
                    entities: Vec::new(),
                    claim,
                };
                self.apply(op, snapshot.state().clock()).await;
            }
        }
    }
}

pub(crate) struct ManualCluster {
    pub(crate) nodes: Vec<ManualNode>,
    /// The clock for TTLs and for the age of checkpoints.
    pub(crate) clock: Arc<ShiftedClock>,
    pub(crate) view: Arc<FakeCluster>,
    token_wait: Duration,
    directory: tempfile::TempDir,
}

impl ManualCluster {
    /// Starts nodes that refuse a request at once if they lack writes for it.
    pub(crate) async fn start(count: usize) -> Self {
        Self::with_token_wait(count, Duration::ZERO).await
    }

    pub(crate) async fn with_token_wait(count: usize, token_wait: Duration) -> Self {
        let mut cluster = Self {
            nodes: Vec::new(),
            clock: Arc::default(),
            view: Arc::default(),
            token_wait,
            directory: tempfile::tempdir().expect("a temporary directory"),
        };
        for index in 0..count {
            let node = cluster.start_node(index).await;
            cluster.nodes.push(node);
        }
        cluster.sync().await;
        cluster
    }

    async fn start_node(&self, index: usize) -> ManualNode {
        let name = index.to_string();
        let store = open_store(&self.directory.path().join(&name), index == 0);
        let member = Member {
            name,
            http: "127.0.0.1:1".to_owned(),
            peer: "127.0.0.1:2".to_owned(),
            metered: false,
            ephemeral: false,
            zone: String::new(),
            weight: 100,
            store_id: store.identity().store_id,
            version: String::new(),
            secret_fingerprints: Vec::new(),
        };
        let replica = MemberList::new(store.clone()).enter(&member).await;
        self.set_alive(MemberStatus {
            name: member.name,
            replica: replica.expect("the store writes"),
            http: member.http,
            peer: member.peer,
            version: String::new(),
            features: FeatureSet::ALL,
            secret_fingerprints: Vec::new(),
            leaf: false,
            ephemeral: false,
            alive: true,
            agrees: true,
            lag: None,
            last_heard: None,
            clock_offset_ms: None,
            condition: None,
            route: grapevine_cluster::Route::Direct,
            transfer: grapevine_cluster::TransferStatus::default(),
        });
        let clock = self.clock.clone();
        let checkpoints =
            Checkpoints::new(store.clone(), clock.clone(), TombstoneRetention::default());
        let checkpoints = Arc::new(checkpoints);
        checkpoints.begin().await.expect("the store writes");
        let options = ServiceOptions {
            clock,
            checkpoints: Some(checkpoints.clone()),
            token_wait: self.token_wait,
            ..super::server::service_options()
        };
        let service = Service::new(store.clone(), self.view.clone(), options);
        let state = HttpState::new(Arc::new(service), HttpLimits::default());
        ManualNode {
            store,
            checkpoints,
            http: HttpSide::start(state).await,
        }
    }

    fn set_alive(&self, status: MemberStatus) {
        let mut members = self.view.members.lock().expect("no holder panics");
        members.retain(|member| member.name != status.name);
        members.push(status);
    }

    pub(crate) async fn restart(&mut self, index: usize) {
        let store = &self.nodes[index].store;
        let ended = store.replica().expect("the node has written");
        store.close().await;
        self.nodes[index] = self.start_node(index).await;
        let members = MemberList::new(self.nodes[index].store.clone());
        members.remove(ended).await.expect("the store writes");
    }

    /// Gives every node all writes.
    pub(crate) async fn sync(&self) {
        for node in &self.nodes {
            for other in &self.nodes {
                node.pull(other).await;
            }
        }
    }

    /// Does what a healthy cluster does in `duration` without clients.
    pub(crate) async fn pause(&self, duration: Duration) {
        self.sync().await;
        for node in &self.nodes {
            node.checkpoint().await;
        }
        self.sync().await;
        self.clock.advance(duration);
        let pruned = self.nodes[0].checkpoints.prune(|_| true).await;
        pruned.expect("the store writes");
        self.sync().await;
        for node in &self.nodes {
            node.collect_garbage().await;
        }
    }
}

fn open_store(directory: &Path, is_ahead: bool) -> Store {
    let clock = ShiftedClock::default();
    if is_ahead {
        clock.advance(CLOCK_SKEW);
    }
    std::fs::create_dir_all(directory).expect("the directory can be made");
    Store::open(StoreOptions::new(directory, SCHEMA), Arc::new(clock)).expect("the store opens")
}

/// Copies what `store` lacks of some partitions. Returns the size of the deltas in bytes.
pub(crate) async fn pull(
    store: &Store,
    peer: &Store,
    includes: impl Fn(PartitionId) -> bool,
) -> usize {
    let mut bytes = Vec::new();
    let ours = store.snapshot();
    let theirs = peer.snapshot();
    let budget = DeltaBudget {
        entities: usize::MAX,
        bytes: usize::MAX,
    };
    for (partition, state) in ours.state().partitions().filter(|(id, _)| includes(*id)) {
        if state
            .vector
            .includes(&theirs.state().partition(partition).vector)
        {
            continue;
        }
        let page = theirs.delta(partition, &state.vector, None, budget);
        let page = page.expect("the store reads");
        let claim = Claim::Absorb {
            vector: page.vector,
            frontier: page.frontier.unwrap_or_default(),
        };
        let op = Op {
            partition,
            entities: page.entities,
            claim,
        };
        codec::encode_into(&op, &mut bytes).expect("the delta fits");
        apply(store, op, theirs.state().clock()).await;
    }
    bytes.len()
}

async fn apply(store: &Store, op: Op, announced: Timestamp) {
    let queued = store.enqueue(op, announced).await;
    let outcome = queued.expect("the store is open").await;
    outcome
        .expect("the writer runs")
        .expect("the operation is valid");
}
