//! Carries the messages of `openraft` to the other voters.

use std::{future::Future, time::Duration};

use openraft::{
    OptionalSend, RaftNetwork, RaftNetworkFactory, Snapshot, Vote,
    error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};

use super::Types;
use crate::{
    group::{Voter, VoterId},
    messages::{Answer, Call, RaftAnswer, RaftCall},
    peers::{Peers, Unreached},
};

/// The pause before a voter that could not be reached is tried again.
const RETRIED_AFTER: Duration = Duration::from_millis(100);

/// How long a voter may take to install the leases of a snapshot.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(10);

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
    /// Sends `call`. Returns what `expected` takes out of the answer.
    async fn call<T>(
        &self,
        call: RaftCall,
        within: Duration,
        expected: fn(RaftAnswer) -> Option<T>,
    ) -> Result<T, Unreachable> {
        let call = Call::Raft {
            epoch: self.epoch,
            to: self.id,
            call: Box::new(call),
        };
        let answer = self.peers.call(&self.voter, call, within).await;
        let answer = match answer.map_err(|error| Unreachable::new(&error))? {
            Answer::Raft(answer) => expected(answer),
            _ => None,
        };
        answer.ok_or_else(|| Unreachable::new(&Unreached::unexpected()))
    }
}

type Failed = RPCError<VoterId, Voter, RaftError<VoterId>>;

impl RaftNetwork<Types> for ToVoter {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<VoterId>, Failed> {
        let call = RaftCall::Append(rpc);
        let answer = self.call(call, option.hard_ttl(), |answer| match answer {
            RaftAnswer::Append(answer) => Some(answer),
            _ => None,
        });
        Ok(answer.await?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<VoterId>,
        option: RPCOption,
    ) -> Result<VoteResponse<VoterId>, Failed> {
        let call = RaftCall::Vote(rpc);
        let answer = self.call(call, option.hard_ttl(), |answer| match answer {
            RaftAnswer::Vote(answer) => Some(answer),
            _ => None,
        });
        Ok(answer.await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<VoterId>,
        snapshot: Snapshot<Types>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<VoterId>, StreamingError<Types, Fatal<VoterId>>> {
        let call = RaftCall::Snapshot {
            vote,
            meta: snapshot.meta,
            leases: *snapshot.snapshot,
        };
        let installed = self.call(call, SNAPSHOT_WITHIN, |answer| match answer {
            RaftAnswer::Snapshot(vote) => Some(SnapshotResponse::new(vote)),
            _ => None,
        });
        tokio::select! {
            closed = cancel => Err(closed.into()),
            installed = installed => Ok(installed?),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(RETRIED_AFTER))
    }
}
