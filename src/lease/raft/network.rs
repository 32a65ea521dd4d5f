//! Carries the messages of `openraft` to the other voters.

use std::{future::Future, time::Duration};

use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};

use super::{Snapshot, Types, Vote};
use crate::{
    group::{Voter, VoterId},
    messages::{Call, RaftCall, RaftResponse, Response},
    peers::{CallError, Peers},
};

/// The pause before a voter that could not be reached is tried again.
const RETRIED_AFTER: Duration = Duration::from_millis(100);

/// How long a voter may take to install the leases of a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// Reaches the voters of one group.
pub(crate) struct Network {
    pub(crate) peers: Peers,
    pub(crate) epoch: u16,
}

/// Reaches one voter.
pub(crate) struct ToVoter {
    peers: Peers,
    epoch: u16,
    id: VoterId,
    voter: Voter,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = ToVoter;

    async fn new_client(&mut self, target: VoterId, node: &Voter) -> ToVoter {
        ToVoter {
            peers: self.peers.clone(),
            epoch: self.epoch,
            id: target,
            voter: node.clone(),
        }
    }
}

impl ToVoter {
    /// Sends `call`. Returns what `expected` takes out of the response.
    async fn call<T>(
        &self,
        call: RaftCall,
        within: Duration,
        expected: fn(RaftResponse) -> Option<T>,
    ) -> Result<T, Unreachable<Types>> {
        let call = Call::Raft {
            epoch: self.epoch,
            to: self.id,
            call: Box::new(call),
        };
        let response = self.peers.call(&self.voter, call, within).await;
        let response = match response.map_err(|error| Unreachable::new(&error))? {
            Response::Raft(response) => expected(response),
            _ => None,
        };
        response.ok_or_else(|| Unreachable::new(&CallError::unexpected()))
    }
}

impl RaftNetworkV2<Types> for ToVoter {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let call = RaftCall::Append(rpc);
        let response = self.call(call, option.hard_ttl(), |response| match response {
            RaftResponse::Append(response) => Some(response),
            _ => None,
        });
        Ok(response.await?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let call = RaftCall::Vote(rpc);
        let response = self.call(call, option.hard_ttl(), |response| match response {
            RaftResponse::Vote(response) => Some(response),
            _ => None,
        });
        Ok(response.await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let call = RaftCall::Snapshot {
            vote,
            meta: snapshot.meta,
            leases: snapshot.snapshot,
        };
        let installed = self.call(call, SNAPSHOT_TIMEOUT, |response| match response {
            RaftResponse::Snapshot(vote) => Some(SnapshotResponse::new(vote)),
            _ => None,
        });
        tokio::select! {
            closed = cancel => Err(closed.into()),
            installed = installed => Ok(installed?),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRIED_AFTER)))
    }
}
