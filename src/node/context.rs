//! The parts of a node that its background tasks and its view of the cluster share.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use grapevine_cluster::{
    Absence, Eviction, FoundHubs, Gossip, GossipPeer, Member, MemberList, MemberListError,
    MemberListSnapshot,
    driver::{Driver, Hub},
};
use grapevine_config::NodeConfig;
use grapevine_crdt::raw::ReplicaId;
use grapevine_secret::{Keyring, SecretFile};
use grapevine_service::Checkpoints;
use grapevine_store::Store;
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::{clock::WallClock, future::BoxFuture};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    membership::eviction::status::EvictionStatus,
    workers::worker::{Worker, blocking},
};

/// Adds the metrics of a feature.
type ExportMetrics = Box<dyn Fn(&mut Exposition) + Send + Sync>;

/// The running parts below the service.
pub(super) struct NodeContext {
    pub(super) config: NodeConfig,
    pub(super) clock: Arc<dyn WallClock>,
    pub(super) store: Store,
    pub(super) checkpoints: Arc<Checkpoints>,
    pub(super) keyring: Keyring,
    pub(super) secret_file: Option<Arc<SecretFile>>,
    pub(super) member_list: MemberList,
    pub(super) driver: Driver,
    pub(super) gossip: Gossip,
    /// They begin as those of `config`, and can change while the node runs.
    pub(super) seeds: watch::Sender<Vec<String>>,
    /// The hubs that discovery has found. They are dialled like seeds, but found no cluster.
    pub(super) found_hubs: watch::Sender<FoundHubs>,
    /// The result of the last round of `membership`.
    pub(super) known: watch::Sender<Arc<KnownMembers>>,
    pub(super) eviction_status: watch::Sender<EvictionStatus>,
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

    /// Returns true if the node waits for other nodes: it has seeds, or uses discovery and has not
    /// met its cluster.
    pub(super) fn expects_peers(&self) -> bool {
        !self.seeds.borrow().is_empty() || (self.config.discover && !self.has_met_cluster())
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
    /// See [`MemberListSnapshot::absent`].
    pub(super) absent: BTreeMap<ReplicaId, Absence>,
    pub(super) gossip: Vec<GossipPeer>,
    /// The warnings about members that have copies of one data directory.
    pub(super) copy_warnings: Vec<String>,
    /// True once the member list has been read.
    pub(super) read: bool,
}

impl KnownMembers {
    /// Returns the addresses that only leaves have. Gossip may remember an earlier one,
    /// from the time before a member became a leaf.
    pub(super) fn leaf_addresses(&self) -> BTreeSet<String> {
        let mut addresses = BTreeSet::new();
        for member in self.member_list.values().filter(|member| member.is_leaf) {
            let earlier = self.gossip.iter().filter(|peer| peer.name == member.name);
            addresses.extend(earlier.map(|peer| peer.peer.clone()));
            addresses.insert(member.peer.clone());
        }
        for member in self.member_list.values().filter(|member| !member.is_leaf) {
            addresses.remove(&member.peer);
        }
        addresses
    }

    /// Returns the hubs of the member list, and those that only gossip knows so far.
    pub(super) fn hubs(&self) -> BTreeMap<ReplicaId, Hub> {
        let hub = |address: &String, store| Hub {
            address: address.clone(),
            store,
        };
        let names: BTreeSet<_> = self
            .member_list
            .values()
            .map(|member| &member.name)
            .collect();
        let unlisted = self
            .gossip
            .iter()
            .filter(|peer| !names.contains(&peer.name));
        let unlisted = unlisted.map(|peer| (peer.replica, hub(&peer.peer, None)));
        let listed = self
            .member_list
            .iter()
            .filter(|(_, member)| !member.is_leaf);
        let listed =
            listed.map(|(replica, member)| (*replica, hub(&member.peer, Some(member.store_id))));
        unlisted.chain(listed).collect()
    }

    /// See [`Member::is_dialled_as`].
    pub(super) fn has_same_address(&self, ours: &Member, member: &Member) -> bool {
        member.is_dialled_as(&ours.name, &ours.peer, self.member_list.values()) && !ours.is_leaf
    }

    /// Returns true if the node with the entry `ours` replaces `member`: that had the same name and
    /// address, but another store, for example because its directory was lost.
    pub(super) fn replaces(&self, ours: &Member, member: &Member) -> bool {
        member.store_id != ours.store_id && self.has_same_address(ours, member)
    }

    pub(super) fn evictions_of(&self, store: uuid::Uuid) -> impl Iterator<Item = &Eviction> {
        let evictions = self.evictions.iter();
        evictions.filter(move |eviction| eviction.store == store)
    }

    /// Returns the absent members, without those that are returning.
    pub(super) fn still_absent(&self) -> impl Iterator<Item = (&ReplicaId, &Absence)> {
        let members = self.member_list.values();
        let stores: BTreeSet<_> = members.map(|member| member.store_id).collect();
        let absent = self.absent.iter();
        absent.filter(move |(_, absence)| !stores.contains(&absence.member.store_id))
    }

    pub(super) fn set_member_list(&mut self, listed: MemberListSnapshot) {
        self.incarnations = listed.incarnations();
        self.evictions = listed.evictions;
        self.absent = listed.absent;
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
