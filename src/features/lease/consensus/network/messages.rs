//! What nodes send each other about leases: calls, and one response to each.
//!
//! They travel over connections of their own, so a large exchange of data cannot delay them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use grapevine_cluster::calls::Call;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult, VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    data::{Fences, ProposalRecords},
    membership::{
        bootstrap::{NodeState, Seat},
        ensemble::{Ensemble, EnsembleId, Ensembles, Voter, VoterId},
    },
    raft::{MinIndexes, SnapshotMeta, Types, Vote},
    state::{board::HeldLease, leases::AcquireRequest, token::FencingToken},
};

/// The timeout for a simple query to another node, including the time to connect.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// A request from one node to another.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LeaseCall {
    /// Learn these ensembles, expect the leases of these former voters, and report your state.
    Exchange(Ensembles, BTreeMap<VoterId, EnsembleId>),
    /// Which fences are in your data?
    Fences,
    /// Accept this proposal.
    Accept(Ensembles),
    /// Store these ensembles with their pending change, if you still vote under this id.
    Prepare(Ensembles, VoterId),
    /// Take this seat in the current ensemble of `ensembles`, and receive its log as a Raft
    /// learner.
    Join {
        ensembles: Ensembles,
        seat: Seat,
        /// The seat that the node had when the leader decided this.
        expected: Option<Seat>,
    },
    /// A message of `openraft`.
    Raft {
        to: VoterId,
        min_indexes: MinIndexes,
        /// The sender leads, and a majority responds to it.
        has_quorum: bool,
        call: Box<RaftCall>,
    },
    /// Something that only the leader can do.
    LeaderCommand {
        /// The ensembles that the caller knows. The leader must know the same.
        ensembles: BTreeSet<EnsembleId>,
        command: LeaderCommand,
        /// A follower may pass it on to its leader.
        may_relay: bool,
    },
    /// A query for the [`LocalData`](crate::LocalData) of the node.
    Data(Vec<u8>),
    /// Which proposals are recorded in your data?
    Proposals,
    /// Which voting hubs does the node list?
    Members,
    /// Store the token floor of your ensembles in your data.
    RecordFloor,
}

impl Call for LeaseCall {
    const NAME: &'static str = "lease";
    type Response = Response;
    type Error = String;
}

/// The messages of `openraft`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RaftCall {
    Append(AppendEntriesRequest<Types>),
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot {
        vote: Vote,
        meta: SnapshotMeta,
        leases: Vec<u8>,
    },
}

/// The responses to them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RaftResponse {
    Append(StreamAppendResult<Types>),
    Vote(VoteResponse<Types>),
    Snapshot(Vote),
}

/// The response to a call.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Report(Box<Report>),
    Fences(Fences),
    Accepted(bool),
    Raft(RaftResponse, MinIndexes),
    Data(Vec<u8>),
    Done(Reply),
    CommandError(CommandError),
    Proposals(ProposalRecords),
    /// The names of these members, by their stores.
    Members(BTreeMap<Uuid, String>),
}

/// A node's description of itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) state: NodeState,
    /// The id under which it votes now.
    pub(crate) voter: Option<VoterId>,
    /// The leader, if this voter is in contact with one that has a majority.
    pub(crate) leader: Option<VoterId>,
    /// The former ensembles for whose leases this voter still waits.
    pub(crate) awaited: BTreeSet<EnsembleId>,
    /// The former voter ids of this node whose leases it has not migrated yet, with their
    /// ensembles.
    pub(crate) migrations: BTreeMap<VoterId, EnsembleId>,
}

impl Report {
    /// Returns the ensemble in which the node votes, if that waits for no former ensemble.
    pub(crate) fn complete(&self) -> Option<EnsembleId> {
        let is_complete = self.voter.is_some() && self.awaited.is_empty();
        self.state.ensembles.current_id().filter(|_| is_complete)
    }

    /// Returns the ensemble in which the node votes, if that gives out leases now.
    pub(crate) fn serving(&self) -> Option<EnsembleId> {
        self.leader.and(self.complete())
    }
}

/// The state of a voter when its ensemble was stopped.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Migration {
    pub(crate) ensemble: EnsembleId,
    pub(crate) voter: VoterId,
    /// The greatest token in its log.
    pub(crate) last_token: FencingToken,
    /// The leases that may still be held, with the longest time that they last, in milliseconds.
    pub(crate) leases: Vec<(String, u64)>,
    /// The voters of still earlier ensembles whose leases are among these.
    pub(crate) taken_over: BTreeSet<VoterId>,
    /// False if the voter had no leader since its start. Then the leases may be very old.
    pub(crate) had_leader: bool,
}

/// Something that only the leader can do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum LeaderCommand {
    /// Gives a lease to a holder. Waits in the queue, at most for `wait_ms`.
    Acquire {
        acquisition: AcquireRequest,
        wait_ms: u64,
    },
    /// Gives a lease its full time again.
    Renew { name: String, token: FencingToken },
    /// Ends a lease, and records the session token of its holder.
    Release {
        name: String,
        token: FencingToken,
        session: String,
    },
    /// Returns the session token that the last release has recorded.
    LastRelease { name: String },
    /// Waits until the token of the lease differs from `seen`, at most for `wait_ms`. Then returns
    /// the lease.
    Observe {
        name: String,
        seen: Option<FencingToken>,
        wait_ms: u64,
    },
    /// Lists the leases.
    List {
        prefix: String,
        after: String,
        limit: u32,
    },
    /// Replaces the voters, and makes all later tokens greater than `above`.
    Reconfigure {
        voters: Vec<Voter>,
        above: FencingToken,
    },
    /// Takes over the leases of a former ensemble.
    TakeOver(Migration),
}

/// The reply of the leader to a [`LeaderCommand`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The holder has got the lease. The last release has recorded this session token.
    Acquired(Acquisition),
    /// The holder still has the lease.
    Renewed(HeldLease),
    /// The client does not hold the lease. Contains the lease of the other holder, if there is one.
    Refused(Option<HeldLease>),
    /// Too many leases are held.
    Full,
    /// No token is left above the fence of the lease.
    NoRoom,
    /// It is done.
    Done,
    /// The session token of the last release.
    LastRelease(Option<String>),
    /// The lease, if somebody holds it.
    State(Option<HeldLease>),
    /// A page of leases.
    Page(Vec<HeldLease>),
    /// The new voters.
    Voters(Ensemble),
    /// The change of the voters did not finish.
    Interrupted(String),
}

/// Why a voter has not run a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CommandError {
    /// It does not lead, or too few voters respond to it.
    NoLeader,
    /// It knows other ensembles than the caller.
    OtherEnsembles,
    /// It waits for the leases of this former ensemble.
    Paused(EnsembleId),
}

pub(crate) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A lease that a client has got.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Acquisition {
    /// The lease with the client's fencing token, and the time that is left until it expires.
    pub lease: HeldLease,
    /// The session token that the last release has recorded.
    pub last_release: Option<String>,
    /// True if an earlier attempt of the same request has got it.
    pub is_replay: bool,
}
