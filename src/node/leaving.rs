//! Removes this node from the cluster for good.
//!
//! The order matters. First, the node refuses writes, so its data no longer changes. Then it waits
//! until all live members hold its data. Then it removes its entry from the member list, and waits
//! until they hold that too. Finally, it ends its links and its gossip. So a node that leaves in
//! time loses no data.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    time::{Duration, Instant},
};

use grapevine_cluster::{
    ClusterView, Gossip, LeaveError, MemberList, MemberStatus, driver::Driver,
};
use grapevine_model::PartitionSet;
use tokio::time::sleep;

/// How often the members are compared again during the wait.
const ASK_PERIOD: Duration = Duration::from_millis(50);

const MEMBER: u8 = 0;
const LEAVING: u8 = 1;
const LEFT: u8 = 2;

/// The state that all parts of this node share: member, leaving or left. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaveState(Arc<AtomicU8>);

impl LeaveState {
    /// Returns true if the node is leaving or has left.
    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::SeqCst) != MEMBER
    }

    fn begin(&self) -> bool {
        let order = Ordering::SeqCst;
        let begun = self.0.compare_exchange(MEMBER, LEAVING, order, order);
        begun.is_ok()
    }

    fn end(&self, left: bool) {
        let state = if left { LEFT } else { MEMBER };
        self.0.store(state, Ordering::SeqCst);
    }
}

/// Makes the node a member again when dropped, unless it has left. The client's request may be
/// cancelled before the end.
struct LeaveAttempt<'a>(&'a LeaveState);

impl Drop for LeaveAttempt<'_> {
    fn drop(&mut self) {
        if self.0.0.load(Ordering::SeqCst) == LEAVING {
            self.0.end(false);
        }
    }
}

/// The parts of the node that leaving needs.
pub(super) struct Departure<'a> {
    pub(super) view: &'a dyn ClusterView,
    pub(super) leaving: &'a LeaveState,
    pub(super) member_list: &'a MemberList,
    pub(super) driver: &'a Driver,
    pub(super) gossip: &'a Arc<Gossip>,
}

impl Departure<'_> {
    /// Leaves the cluster within `wait`.
    pub(super) async fn run(&self, wait: Duration) -> Result<(), LeaveError> {
        if !self.leaving.begin() {
            return Err(LeaveError::Leaving);
        }
        let _attempt = LeaveAttempt(self.leaving);
        let deadline = Instant::now() + wait;
        let _polling = self.driver.poll();
        self.wait_for_handover(deadline).await?;
        let Some(replica) = self.view.node().replica else {
            return Err(LeaveError::Alone);
        };
        let removed = self.member_list.remove(replica).await;
        removed.map_err(|error| LeaveError::MemberList(error.to_string()))?;
        // If this fails, `membership` adds the entry again.
        self.wait_for_handover(deadline).await?;
        self.leaving.end(true);
        self.driver.shutdown().await;
        self.gossip.shutdown().await;
        tracing::warn!(%replica, "this node has left its cluster");
        Ok(())
    }

    /// Refuses to leave with partitions, of which the other members may have no copy.
    fn check_partitions(&self) -> Result<(), LeaveError> {
        let Some(map) = self.driver.shards().borrow().clone() else {
            return Ok(());
        };
        let stored = map.nodes.get(&map.local);
        let stored = stored.map(|node| node.present.union(node.bootstrapping));
        let partitions = map
            .layout
            .partitions_of(map.local)
            .union(stored.unwrap_or_default());
        if partitions.intersection(PartitionSet::USER).is_empty() {
            Ok(())
        } else {
            Err(LeaveError::HasPartitions)
        }
    }

    /// Waits until every live member holds what this node holds.
    async fn wait_for_handover(&self, deadline: Instant) -> Result<(), LeaveError> {
        loop {
            let ours = self.view.node().replica;
            let members = self.view.members().await;
            let others = members.iter();
            let others = others.filter(|member| member.alive && Some(member.replica) != ours);
            let others: Vec<&MemberStatus> = others.collect();
            if others.is_empty() {
                return Err(LeaveError::Alone);
            }
            let behind = others.into_iter().filter(|member| member.lag != Some(0));
            let behind: Vec<String> = behind.map(|member| member.name.clone()).collect();
            if behind.is_empty() {
                return self.check_partitions();
            }
            if Instant::now() >= deadline {
                return Err(LeaveError::Behind(behind));
            }
            sleep(ASK_PERIOD).await;
        }
    }
}
