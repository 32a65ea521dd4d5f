//! The parts of a node that its background tasks and its view of the cluster share.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use grapevine_cluster::{
    Eviction, Gossip, GossipPeer, Member, MemberList, MemberListError, MemberListSnapshot,
    driver::Driver,
};
use grapevine_config::NodeConfig;
use grapevine_crdt::raw::ReplicaId;
use grapevine_secret::Keyring;
use grapevine_service::Checkpoints;
use grapevine_store::Store;
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::{clock::WallClock, future::BoxFuture};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::worker::{Worker, blocking};

/// Adds the metrics of a feature.
type ExportMetrics = Box<dyn Fn(&mut Exposition) + Send + Sync>;

/// The running parts below the service.
pub(super) struct NodeContext {
    pub(super) config: NodeConfig,
    pub(super) clock: Arc<dyn WallClock>,
    pub(super) store: Store,
    pub(super) checkpoints: Arc<Checkpoints>,
    pub(super) keyring: Keyring,
    pub(super) member_list: MemberList,
    pub(super) driver: Driver,
    pub(super) gossip: Gossip,
    /// They begin as those of `config`, and can change while the node runs.
    pub(super) seeds: watch::Sender<Vec<String>>,
    /// The result of the last round of `membership`.
    pub(super) known: watch::Sender<Arc<KnownMembers>>,
    pub(super) feature_metrics: OnceLock<ExportMetrics>,
    /// True if the node is leaving its cluster, or has left.
    pub(super) leaving: AtomicBool,
    /// True once the node has announced its stop. It may still finish requests then.
    pub(super) stop_announced: Mutex<bool>,
    /// Ends the `tasks`.
    pub(super) stopping: CancellationToken,
    pub(super) tasks: TaskTracker,
}

impl NodeContext {
    pub(super) fn known(&self) -> Arc<KnownMembers> {
        Arc::clone(&self.known.borrow())
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::SeqCst)
    }

    pub(super) fn has_met_cluster(&self) -> bool {
        self.store.snapshot().state().has_met_cluster()
    }

    /// Runs `task` until it ends or the node stops.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // With a box, the code that runs a task is compiled only once.
        let task: BoxFuture<'static, ()> = Box::pin(task);
        let task = self.stopping.clone().run_until_cancelled_owned(task);
        self.tasks.spawn(task);
    }

    /// Runs `worker` until the node stops, which can be in the middle of a round.
    pub(super) fn spawn_worker(&self, worker: impl Worker) {
        self.spawn(async move {
            loop {
                worker.wait_for_work().await;
                if let Err(error) = worker.round().await {
                    tracing::warn!(%error, "{}", worker.failure());
                }
            }
        });
    }
}

/// The known members.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownMembers {
    pub(super) member_list: BTreeMap<ReplicaId, Member>,
    /// All incarnations on the list, including those whose entries cannot be read.
    pub(super) incarnations: BTreeSet<ReplicaId>,
    pub(super) evictions: Vec<Eviction>,
    pub(super) gossip: Vec<GossipPeer>,
    /// True once the member list has been read.
    pub(super) read: bool,
}

impl KnownMembers {
    /// Returns the addresses that only metered members have. Gossip may remember an earlier one,
    /// from the time before a member became metered.
    pub(super) fn metered_addresses(&self) -> BTreeSet<String> {
        let mut addresses = BTreeSet::new();
        for member in self.member_list.values().filter(|member| member.metered) {
            let earlier = self.gossip.iter().filter(|peer| peer.name == member.name);
            addresses.extend(earlier.map(|peer| peer.peer.clone()));
            addresses.insert(member.peer.clone());
        }
        for member in self.member_list.values().filter(|member| !member.metered) {
            addresses.remove(&member.peer);
        }
        addresses
    }

    pub(super) fn set_member_list(&mut self, listed: MemberListSnapshot) {
        self.incarnations = listed.incarnations();
        self.evictions = listed.evictions;
        self.member_list = listed.members;
        self.read = true;
    }
}

/// Reads the member list on a thread for blocking work.
pub(super) async fn read_member_list(
    member_list: &MemberList,
) -> Result<MemberListSnapshot, MemberListError> {
    let member_list = member_list.clone();
    Ok(blocking(move || member_list.read()).await?)
}
