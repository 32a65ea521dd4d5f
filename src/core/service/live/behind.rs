//! Serves changes to a client that has seen writes which this node lacks (invariant 40).
//!
//! The client must ask for that, because it can get older values than it has. Each page names the
//! *awaited* positions: those whose writes are missing. The client sends them back, and so learns
//! when the writes have arrived or are lost.

use grapevine_model::{KeyRanges, Origin, PartitionSet, Position, Since};
use grapevine_positions::{begin_page, loss_count_of};

use crate::{Caller, Coordinator, CutView, Positions, Service, ServiceError};

/// Maximum number of awaited positions. Each node that a client loses can add one.
const MAX_AWAITED: usize = 8;

impl Service {
    /// Like [`Self::prepare_changes`], but returns those of `awaited` and `since` whose writes this
    /// node lacks. Fails with `gone` if no member has them.
    pub(super) async fn prepare_changes_behind(
        &self,
        caller: &Caller,
        since: Option<Since>,
        awaited: &[Since],
        selection: &KeyRanges,
    ) -> Result<Vec<Since>, ServiceError> {
        // A node that has just started knows too little about the other members.
        let is_ready = self.cluster.unmet().is_none() && self.cluster.catching_up().is_none();
        let selected = (PartitionSet::USER, selection);
        if since.is_none() || !awaited.is_empty() {
            self.prepare_changes(caller, None, selected).await?;
        }
        let mut missing = Vec::new();
        let awaited = &awaited[..awaited.len().min(MAX_AWAITED)];
        let positions = [awaited, since.as_slice()].concat();
        for (index, mut position) in positions.into_iter().enumerate() {
            if index < awaited.len() {
                // An earlier request has already waited for these writes.
                if is_ready && self.is_still_awaited(&position).await {
                    missing.push(position);
                    continue;
                }
            } else if !missing.is_empty() {
                // The base of a page cursor may be one of the awaited positions.
                position = Since::Position(*position.newest());
            }
            match self
                .prepare_changes(caller, Some(&position), selected)
                .await
            {
                Err(ServiceError::Behind { .. }) if is_ready => missing.push(position),
                Ok(()) if self.may_lack_last_writes(&position).await => missing.push(position),
                result => result?,
            }
        }
        missing.truncate(MAX_AWAITED);
        Ok(missing)
    }

    /// Returns true if this node lacks writes of `since` that a member may have.
    async fn is_still_awaited(&self, since: &Since) -> bool {
        let origin = since.newest().moment.origin;
        self.lacks_position(since) && self.require_all_heard(&[origin].into()).await.is_err()
    }

    /// With a layout, a position does not count the writes after the last checkpoint of its node.
    /// If that node is unreachable, it may be the only one that has them.
    async fn may_lack_last_writes(&self, since: &Since) -> bool {
        let positions = self.checkpoints.positions();
        let moment = since.newest().moment;
        if !self.is_sharded()
            || positions
                .includes(&positions.view(), moment)
                .unwrap_or(false)
        {
            return false;
        }
        let members = self.cluster.members().await;
        members
            .iter()
            .any(|member| !member.alive && Origin::from(member.replica) == moment.origin)
    }

    fn lacks_position(&self, since: &Since) -> bool {
        let positions = self.checkpoints.positions();
        let view = positions.view();
        if view.is_sharded() {
            let coordinator = Coordinator::new(self);
            return coordinator.lacking_for(&view, since, since.base(), PartitionSet::USER) > 0;
        }
        let ours = self.store.replica().map(Origin::from);
        let rows = &*view.snapshot;
        loss_count_of(since.newest()).is_some()
            || Positions::lacking(since.newest(), &view.state) > 0
            || !Positions::can_resolve(positions.reader(), since, rows, &view.state, ours)
                .unwrap_or(false)
    }

    /// Returns `since`, or the start of its reading if `view` lacks writes of the earlier pages.
    pub(super) fn resumable_position(
        &self,
        (view, position): &(CutView, Position),
        since: Since,
    ) -> Option<Since> {
        let reader = self.checkpoints.positions().reader();
        let now = (&view.state, *position);
        if begin_page(reader, &*view.snapshot, now, Some(since)).is_ok() {
            return Some(since);
        }
        let newest = *since.newest();
        since.base().map(|upto| Since::Completed { upto, newest })
    }
}
