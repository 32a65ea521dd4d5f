//! What nodes send each other about leases: calls, and one response to each.
//!
//! They travel over connections of their own, so a large exchange of data cannot delay them.

use std::collections::BTreeMap;

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};

use super::{
    board::HeldLease,
    group::{Voter, VoterGroup, VoterId},
    leases::{AcquireRequest, Token},
    raft::{SnapshotMeta, Types, Vote},
};

/// A message on a connection.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Envelope {
    /// Asks for something, under a number that the caller chooses.
    Call(u64, Call),
    /// Answers the call with this number.
    Response(u64, Response),
    /// Nobody waits for the response to this call any more.
    Cancel(u64),
}

/// What a node asks of another node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Call {
    /// Which group of voters do you know?
    Know,
    /// Under which id do you vote?
    Introduce,
    /// Agree to this group, and vote in it if you belong to it.
    Agree {
        group: VoterGroup,
        /// The groups before it are lost for good, or it works already.
        anew: bool,
    },
    /// Begin the group with this epoch, to which all its voters have agreed.
    Begin { epoch: u16 },
    /// A message of `openraft`.
    Raft {
        epoch: u16,
        to: VoterId,
        call: Box<RaftCall>,
    },
    /// Something that only the leader can do.
    Command { epoch: u16, command: Command },
}

/// The messages of `openraft`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum RaftCall {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot {
        vote: Vote,
        meta: SnapshotMeta,
        leases: Vec<u8>,
    },
}

/// The responses to them.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum RaftResponse {
    Append(AppendEntriesResponse<Types>),
    Vote(VoteResponse<Types>),
    Snapshot(Vote),
}

/// The response to a call.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Known {
        group: Option<VoterGroup>,
        /// The voter that leads, if the node is a voter and knows it.
        leader: Option<VoterId>,
    },
    Voter(VoterId),
    Agreed,
    /// The node has agreed to this other group.
    Disagreed(Option<VoterGroup>),
    Begun,
    Raft(RaftResponse),
    Done(Reply),
    NotDone(NotDone),
    /// The node failed.
    Failed(String),
}

/// Something that only the leader can do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    /// Gives a lease to a holder. Waits in the queue, at most for `wait_ms`.
    Acquire {
        acquisition: AcquireRequest,
        wait_ms: u64,
    },
    /// Gives a lease its full time again.
    Renew { name: String, token: Token },
    /// Ends a lease.
    Release { name: String, token: Token },
    /// Returns the lease as soon as its holder is another one than `seen`, at most after `wait_ms`.
    Observe {
        name: String,
        seen: Option<Token>,
        wait_ms: u64,
    },
    /// Lists the leases.
    List {
        prefix: String,
        after: String,
        limit: u32,
    },
    /// Replaces the voters.
    SetVoters(BTreeMap<VoterId, Voter>),
}

/// What the leader has done.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    /// The holder has the lease.
    Granted(HeldLease),
    /// The holder does not have the lease. If another one has it, this is what that one has.
    Refused(Option<HeldLease>),
    /// Too many leases are held.
    Full,
    /// The holder does not have the lease any more.
    Released,
    /// The lease, if somebody holds it.
    State(Option<HeldLease>),
    /// A page of leases.
    Page(Vec<HeldLease>),
    /// The new voters.
    Voters(VoterGroup),
    /// The voters cannot be changed like this.
    VotersRefused(String),
}

/// Why a voter has not run a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum NotDone {
    /// It does not lead. This voter may.
    NotLeading(Option<VoterId>),
    /// It leads, but too few voters answer it.
    NoMajority,
}
