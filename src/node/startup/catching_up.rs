//! Checks whether this node has caught up since its start.
//!
//! A node that was away answers requests at once, with the data that it has. This check tells load
//! balancers and coordinators when the node is as good as the others. Once a node has caught up, it
//! counts as caught up until it stops. If it falls behind later, only metrics show that, because
//! otherwise all nodes could become unready at once.

use std::{sync::Arc, time::Duration};

use grapevine_cluster::driver::PeerReport;
use grapevine_crdt::raw::VersionVector;
use grapevine_model::{Condition, PartitionSet};
use grapevine_store::Store;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{access::first_token::FirstAccessToken, context::NodeContext};

/// How often this is checked.
const CHECK_PERIOD: Duration = Duration::from_millis(100);

/// A check visits every member. So it pauses one period for so many members, up to [`MAX_PERIODS`].
const MEMBERS_PER_PERIOD: usize = 10;
const MAX_PERIODS: u32 = 10;
/// How long to wait for a link to peers that should be there according to gossip, the member list
/// or the settings.
const AWAITED_FOR: Duration = Duration::from_secs(10);

/// The reason why this node has not caught up. `None` once it has.
pub(crate) type CatchUpStatus = watch::Receiver<Option<String>>;

/// Checks whether this node has caught up.
pub(crate) struct CatchUp {
    pub(crate) node: Arc<NodeContext>,
    /// The result of [`received_writes`] before the first connection.
    pub(crate) writes_before: u64,
    /// True if the node has seeds, and had met its cluster before this start.
    pub(crate) expects_seeds: bool,
    /// With this token, the node has not caught up until it has a token.
    pub(crate) first_token: Option<FirstAccessToken>,
}

impl CatchUp {
    /// Starts to check, until this node has caught up or stops.
    pub(crate) fn start(self) -> CatchUpStatus {
        let first = Some("this node has just started".to_owned());
        let (sender, receiver) = watch::channel(first);
        let began = Instant::now();
        Arc::clone(&self.node).spawn(async move {
            loop {
                let reason = self.check(began.elapsed()).await;
                let is_done = reason.is_none();
                sender.send_replace(reason);
                if is_done {
                    self.log_writes_since(self.writes_before);
                    self.node.driver.set_phase(Condition::Healthy);
                    return self.log_reconnections().await;
                }
                let members = self.node.known().incarnations.len();
                let periods = u32::try_from(members / MEMBERS_PER_PERIOD).unwrap_or(u32::MAX);
                sleep(CHECK_PERIOD * periods.clamp(1, MAX_PERIODS)).await;
            }
        });
        receiver
    }

    /// Logs each time that this node has caught up after it had lost all its links.
    async fn log_reconnections(&self) {
        let mut links = self.node.driver.peers.up_changes();
        let mut alone_since = None;
        loop {
            if self.node.driver.peers.is_alone() {
                alone_since.get_or_insert_with(|| received_writes(&self.node.store));
            } else if let Some(writes_before) = alone_since {
                let peers = self.node.driver.peers.reachable().await;
                let linked: Vec<_> = peers.iter().filter(|peer| peer.status.up).collect();
                if linked.is_empty() || linked.into_iter().any(|peer| behind(peer).is_some()) {
                    sleep(5 * CHECK_PERIOD).await;
                    continue;
                }
                self.log_writes_since(writes_before);
                alone_since = None;
            }
            if links.changed().await.is_err() {
                return;
            }
        }
    }

    fn log_writes_since(&self, writes_before: u64) {
        let writes = received_writes(&self.node.store).saturating_sub(writes_before);
        // The vectors of a leaf with a scope also count the writes outside of it.
        let writes = (!self.node.store.identity().is_scoped()).then_some(writes);
        // The lock keeps this line before those of the stop.
        if let Ok(false) = self.node.stop_announced.lock().as_deref() {
            tracing::info!(writes, "this node has caught up");
        }
    }

    async fn check(&self, uptime: Duration) -> Option<String> {
        if !self.node.has_met_cluster() {
            return Some("this node has not met its cluster".to_owned());
        }
        let reports = self.node.driver.peers.reachable().await;
        let known = self.node.known();
        let up = || reports.iter().filter(|report| report.status.up);
        if let Some(behind) = sources(&self.node, &reports).find_map(behind) {
            return Some(behind);
        }
        if let unreported @ 1.. = self.node.checkpoints.unreported_partitions() {
            return Some(format!(
                "no replica of {unreported} partitions has responded yet"
            ));
        }
        if let Some(token) = &self.first_token
            && let Err(error) = token.add().await
        {
            return Some(format!("cannot add the first token: {error}"));
        }
        if uptime >= AWAITED_FOR {
            return None;
        }
        let ours = self.node.store.replica();
        let others = known
            .incarnations
            .iter()
            .filter(|incarnation| Some(**incarnation) != ours);
        let reachable = || reports.iter().filter(|peer| peer.status.is_reachable());
        let linked = |replica| reachable().any(|report| report.status.replica == replica);
        let silent = known.gossip.iter().filter(|peer| peer.alive);
        let silent = silent.filter(|peer| !linked(peer.replica)).count();
        let expected = self.expects_seeds || others.count() > 0 || !known.read;
        // With a layout, no node relays the data of another.
        let lacks_link =
            self.node.driver.shards().borrow().is_some() && reachable().any(|peer| !peer.status.up);
        if silent > 0 || lacks_link || (expected && up().next().is_none()) {
            return Some("not connected yet to a peer that should be there".to_owned());
        }
        None
    }
}

/// Returns true if this node is connected to its cluster, and has fetched all that it knows to
/// lack. Unlike [`CatchUpStatus`], this never holds for a node that is alone.
pub(crate) async fn has_downloaded(node: &NodeContext) -> bool {
    let reports = node.driver.peers.reachable().await;
    let mut sources = sources(node, &reports).peekable();
    node.has_met_cluster()
        && sources.peek().is_some()
        && sources.all(|peer| behind(peer).is_none() && peer.status.pending_bulk == 0)
}

/// Returns the connected peers, without those whose disk hangs: they may never respond.
fn sources<'a>(
    node: &NodeContext,
    reports: &'a [PeerReport],
) -> impl Iterator<Item = &'a PeerReport> {
    let conditions = node.driver.peers.conditions();
    let condition = move |peer: &PeerReport| conditions.get(&peer.info.as_ref()?.store).copied();
    reports
        .iter()
        .filter(move |peer| peer.status.up && condition(peer).is_none_or(Condition::can_commit))
}

/// Counts the writes to user data that this incarnation did not make.
pub(crate) fn received_writes(store: &Store) -> u64 {
    let snapshot = store.snapshot();
    let ours = store.replica();
    let partitions = snapshot
        .state()
        .partitions()
        .filter(|(id, _)| PartitionSet::USER.contains(*id));
    let counts = partitions.map(|(_, partition)| {
        let others = partition.vector.iter().filter(|(id, _)| Some(*id) != ours);
        others.collect::<VersionVector>().writes()
    });
    counts.fold(0, u64::saturating_add)
}

/// Returns what is still to be fetched from a peer, or `None`.
fn behind(report: &PeerReport) -> Option<String> {
    let name = report.info.as_ref().map_or("?", |info| info.name.as_str());
    if report.status.agrees {
        return None;
    }
    if !report.status.has_compared {
        return Some(format!("{name} has not reported yet what it holds"));
    }
    // Files can take hours on the link of a leaf.
    let pending = report.status.pending - report.status.pending_bulk;
    (pending > 0).then(|| format!("{pending} partitions are still to be fetched from {name}"))
}
