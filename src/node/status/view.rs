//! The state of the cluster, as this node knows it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_cluster::{
    Absence, ClusterControl, ClusterView, ForgetError, Health, LeaveError, Member, MemberListError,
    MemberStatus, MemberView, NodeStatus, RefusedStatus, Route, TransferStatus,
    driver::{Driver, PeerReport},
    lost_writes_warning,
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{FeatureSet, LeafId};
use grapevine_sync::engine::BarrierKind;
use grapevine_telemetry::metrics::Exposition;

use super::{
    barrier,
    metrics::{self, WorkerMetrics},
};
use crate::{
    access::secret_file::hub_key_warning,
    context::{KnownMembers, NodeContext, read_member_list},
    leaf::{hub_requests::fetch_hub_view, unsent::UnsentWrites},
    membership::{reachability::Reachability, takeover::Takeover},
    startup::{
        catching_up::{CatchUpStatus, has_downloaded},
        seed_check::SeedCheck,
    },
};

/// A member still counts as alive for this long after its links have ended. Links are made again
/// at once when the cluster secret changes, for example.
const RECONNECT_WITHIN: Duration = Duration::from_secs(1);

/// The view of the cluster from this node.
pub(crate) struct NodeView {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) started: Instant,
    pub(crate) metrics: WorkerMetrics,
    pub(crate) seeds: Arc<SeedCheck>,
    pub(crate) catching_up: CatchUpStatus,
    pub(crate) takeover: Arc<Takeover>,
    pub(crate) reachability: Arc<Reachability>,
    /// `None` on a hub.
    pub(crate) unsent: Option<Arc<UnsentWrites>>,
}

#[async_trait::async_trait]
impl MemberView for NodeView {
    async fn members(&self) -> Vec<MemberStatus> {
        let mut members = self.known_members().await;
        self.complete_from_hub(&mut members).await;
        members
    }

    async fn possibly_live_members(&self) -> Vec<MemberStatus> {
        let mut members = self.known_members().await;
        if self.complete_from_hub(&mut members).await {
            members.retain(|member| member.alive);
        }
        members
    }

    async fn known_members(&self) -> Vec<MemberStatus> {
        let known = self.read_members().await;
        let mut members = self.member_statuses(&known, &self.node.driver.peers.all().await);
        if let Some(ourselves) = members
            .iter_mut()
            .find(|member| member.route == Route::Local)
        {
            ourselves.transfer.lacks_copy = self.node.driver.lacks_copy().await;
        }
        if let Some(unsent) = &self.unsent
            && self.node.driver.peers.is_alone()
        {
            // The last report of a hub may be old, or from before the start of this leaf.
            let unsent = unsent.count();
            for hub in members.iter_mut().filter(|member| !member.leaf) {
                hub.lag = hub.lag.into_iter().chain(unsent).min();
            }
        }
        members
    }

    async fn reachable_members(&self) -> Vec<MemberStatus> {
        let peers = self.node.driver.peers.reachable().await;
        let mut members = self.member_statuses(&self.node.known(), &peers);
        members.retain(|member| member.alive);
        members
    }

    fn driver(&self) -> Option<&Driver> {
        Some(&self.node.driver)
    }
}

#[async_trait::async_trait]
impl ClusterView for NodeView {
    fn node(&self) -> NodeStatus {
        NodeStatus {
            name: self.node.config.name.clone(),
            cluster: self.node.config.cluster.clone(),
            replica: self.node.store.replica(),
            http: self.node.driver.local().http.clone(),
            peer: self.node.driver.local().peer.clone(),
            discovers: self.node.config.discover,
            root: self.node.store.snapshot().state().root(),
            uptime: self.started.elapsed(),
        }
    }

    fn is_leaving(&self) -> bool {
        self.node.is_leaving()
    }

    fn clock_fault(&self) -> Option<String> {
        self.node.driver.clock.fault()
    }

    fn unmet(&self) -> Option<String> {
        self.seeds.unmet()
    }

    async fn unjoined_seed(&self) -> Option<String> {
        let list = read_member_list(&self.node.member_list).await;
        if self.node.config.new_cluster || list.is_ok_and(|list| list.into_stores().len() > 1) {
            return None;
        }
        for seed in &self.node.config.seeds {
            if self.node.driver.calls.identify(seed).await != Ok(None) {
                return Some(seed.clone());
            }
        }
        None
    }

    fn catching_up(&self) -> Option<String> {
        self.catching_up.borrow().clone()
    }

    fn probe_peers(&self) {
        self.node.driver.peers.probe_all();
    }
}

#[async_trait::async_trait]
impl ClusterControl for NodeView {
    async fn health(&self) -> Health {
        self.node.driver.health().await
    }

    async fn absent_members(&self) -> Vec<(MemberStatus, Absence)> {
        let known = self.read_members().await;
        let now_ms = self.node.clock.unix_ms();
        let store_id = self.node.store.identity().store_id;
        let others = known
            .still_absent()
            .filter(|(_, absence)| absence.member.store_id != store_id);
        let with_status = |(replica, absence): (&ReplicaId, &Absence)| {
            let silent_ms = now_ms.saturating_sub(absence.last_contact_ms);
            let status = MemberStatus {
                last_heard: Some(Duration::from_millis(silent_ms)),
                ..listed_member(*replica, &absence.member)
            };
            (status, absence.clone())
        };
        others.map(with_status).collect()
    }

    async fn forget(&self, replica: ReplicaId) -> Result<(), ForgetError> {
        if self.node.driver.local().is_leaf {
            return Err(ForgetError::Leaf);
        }
        let failed = |error: MemberListError| ForgetError::MemberList(error.to_string());
        let member_list = read_member_list(&self.node.member_list)
            .await
            .map_err(failed)?;
        if !member_list.incarnations().contains(&replica)
            && !member_list.absent.contains_key(&replica)
        {
            return Err(ForgetError::Unknown);
        }
        let members = self.members().await;
        let is_alive = |member: &MemberStatus| member.replica == replica && member.alive;
        if members.iter().any(is_alive) {
            return Err(ForgetError::Alive);
        }
        self.node.member_list.evict(replica).await.map_err(failed)
    }

    async fn leave(&self, wait: Duration) -> Result<(), LeaveError> {
        self.node.leave(self, wait).await
    }

    async fn namesakes(&self) -> BTreeMap<String, BTreeSet<ReplicaId>> {
        match read_member_list(&self.node.member_list).await {
            Ok(listed) => listed.namesakes(),
            Err(error) => {
                tracing::warn!(%error, "cannot read the member list");
                BTreeMap::new()
            }
        }
    }

    fn refused(&self) -> Vec<RefusedStatus> {
        self.node.driver.refused()
    }

    fn membership_warnings(&self) -> Vec<String> {
        let mut warnings = self.node.known().copy_warnings.clone();
        warnings.extend(self.node.eviction_status.borrow().warnings());
        warnings.extend(self.revocation().map(str::to_owned));
        let known = self.node.known();
        warnings.extend(lost_writes_warning(
            &self.node.store,
            known.member_list.values(),
        ));
        warnings.extend(self.node.driver.hub_warning());
        warnings.extend(self.node.driver.clock.warning());
        warnings.extend(self.reachability.warning());
        warnings.extend(hub_key_warning(&self.node));
        warnings
    }

    fn future_timestamps_error(&self) -> Option<String> {
        let Driver { clock, peers, .. } = &self.node.driver;
        clock.future_timestamps_error(peers.is_alone())
    }

    async fn has_downloaded(&self) -> bool {
        has_downloaded(&self.node).await
    }

    fn missing_partitions(&self) -> Option<String> {
        let is_alone = self.node.known().incarnations.len() <= 1;
        match self.node.driver.shards().borrow().as_deref() {
            Some(map) => self.takeover.missing_partitions(map),
            None => self.takeover.awaited_members().filter(|_| is_alone),
        }
    }

    fn partition_bytes(&self) -> Vec<u64> {
        let count = self.metrics.census.lock().expect("no holder panics");
        let bytes = count.as_ref().map(|count| count.partition_bytes.clone());
        bytes.unwrap_or_default()
    }

    async fn measure(&self, out: &mut Exposition) {
        metrics::export(&self.node, &self.metrics, self, out).await;
    }

    async fn converged(&self, wait: Duration) -> Result<(), Vec<MemberStatus>> {
        barrier::wait(&self.node, self, BarrierKind::Convergence, wait).await
    }
}

impl NodeView {
    async fn read_members(&self) -> Arc<KnownMembers> {
        let mut known = self.node.known();
        match read_member_list(&self.node.member_list).await {
            Ok(listed) => Arc::make_mut(&mut known).set_member_list(listed),
            Err(error) => {
                tracing::warn!(%error, "cannot read the member list; using the last known one");
            }
        }
        known
    }

    /// At a leaf, adds the state of the members that only its hub knows. Returns false if their
    /// state stays unknown.
    async fn complete_from_hub(&self, members: &mut [MemberStatus]) -> bool {
        let is_known = |member: &MemberStatus| matches!(member.route, Route::Local | Route::Direct);
        if !self.node.driver.local().is_leaf || members.iter().all(is_known) {
            return true;
        }
        let Some(view) = fetch_hub_view(&self.node.driver.calls).await else {
            return false;
        };
        let has_all_data = !self.node.store.identity().is_scoped();
        view.apply(has_all_data.then(|| self.node().root), members);
        true
    }

    /// Combines the member list and the reports into one list, sorted by name. It includes
    /// connected nodes that are not on the member list yet.
    fn member_statuses(&self, known: &KnownMembers, reports: &[PeerReport]) -> Vec<MemberStatus> {
        let mut members: BTreeMap<ReplicaId, MemberStatus> = BTreeMap::new();
        for (replica, member) in &known.member_list {
            members.insert(*replica, listed_member(*replica, member));
        }
        for info in reports.iter().filter_map(|report| report.info.as_ref()) {
            let entry = || unheard_member(info.replica, &info.name, &info.http, &info.peer);
            let member = members.entry(info.replica).or_insert_with(entry);
            member.leaf = info.is_leaf;
            member.ephemeral = info.ephemeral;
        }
        let traffic = self.node.driver.traffic_by_peer();
        let conditions = self.node.driver.peers.conditions();
        for report in reports {
            let status = &report.status;
            let name = |relay| {
                members
                    .get(relay)
                    .map_or_else(|| relay.to_string(), |member| member.name.clone())
            };
            let route = match status.relays.as_deref() {
                None if status.bundle.is_some() => Route::Bundle,
                None => Route::Unreachable,
                Some([]) => Route::Direct,
                Some(relays) => Route::Relayed(relays.iter().map(name).collect()),
            };
            let Some(member) = members.get_mut(&status.replica) else {
                continue;
            };
            let traffic = traffic.get(&member.name).copied().unwrap_or_default();
            member.condition = report
                .info
                .as_ref()
                .and_then(|info| conditions.get(&info.store).copied());
            member.agrees = status.agrees;
            // A vector also counts the writes outside a scope, so only a zero is exact.
            let to_scoped = LeafId::is_scoped(status.replica);
            let from_hub = self.node.store.identity().is_scoped();
            let lag = status.backlog.map(|backlog| backlog.outgoing);
            member.lag = lag.filter(|writes| !to_scoped || *writes == 0);
            let missing = status.backlog.map(|backlog| backlog.incoming);
            let remaining_ms = status.remaining_ms.filter(|_| !to_scoped && !from_hub);
            member.clock_offset_ms = report.clock_offset_ms;
            member.last_heard = status.last_heard_ms.map(Duration::from_millis);
            member.alive = member
                .last_heard
                .is_some_and(|away| away < RECONNECT_WITHIN);
            member.route = route;
            member.transfer = TransferStatus {
                bytes_in: traffic.bytes_in,
                bytes_out: traffic.bytes_out,
                missing: missing.filter(|writes| !from_hub || *writes == 0),
                remaining: remaining_ms.map(Duration::from_millis),
                stalled: status.is_stalled,
                lacks_copy: status.lacks_copy,
                behind: status.behind_ms.map(Duration::from_millis),
            };
        }
        // A failed commit ends the incarnation. Until a write succeeds, the member list still has
        // the entry of that one.
        let store_id = self.node.store.identity().store_id;
        let last_entry = || {
            let mut entries = known.member_list.iter();
            let (replica, _) = entries.rfind(|(_, member)| member.store_id == store_id)?;
            Some(*replica)
        };
        if let Some(replica) = self.node.store.replica().or_else(last_entry) {
            let local = self.node.driver.local();
            let listed = members.remove(&replica);
            let ourselves = MemberStatus {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                features: self.node.config.features,
                secret_fingerprints: listed.map_or_default(|member| member.secret_fingerprints),
                leaf: local.is_leaf,
                ephemeral: local.ephemeral,
                alive: true,
                condition: conditions.get(&store_id).copied(),
                agrees: true,
                lag: Some(0),
                last_heard: Some(Duration::ZERO),
                clock_offset_ms: Some(0),
                route: Route::Local,
                ..unheard_member(replica, &local.name, &local.http, &local.peer)
            };
            members.insert(replica, ourselves);
        }
        let mut members: Vec<_> = members.into_values().collect();
        members.sort_by(|one, other| (&one.name, one.replica).cmp(&(&other.name, other.replica)));
        members
    }
}

/// Returns the status of a member of which only its entry is known.
fn listed_member(replica: ReplicaId, member: &Member) -> MemberStatus {
    MemberStatus {
        version: member.version.clone(),
        features: member.features,
        leaf: member.is_leaf,
        ephemeral: member.ephemeral,
        secret_fingerprints: member.secret_fingerprints.clone(),
        ..unheard_member(replica, &member.name, &member.http, &member.peer)
    }
}

/// Returns the status of a member that has not been heard from.
fn unheard_member(replica: ReplicaId, name: &str, http: &str, peer: &str) -> MemberStatus {
    MemberStatus {
        name: name.to_owned(),
        replica,
        http: http.to_owned(),
        peer: peer.to_owned(),
        version: String::new(),
        features: FeatureSet::ALL,
        secret_fingerprints: Vec::new(),
        leaf: false,
        ephemeral: false,
        alive: false,
        condition: None,
        agrees: false,
        lag: None,
        last_heard: None,
        clock_offset_ms: None,
        route: Route::Unreachable,
        transfer: TransferStatus::default(),
    }
}
