//! Carries the messages of `openraft` to the other voters.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use grapevine_cluster::calls::{CallClient, CallError};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse},
};

use super::{Snapshot, Types, Vote, Witness};
use crate::{
    membership::ensemble::{Voter, VoterId},
    network::messages::{LeaseCall, RaftCall, RaftResponse, Response},
};

/// The pause before a voter that could not be reached is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// How long a voter may take for a message. `openraft` would allow only the time of a heartbeat,
/// which is too short for a slow disk or many entries. A dead connection ends the call sooner.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Reaches the voters of one ensemble.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) peers: CallClient,
    pub(crate) witness: Arc<Witness>,
    /// True while this voter leads, and a majority responds to it.
    pub(crate) has_quorum: Arc<AtomicBool>,
}

/// Reaches one voter.
pub(crate) struct VoterClient {
    network: Network,
    id: VoterId,
    voter: Voter,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = VoterClient;

    async fn new_client(&mut self, target: VoterId, node: &Voter) -> VoterClient {
        VoterClient {
            network: self.clone(),
            id: target,
            voter: node.clone(),
        }
    }
}

impl VoterClient {
    /// Sends `call`. Returns what `extract` takes out of the response.
    async fn call<T>(
        &self,
        call: RaftCall,
        extract: fn(RaftResponse) -> Option<T>,
    ) -> Result<T, Unreachable<Types>> {
        let network = &self.network;
        let call = LeaseCall::Raft {
            to: self.id,
            min_indexes: network.witness.min_indexes(),
            has_quorum: network.has_quorum.load(Ordering::Relaxed),
            call: Box::new(call),
        };
        let voter = self.voter.callee();
        let response = network.peers.call(voter, &call, CALL_TIMEOUT).await;
        let response = match response.map_err(|error| Unreachable::new(&error))? {
            Response::Raft(response, indexes) if network.witness.check(&indexes) => {
                extract(response)
            }
            _ => None,
        };
        let unexpected = CallError::Failed("the response does not fit the request");
        response.ok_or_else(|| Unreachable::new(&unexpected))
    }

    async fn call_vote(&self, call: RaftCall) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let response = self.call(call, |response| match response {
            RaftResponse::Vote(response) => Some(response),
            _ => None,
        });
        Ok(response.await?)
    }
}

impl RaftNetworkV2<Types> for VoterClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let witness = &self.network.witness;
        let vote = rpc.vote;
        if let Some(committed) = rpc.leader_commit {
            witness.committed(vote, committed.index);
        }
        let response = self.call(RaftCall::Append(rpc), |response| match response {
            RaftResponse::Append(response) => Some(response),
            _ => None,
        });
        let response = response.await?;
        if let Ok(Some(last)) = &response {
            witness.acknowledged(self.id, vote, last.index);
        }
        Ok(response.map_err(Into::into))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call_vote(RaftCall::PreVote(rpc)).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call_vote(RaftCall::Vote(rpc)).await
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
        let response = self.call(call, |response| match response {
            RaftResponse::Snapshot(vote) => Some(SnapshotResponse::new(vote)),
            _ => None,
        });
        tokio::select! {
            closed = cancel => Err(closed.into()),
            response = response => Ok(response?),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_AFTER)))
    }
}
