//! The writes that a replica must have before it runs a call: a coordinator finds those of a
//! session, and the replica waits for them.

use std::fmt::Debug;

use grapevine_cluster::calls::{Call, Handler};
use grapevine_crdt::raw::Dot;
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{Moment, PartitionSet, SessionToken};
use grapevine_positions::CutView;
use grapevine_requests::{MAX_CHARS_LACKING, ServiceCall, Session, behind, missing_writes};
use grapevine_store::{RequiredWrites, Snapshot};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{Coordinator, ReadServer, origin::Origin};

/// Waits until a replica has the writes of a session, within the limits of its client.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SessionCall {
    origin: Origin,
    needs: RequiredWrites,
}

impl Call for SessionCall {
    const NAME: &'static str = "session";
    /// The store of the replica, and the partitions in which it has the writes.
    type Response = (Uuid, PartitionSet);
    type Error = ServiceError;
}

impl ServiceCall for SessionCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        vec![&mut self.needs]
    }
}

impl Handler<SessionCall> for ReadServer {
    async fn handle(&self, call: SessionCall) -> Result<(Uuid, PartitionSet), ServiceError> {
        let caller = call.origin.caller(&self.clients);
        let partitions = call.needs.partitions();
        self.wait_for_required(&caller, partitions, &call.needs)
            .await?;
        Ok((self.local.store.identity().store_id, partitions))
    }
}

impl Coordinator {
    /// Waits until replicas have the writes in `needs` that this node has not heard of. A client
    /// can invent such writes, and a read that waited for them would hold permits that all clients
    /// share. Partitions without a replica are left out.
    pub(crate) async fn verify_writes(
        &self,
        caller: &Caller,
        needs: &RequiredWrites,
    ) -> Result<(), ServiceError> {
        if needs.0.is_empty() {
            return Ok(());
        }
        let known = self.local.checkpoints.positions().view().state;
        let unknown = needs.0.iter().filter(|(id, vector)| {
            !known.partition(**id).vector.includes(vector)
                && !self.router.candidates(**id).is_empty()
        });
        let unknown = unknown.map(|(id, _)| *id).collect();
        let call = |partitions| SessionCall {
            origin: Origin::new(caller, None),
            needs: needs.within(partitions),
        };
        for (store, partitions) in self.call_replicas(unknown, call).await? {
            for (partition, vector) in needs.within(partitions).0 {
                let dots = vector.iter().map(|(replica, seq)| Dot::new(replica, seq));
                self.router.known.record_write(store, partition, dots);
            }
        }
        Ok(())
    }

    /// Returns the writes of `session` to `partitions`. Also makes sure that the
    /// next token of the session is short enough.
    pub(crate) async fn required_writes(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<RequiredWrites, ServiceError> {
        let Some(token) = &session.token else {
            return Ok(RequiredWrites::default());
        };
        if session.is_long {
            let excess = |view: &CutView| self.excess(token, view);
            let waited = self.wait_for_cut(caller, PartitionSet::USER, excess).await;
            waited.map_err(|missing| behind(missing_writes(missing)))?;
        }
        self.resolve_token(caller, token, partitions).await
    }

    /// Returns the writes to `partitions` that the dots and the moments of `token` stand for. Waits
    /// for the checkpoints of the moments, for a limited time.
    pub async fn resolve_token(
        &self,
        caller: &Caller,
        token: &SessionToken,
        partitions: PartitionSet,
    ) -> Result<RequiredWrites, ServiceError> {
        let mut needs = RequiredWrites::default();
        needs.add(token.writes().filter(|(id, _)| partitions.contains(*id)));
        let positions = self.local.checkpoints.positions();
        for moment in token.moments() {
            let writes = |view: &CutView| positions.writes_at(view, moment, partitions);
            let mut resolved = writes(&positions.view())?;
            if resolved.is_none() {
                let is_unknown = |view: &CutView| u64::from(!matches!(writes(view), Ok(Some(_))));
                let _checked_below = self
                    .wait_for_cut(caller, PartitionSet::USER, is_unknown)
                    .await;
                resolved = writes(&positions.view())?;
            }
            for (id, vector) in resolved.ok_or_else(|| behind(missing_writes(1)))?.0 {
                needs.insert(id, &vector);
            }
        }
        Ok(needs)
    }

    /// Counts the writes of `token` that `view` lacks, if they make the next token too long.
    fn excess(&self, token: &SessionToken, view: &CutView) -> u64 {
        let vector = |partition| &view.state.partition(partition).vector;
        let mut left = token.clone();
        left.forget(vector);
        let positions = self.local.checkpoints.positions();
        let holds = |moment: &Moment| positions.includes(view, *moment).unwrap_or(false);
        for moment in token.moments().filter(holds) {
            left.forget_moment(moment.origin);
        }
        if left.to_text().len() <= MAX_CHARS_LACKING {
            return 0;
        }
        token.lacking(vector).max(1)
    }
}

/// Refuses a snapshot that lacks one of `partitions`, or one of the writes in `needs`.
pub(super) fn require_writes(
    snapshot: &Snapshot,
    partitions: PartitionSet,
    needs: &RequiredWrites,
) -> Result<(), ServiceError> {
    snapshot.require(partitions)?;
    match needs.lacking(snapshot) {
        0 => Ok(()),
        missing => Err(behind(missing_writes(missing))),
    }
}
