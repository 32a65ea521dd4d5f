//! Waits until the live members have passed a [`Barrier`]. A hub checks their reports, and a leaf
//! asks its hub to do so.

use std::{collections::BTreeSet, time::Duration};

use grapevine_cluster::{ClusterView, MemberStatus, Route};
use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::engine::{Barrier, BarrierKind};
use tokio::time::{Instant, sleep_until};

use crate::{
    context::NodeContext,
    leaf::hub_requests::{BarrierResult, request_barrier},
};

/// The longest pause between two checks, unless a check is slow.
const CHECK_PERIOD: Duration = Duration::from_millis(50);

/// Nodes react to some writes with writes of their own, for example when a member joins. So a
/// complete barrier waits this much longer for equal data.
const SETTLE_WITHIN: Duration = Duration::from_millis(500);

/// Waits at most `within`. The error has the live members that have not passed. It can be empty if
/// this node has not met its cluster, or if it leaves and no other member remains.
pub(crate) async fn wait(
    node: &NodeContext,
    view: &dyn ClusterView,
    kind: BarrierKind,
    within: Duration,
) -> Result<(), Vec<MemberStatus>> {
    let result = if node.driver.local().is_leaf {
        wait_at_leaf(node, view, kind, within).await
    } else {
        wait_at_hub(node, view, kind, within).await
    };
    let Err(pending) = result else {
        return Ok(());
    };
    let mut members = view.members().await;
    members.retain(|member| pending.contains(&member.replica));
    Err(members)
}

pub(crate) async fn wait_at_hub(
    node: &NodeContext,
    view: &dyn ClusterView,
    kind: BarrierKind,
    within: Duration,
) -> BarrierResult {
    let deadline = Instant::now() + within;
    let mut changes = node.driver.peers.changes();
    let (poll, _polling) = node.driver.barriers.poll();
    let mut barrier = Barrier::new(kind, poll);
    let mut completed = None;
    loop {
        changes.borrow_and_update();
        let now = Instant::now();
        let is_late = now >= deadline;
        let is_ready = has_joined(node, view, is_late).await;
        let Some((checked, status)) = node.driver.barriers.check(barrier).await else {
            // The node has stopped or left, so no member is alive for it.
            return if is_ready && kind == BarrierKind::Convergence {
                Ok(())
            } else {
                Err(BTreeSet::new())
            };
        };
        barrier = checked;
        let is_settled = status.is_complete
            && (status.is_exact
                || kind != BarrierKind::Convergence
                || now >= *completed.get_or_insert(now) + SETTLE_WITHIN);
        if is_settled || is_late {
            // A member stays alive for a moment after its link has ended.
            let members = view.known_members().await;
            let pending: BTreeSet<_> = members
                .iter()
                .filter(|member| member.alive && kind.waits_for(member.replica, member.leaf))
                .map(|member| member.replica)
                .filter(|member| !status.passed.contains(member))
                .collect();
            if is_ready && status.is_complete && pending.is_empty() {
                return match kind {
                    BarrierKind::Departure(leaver) if !has_receiver(&members, leaver) => {
                        Err(pending)
                    }
                    BarrierKind::Departure(_) | BarrierKind::Convergence => Ok(()),
                };
            }
            if is_late {
                return Err(pending);
            }
        }
        // In a large cluster, reports arrive all the time. Checks must leave time for sync.
        sleep_until(deadline.min(Instant::now() + now.elapsed())).await;
        tokio::select! {
            Ok(()) = changes.changed() => {}
            () = sleep_until(deadline.min(now + CHECK_PERIOD)) => {}
        }
    }
}

/// Returns true if a live hub keeps the writes of `leaver`. An ephemeral hub may soon lose them, so
/// it counts only in a cluster that has no other kind.
fn has_receiver(members: &[MemberStatus], leaver: ReplicaId) -> bool {
    let mut hubs = members.iter().filter(|member| !member.leaf);
    let all_ephemeral = hubs.clone().all(|hub| hub.ephemeral);
    hubs.any(|hub| hub.alive && hub.replica != leaver && (all_ephemeral || !hub.ephemeral))
}

async fn wait_at_leaf(
    node: &NodeContext,
    view: &dyn ClusterView,
    kind: BarrierKind,
    within: Duration,
) -> BarrierResult {
    let deadline = Instant::now() + within;
    let was_offline = live_peers(view).await.is_empty();
    loop {
        let left = deadline - Instant::now();
        let response = request_barrier(&node.driver.calls, kind, left).await;
        let is_late = Instant::now() >= deadline;
        let is_ready = has_joined(node, view, is_late).await;
        let pending = match response {
            Some(Ok(())) if is_ready => return Ok(()),
            Some(result) => result.err().unwrap_or_default(),
            None => {
                let hubs = live_peers(view).await;
                // A leaf that has just lost its hub may find another one.
                let is_alone = hubs.is_empty() && (was_offline || is_late);
                match kind {
                    BarrierKind::Convergence if is_alone && is_ready => return Ok(()),
                    BarrierKind::Convergence | BarrierKind::Departure(_) => hubs,
                }
            }
        };
        if is_late {
            return Err(pending);
        }
        sleep_until(deadline.min(Instant::now() + CHECK_PERIOD)).await;
    }
}

/// Returns the other members that this node knows to be alive.
pub(crate) async fn live_peers(view: &dyn ClusterView) -> BTreeSet<ReplicaId> {
    let members = view.known_members().await.into_iter();
    let peers = members.filter(|member| member.alive && member.route != Route::Local);
    peers.map(|member| member.replica).collect()
}

/// Returns false while this node cannot know who is alive. Directly after a start, it has no links
/// to the running members yet.
async fn has_joined(node: &NodeContext, view: &dyn ClusterView, is_late: bool) -> bool {
    view.unmet().is_none()
        && (is_late
            || view.catching_up().is_none()
            || !node.driver.peers.reachable_ids().await.is_empty())
}
