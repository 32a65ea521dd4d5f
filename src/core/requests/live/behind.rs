//! Serves changes to a client that has seen writes which this node lacks (invariant 40).
//!
//! The client must ask for that, because it can get older values than it has. Each page names the
//! *awaited* positions: those whose writes are missing. The client sends them back, and so learns
//! when the writes have arrived or are lost.

use grapevine_data::{Caller, ServiceError};
use grapevine_model::{KeyRanges, PartitionSet, Position, Since};
use grapevine_positions::{CutView, begin_page};

use crate::ChangeReads;

/// Maximum number of awaited positions. Each node that a client loses can add one.
const MAX_AWAITED: usize = 8;

impl ChangeReads {
    /// Like [`Self::prepare`], but returns those of `awaited` and `since` whose writes this
    /// node lacks. Fails with `gone` if no member has them.
    pub(super) async fn prepare_behind(
        &self,
        caller: &Caller,
        since: Option<Since>,
        awaited: &[Since],
        selection: &KeyRanges,
    ) -> Result<Vec<Since>, ServiceError> {
        // A node that has just started knows too little about the other members.
        let is_ready =
            self.local.cluster.unmet().is_none() && self.local.cluster.catching_up().is_none();
        if since.is_none() || !awaited.is_empty() {
            self.prepare(caller, None, PartitionSet::USER, selection)
                .await?;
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
                .prepare(caller, Some(&position), PartitionSet::USER, selection)
                .await
            {
                Err(ServiceError::Behind { .. }) if is_ready => missing.push(position),
                Ok(())
                    if self
                        .replicas
                        .current()
                        .may_lack_last_writes(&position)
                        .await =>
                {
                    missing.push(position);
                }
                result => result?,
            }
        }
        missing.truncate(MAX_AWAITED);
        Ok(missing)
    }

    /// Returns true if this node lacks writes of `since` that a member may have.
    async fn is_still_awaited(&self, since: &Since) -> bool {
        let origin = since.newest().moment.origin;
        let view = self.local.checkpoints.positions().view();
        self.replicas.for_view(&view).lacks_position(&view, since)
            && self
                .local
                .require_all_heard(&[origin].into())
                .await
                .is_err()
    }

    /// Returns `since`, or the start of its reading if `view` lacks writes of the earlier pages.
    pub(super) fn resumable_position(
        &self,
        (view, position): &(CutView, Position),
        since: Since,
    ) -> Option<Since> {
        let reader = self.local.checkpoints.positions().reader();
        let now = (&view.state, *position);
        if begin_page(reader, &*view.snapshot, now, Some(since)).is_ok() {
            return Some(since);
        }
        let newest = *since.newest();
        since.base().map(|upto| Since::Completed { upto, newest })
    }
}
