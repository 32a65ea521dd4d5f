//! A running voter: its Raft instance, and its contact with the leader. The module `leader` has the
//! methods that only the leader runs.
//!
//! The times allow a round trip of 300 ms. Heartbeats go out one after another, so the last one
//! that a follower has acknowledged can be two round trips old.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_cluster::calls::CallClient;
use grapevine_util::{clock::WallClock, codec, mutex::lock};
use openraft::{
    Config, Instant as _, RaftMetrics, ReadPolicy, ServerState, SnapshotPolicy,
    async_runtime::WatchReceiver as _, raft::AppendError,
};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::raft::{
    LeaseFile, LeaseFileError, Log, Machine, MinIndexes, Network, Raft, Record, Snapshot, Types,
    Witness,
};
use crate::{
    membership::{
        bootstrap::Seat,
        ensemble::{Ensemble, EnsembleId, Ensembles, Voter, VoterId, Voters},
    },
    network::messages::{CommandError, RaftCall, RaftResponse, Response},
    state::{board::Board, leases::Leases, wait_queue::WaitQueues},
};

/// How often the leader tells the other voters that it is there.
const HEARTBEAT_PERIOD: Duration = Duration::from_millis(150);
/// How long the leader waits for the response to a heartbeat. `openraft` has one setting for this
/// and for their period, so [`RunningVoter::tick`] triggers the heartbeats in between.
const HEARTBEAT_TIMEOUT_MS: u64 = 550;
/// After a heartbeat, a follower refuses to vote for another leader for this time. So when a
/// majority acknowledges a heartbeat, the leader can count on that majority for this time.
const LEADER_LEASE_MS: u64 = 1_000;
const LEADER_LEASE: Duration = Duration::from_millis(LEADER_LEASE_MS);
/// After the leader lease, a follower waits between this time and one more lease. Then it asks the
/// others whether they would elect it (pre-vote).
const MIN_ELECTION_TIMEOUT_MS: u64 = 600;
/// A leader without a majority is silent for this time, so that its last followers can elect
/// another one. Then it tries again for the same time.
const QUORUM_LOSS_PROBE_MS: u64 = 2_800;
/// After this many changes, the log begins anew with a snapshot of the leases.
const CHANGES_PER_SNAPSHOT: u64 = 5_000;
/// How many changes before the snapshot stay in the log, for voters that lack only these.
const CHANGES_RETAINED: u64 = 1_000;

/// How long the leader tries to get the agreement of the other voters.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the voters of a new ensemble wait for the first of them to begin. If all began at once,
/// their elections would disturb each other.
const INITIALIZE_AFTER: Duration = Duration::from_secs(3);
/// How often the leader looks for leases whose time is over.
const EXPIRY_PERIOD: Duration = Duration::from_millis(50);
/// Maximum number of requests that wait for the next confirmation.
const MAX_UNCONFIRMED: usize = 16_384;
/// The minimum time between two confirmations that this voter is still the leader.
const CONFIRM_PERIOD: Duration = Duration::from_millis(5);

/// Counts since this node started.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) acquired: AtomicU64,
    pub(super) renewed: AtomicU64,
    pub(super) released: AtomicU64,
    pub(super) expired: AtomicU64,
}

/// The parts of the node that a voter uses.
#[derive(Clone)]
pub(super) struct VoterContext {
    pub(super) peers: CallClient,
    pub(super) clock: Arc<dyn WallClock>,
    pub(super) totals: Arc<Totals>,
}

/// When this voter last heard a leader, or led itself.
#[derive(Clone, Copy, Debug, Default)]
struct Contact {
    any: Option<Instant>,
    /// The last message from a leader that had a majority.
    with_quorum: Option<Instant>,
}

/// A voter.
pub(super) struct RunningVoter {
    seat: Seat,
    pub(super) raft: Raft,
    pub(super) board: Arc<Board>,
    pub(super) wait_queues: WaitQueues,
    /// Locked while the leader changes the voters.
    pub(super) reconfiguring: tokio::sync::Mutex<()>,
    pub(super) context: VoterContext,
    network: Network,
    record: watch::Receiver<Arc<Record>>,
    contact: Mutex<Contact>,
    unconfirmed: mpsc::Sender<oneshot::Sender<bool>>,
    _stops: DropGuard,
}

impl RunningVoter {
    /// Starts to vote in `seat`.
    pub(super) async fn start(
        seat: Seat,
        file: LeaseFile,
        record: watch::Receiver<Arc<Record>>,
        context: VoterContext,
    ) -> Result<Arc<Self>, LeaseFileError> {
        let board = Arc::new(Board::new());
        let machine = Machine::open(file.clone(), board.clone())?;
        let network = Network {
            peers: context.peers.clone(),
            witness: Arc::new(Witness::new(seat.id, file.clone())),
            has_quorum: Arc::new(AtomicBool::new(false)),
        };
        let raft = Raft::new(seat.id, config(), network.clone(), Log(file), machine);
        let raft = raft.await.map_err(|error| {
            tracing::error!(%error, "cannot vote on leases");
            LeaseFileError::Closed
        })?;
        let stopping = CancellationToken::new();
        let (unconfirmed, requests) = mpsc::channel(MAX_UNCONFIRMED);
        tokio::spawn(confirm(raft.clone(), requests));
        let voter = Arc::new(Self {
            seat,
            raft,
            board,
            wait_queues: WaitQueues::default(),
            reconfiguring: tokio::sync::Mutex::default(),
            context,
            network,
            record,
            contact: Mutex::default(),
            unconfirmed,
            _stops: stopping.clone().drop_guard(),
        });
        let weak = Arc::downgrade(&voter);
        tokio::spawn(stopping.run_until_cancelled_owned(async move {
            tokio::join!(initialize(&weak), tick(&weak), expire(&weak));
        }));
        Ok(voter)
    }

    /// Stops to vote.
    pub(super) async fn stop(&self) {
        let _panicked = self.raft.shutdown().await;
    }

    pub(super) const fn seat(&self) -> Seat {
        self.seat
    }

    /// Returns false after a failure of the disk, and if the log went back.
    pub(super) fn is_running(&self) -> bool {
        !self.is_reverted() && self.metrics(|metrics| metrics.running_state.is_ok())
    }

    /// Returns true if the log has lost committed entries, for example because the file is an old
    /// copy.
    pub(super) fn is_reverted(&self) -> bool {
        self.network.witness.reverted.is_cancelled()
    }

    pub(super) fn ensembles(&self) -> Ensembles {
        self.record.borrow().state.ensembles.clone()
    }

    pub(super) fn metrics<T>(&self, read: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
        read(&self.raft.metrics().borrow_watched())
    }

    /// Returns true if this voter leads, and a majority responds to it.
    pub(super) fn is_leading(&self) -> bool {
        self.metrics(|metrics| {
            let acknowledged = metrics.last_quorum_acked;
            let is_alone = metrics.membership_config.voter_ids().eq([self.seat.id]);
            metrics.state == ServerState::Leader
                && (is_alone
                    || acknowledged.is_some_and(|sent_at| sent_at.elapsed() < LEADER_LEASE))
        })
    }

    /// Returns the leader, if this voter is in contact with one that has a majority.
    pub(super) fn leader(&self) -> Option<(VoterId, Voter)> {
        let contact_at = lock(&self.contact).with_quorum;
        let is_following = contact_at.is_some_and(|contact_at| contact_at.elapsed() < LEADER_LEASE);
        let is_leading = self.is_leading();
        self.metrics(|metrics| {
            let id = metrics.current_leader?;
            let is_alive = if id == self.seat.id {
                is_leading
            } else {
                is_following
            };
            let voter = metrics.membership_config.membership().get_node(&id)?;
            is_alive.then(|| (id, voter.clone()))
        })
    }

    /// Returns the number of voters that respond to this leader, with itself.
    pub(super) fn responding_voter_count(&self) -> usize {
        self.metrics(|metrics| {
            let responds = |id: &VoterId| {
                let sent_at = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
                *id == self.seat.id
                    || sent_at.is_some_and(|sent_at| sent_at.elapsed() < 2 * LEADER_LEASE)
            };
            metrics
                .membership_config
                .voter_ids()
                .filter(responds)
                .count()
        })
    }

    /// Returns the time since this voter heard any leader; `None` if it never did since its start.
    pub(super) fn silence(&self) -> Option<Duration> {
        lock(&self.contact)
            .any
            .map(|contact_at| contact_at.elapsed())
    }

    /// Returns the former ensembles for whose leases this ensemble waits.
    pub(super) fn awaited(&self) -> BTreeSet<EnsembleId> {
        let record = self.record.borrow().clone();
        let awaited = |leases: &Leases| {
            record
                .state
                .ensembles
                .awaited(|id| leases.has_taken_over(id))
        };
        self.board.read(awaited)
    }

    /// Returns the ensemble with the voters that are committed, unless they are being changed.
    pub(super) fn committed_ensemble(&self) -> Option<Ensemble> {
        let stored = self.metrics(|metrics| metrics.committed_membership_config.clone());
        let membership = stored.membership();
        if membership.get_joint_config().len() > 1
            || membership.non_write_voter_ids().next().is_some()
        {
            return None;
        }
        let voters = membership.nodes().map(|(id, voter)| (*id, voter.clone()));
        Some(Ensemble {
            revision: stored.log_id().as_ref()?.index + 1,
            voters: voters.collect(),
            pending: Vec::new(),
            ..self.ensembles().get(self.seat.ensemble)?.clone()
        })
    }

    /// Makes sure that this voter leads, and knows everything that the voters have agreed on.
    pub(super) async fn confirm_leading(&self) -> Result<(), CommandError> {
        let (sender, receiver) = oneshot::channel();
        let sent = self.unconfirmed.send(sender).await;
        sent.map_err(|_stopped| CommandError::NoLeader)?;
        let is_confirmed = receiver.await.unwrap_or(false);
        is_confirmed.then_some(()).ok_or(CommandError::NoLeader)
    }

    /// Passes a message of another voter to `openraft`.
    pub(super) async fn handle_raft(
        &self,
        call: RaftCall,
        min_indexes: &MinIndexes,
        has_quorum: bool,
    ) -> Result<Response, String> {
        let witness = &self.network.witness;
        if !witness.check(min_indexes) {
            return Err("the log of this voter went back".to_owned());
        }
        match self.pass_to_raft(call, has_quorum).await {
            Ok(response) => Ok(Response::Raft(response, witness.min_indexes())),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn pass_to_raft(
        &self,
        call: RaftCall,
        has_quorum: bool,
    ) -> Result<RaftResponse, Box<dyn std::error::Error + Send + Sync>> {
        Ok(match call {
            RaftCall::Append(call) => {
                let response = self.raft.append_entries(call).await?;
                if !matches!(response, Err(AppendError::HigherVote(_))) {
                    self.note_contact(has_quorum);
                }
                RaftResponse::Append(response.map_err(Into::into))
            }
            RaftCall::PreVote(call) => RaftResponse::Vote(self.raft.pre_vote(call).await?),
            RaftCall::Vote(call) => RaftResponse::Vote(self.raft.vote(call).await?),
            RaftCall::Snapshot { vote, meta, leases } => {
                // `openraft` stops for good if it cannot install a snapshot.
                codec::decode::<Leases>(&leases)?;
                let snapshot = Snapshot {
                    meta,
                    snapshot: leases,
                };
                let response = self.raft.install_full_snapshot(vote, snapshot).await?;
                RaftResponse::Snapshot(response.vote)
            }
        })
    }

    pub(super) fn note_contact(&self, has_quorum: bool) {
        let mut contact = lock(&self.contact);
        contact.any = Some(Instant::now());
        if has_quorum {
            contact.with_quorum = contact.any;
        }
    }

    /// Sends a heartbeat if this voter leads. Keeps the connections open that an election needs.
    async fn tick(&self) {
        let is_leading = self.is_leading();
        self.network.has_quorum.store(is_leading, Ordering::Relaxed);
        if is_leading {
            self.note_contact(false);
        }
        let (state, stored) =
            self.metrics(|metrics| (metrics.state, metrics.membership_config.clone()));
        if state == ServerState::Leader {
            let _stopped = self.raft.trigger().heartbeat().await;
        }
        let membership = stored.membership();
        for (_, voter) in membership.nodes().filter(|(id, _)| **id != self.seat.id) {
            self.context.peers.connect(voter.callee());
        }
        let witness = &self.network.witness;
        witness.retain(|id| membership.get_node(id).is_some());
    }
}

/// Begins the log of a new ensemble, unless another voter has.
async fn initialize(voter: &Weak<RunningVoter>) {
    let first_voters = |voter: &RunningVoter| -> Option<Voters> {
        let ensembles = voter.ensembles();
        let ensemble = ensembles.get(voter.seat.ensemble)?;
        (voter.seat.since == 0 && ensemble.revision == 1).then(|| ensemble.voters.clone())
    };
    let Some((voters, id)) = voter
        .upgrade()
        .and_then(|voter| Some((first_voters(&voter)?, voter.seat.id)))
    else {
        return;
    };
    if voters.keys().next() != Some(&id) {
        sleep(INITIALIZE_AFTER).await;
    }
    if let Some(voter) = voter.upgrade() {
        let _already_initialized = voter.raft.initialize(voters).await;
    }
}

async fn tick(voter: &Weak<RunningVoter>) {
    loop {
        sleep(HEARTBEAT_PERIOD).await;
        if let Some(voter) = voter.upgrade() {
            voter.tick().await;
        }
    }
}

async fn expire(voter: &Weak<RunningVoter>) {
    let mut term = None;
    loop {
        sleep(EXPIRY_PERIOD).await;
        if let Some(voter) = voter.upgrade() {
            voter.end_expired(&mut term).await;
        }
    }
}

/// Confirms that `raft` is still the leader. One round trip serves all requests that are queued
/// when it begins. At most one begins per `CONFIRM_PERIOD`, to limit the messages under load.
async fn confirm(raft: Raft, mut requests: mpsc::Receiver<oneshot::Sender<bool>>) {
    let mut next = interval(CONFIRM_PERIOD);
    next.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while let Some(first) = requests.recv().await {
        next.tick().await;
        let mut waiters = vec![first];
        while let Ok(waiter) = requests.try_recv() {
            waiters.push(waiter);
        }
        // Later requests need not wait for this round trip.
        let raft = raft.clone();
        tokio::spawn(async move {
            let confirmation = raft.ensure_linearizable(ReadPolicy::ReadIndex);
            let is_confirmed = matches!(timeout(QUORUM_TIMEOUT, confirmation).await, Ok(Ok(_)));
            for waiter in waiters {
                let _gave_up = waiter.send(is_confirmed);
            }
        });
    }
}

fn config() -> Arc<Config> {
    Arc::new(Config {
        cluster_name: "leases".to_owned(),
        heartbeat_interval: HEARTBEAT_TIMEOUT_MS,
        election_timeout_min: MIN_ELECTION_TIMEOUT_MS,
        election_timeout_max: LEADER_LEASE_MS,
        enable_pre_vote: Some(true),
        quorum_loss_probe_interval: Some(QUORUM_LOSS_PROBE_MS),
        install_snapshot_timeout: 10_000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(CHANGES_PER_SNAPSHOT),
        max_in_snapshot_log_to_keep: CHANGES_RETAINED,
        ..Config::default()
    })
}
