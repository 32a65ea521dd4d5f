//! A voter while it runs. If it leads the group, it gives out the leases, renews them and ends
//! them.
//!
//! Invariants: before the leader answers, more than half of the voters have confirmed that it still
//! leads, after the question arrived. So a leader that was replaced without knowing it gives no
//! response. A renewal needs no write to a disk: a later leader gives every lease its full time
//! again. Many renewals share one confirmation.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_util::{clock::WallClock, codec};
use openraft::{
    Config, ReadPolicy, ServerState, SnapshotPolicy,
    async_runtime::WatchReceiver as _,
    errors::{ClientWriteError, LinearizableReadError, RaftError},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, MissedTickBehavior, interval, timeout, timeout_at},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    board::Board,
    group::{Voter, VoterGroup, VoterId},
    leases::{AcquireRequest, Change, Leases, Outcome, Token},
    messages::{Call, Command, NotDone, RaftCall, RaftResponse, Reply, Response},
    peers::Peers,
    raft::{KnownGroup, LeaseFile, LeaseFileError, Log, Machine, Network, Raft, Snapshot},
    wait_queue::WaitQueues,
};

/// How often the leader tells the other voters that it is there.
const HEARTBEAT_PERIOD_MS: u64 = 100;
/// A voter that has heard nothing of the leader for twice this time, at most, wants to lead. The
/// first half of it protects the leader that it knows.
const MAX_ELECTION_TIMEOUT_MS: u64 = 600;
const MIN_ELECTION_TIMEOUT_MS: u64 = 300;
/// After this many changes, the log begins anew with a snapshot of the leases.
const CHANGES_PER_SNAPSHOT: u64 = 5_000;
/// How many changes before the snapshot stay in the log, for voters that lack only these.
const CHANGES_RETAINED: u64 = 1_000;

/// How long the leader tries to get the agreement of the other voters.
const AGREE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a new voter may take to get the log.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(20);
/// How often the leader looks for leases whose time is over.
const EXPIRY_PERIOD: Duration = Duration::from_millis(50);
/// Maximum number of leases that end in one change.
const MAX_ENDED_AT_ONCE: usize = 500;
/// Maximum number of requests that wait for a confirmation.
const MAX_UNCONFIRMED: usize = 16_384;
/// The shortest time between two questions to the other voters whether this one still leads.
const CONFIRM_PERIOD: Duration = Duration::from_millis(5);
/// How often somebody who waits for a lease makes sure that the leader still leads.
const CONFIRMED_EVERY: Duration = Duration::from_secs(1);

/// Counts since this node started.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) acquired: AtomicU64,
    pub(super) renewed: AtomicU64,
    pub(super) released: AtomicU64,
    pub(super) expired: AtomicU64,
}

fn count(total: &AtomicU64, number: usize) {
    total.fetch_add(u64::try_from(number).unwrap_or(u64::MAX), Ordering::Relaxed);
}

/// What a voter needs of its node.
#[derive(Clone)]
pub(super) struct VoterContext {
    pub(super) file: LeaseFile,
    pub(super) known: KnownGroup,
    pub(super) peers: Peers,
    pub(super) clock: Arc<dyn WallClock>,
    pub(super) totals: Arc<Totals>,
}

/// A voter of the group `epoch`.
pub(super) struct RunningVoter {
    id: VoterId,
    epoch: u16,
    raft: Raft,
    board: Arc<Board>,
    wait_queues: WaitQueues,
    unconfirmed: mpsc::Sender<oneshot::Sender<Result<(), NotDone>>>,
    context: VoterContext,
    _stops: DropGuard,
}

impl RunningVoter {
    /// Starts to vote as `id`.
    pub(super) async fn start(
        id: VoterId,
        epoch: u16,
        context: VoterContext,
    ) -> Result<Arc<Self>, LeaseFileError> {
        let board = Arc::new(Board::new());
        let (file, known) = (context.file.clone(), context.known.clone());
        let machine = Machine::open(file, known, epoch, board.clone())?;
        let network = Network {
            peers: context.peers.clone(),
            epoch,
        };
        let log = Log(context.file.clone());
        let raft = Raft::new(id, Arc::new(config()), network, log, machine);
        let raft = raft.await.map_err(|error| {
            tracing::error!(%error, "cannot vote on leases");
            LeaseFileError::Closed
        })?;
        let stopping = CancellationToken::new();
        let (unconfirmed, requests) = mpsc::channel(MAX_UNCONFIRMED);
        tokio::spawn(confirm(raft.clone(), requests));
        let voter = Arc::new(Self {
            id,
            epoch,
            raft,
            board,
            wait_queues: WaitQueues::default(),
            unconfirmed,
            context,
            _stops: stopping.clone().drop_guard(),
        });
        let weak = Arc::downgrade(&voter);
        tokio::spawn(async move {
            let mut ticks = interval(EXPIRY_PERIOD);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut term = None;
            while stopping.run_until_cancelled(ticks.tick()).await.is_some()
                && let Some(voter) = weak.upgrade()
            {
                voter.end_expired(&mut term).await;
            }
        });
        Ok(voter)
    }

    pub(super) const fn epoch(&self) -> u16 {
        self.epoch
    }

    pub(super) const fn id(&self) -> VoterId {
        self.id
    }

    /// Returns the voter that leads, as far as this one knows.
    pub(super) fn leader(&self) -> Option<VoterId> {
        self.raft.metrics().borrow_watched().current_leader
    }

    /// Returns true if this voter leads, as far as it knows.
    pub(super) fn is_leading(&self) -> bool {
        self.raft.metrics().borrow_watched().state == ServerState::Leader
    }

    /// Returns the number of leases that are held, as far as this voter knows.
    pub(super) fn lease_count(&self) -> usize {
        self.board.count()
    }

    /// Stops to vote.
    pub(super) async fn stop(&self) {
        let _panicked = self.raft.shutdown().await;
    }

    /// Begins to work with `group`, to which all its voters have agreed. Does nothing if the group
    /// works already.
    pub(super) async fn begin(&self, group: &VoterGroup) -> Response {
        match self.raft.initialize(group.voters.clone()).await {
            Ok(()) | Err(RaftError::APIError(_)) => Response::Begun,
            Err(error) => Response::Failed(error.to_string()),
        }
    }

    /// Passes a message of another voter to `openraft`.
    pub(super) async fn handle_raft(&self, call: RaftCall) -> Response {
        let response = match call {
            RaftCall::Append(call) => {
                let response = self.raft.append_entries(call).await;
                response
                    .map(RaftResponse::Append)
                    .map_err(|error| error.to_string())
            }
            RaftCall::Vote(call) => {
                let response = self.raft.vote(call).await;
                response
                    .map(RaftResponse::Vote)
                    .map_err(|error| error.to_string())
            }
            RaftCall::Snapshot { vote, meta, leases } => {
                // `openraft` stops for good if it cannot install a snapshot.
                if let Err(error) = codec::decode::<Leases>(&leases) {
                    return Response::Failed(error.to_string());
                }
                let snapshot = leases;
                let snapshot = Snapshot { meta, snapshot };
                let response = self.raft.install_full_snapshot(vote, snapshot).await;
                response
                    .map(|response| RaftResponse::Snapshot(response.vote))
                    .map_err(|error| error.to_string())
            }
        };
        response.map_or_else(Response::Failed, Response::Raft)
    }

    /// Does something that only the leader can do.
    pub(super) async fn command(&self, command: Command) -> Result<Reply, NotDone> {
        match command {
            Command::Acquire {
                acquisition,
                wait_ms,
            } => self.acquire(acquisition, wait_ms).await,
            Command::Renew { name, token } => {
                let requested_ms = self.board.now_ms();
                self.confirm().await?;
                let reply = self.renew(&name, token, requested_ms);
                let renewed = matches!(reply, Reply::Granted(_));
                count(&self.context.totals.renewed, usize::from(renewed));
                Ok(reply)
            }
            Command::Release { name, token } => {
                let ended = self.write(Change::End(vec![(name, token)])).await?;
                if let Outcome::Ended(number) = ended {
                    count(&self.context.totals.released, number);
                }
                Ok(Reply::Released)
            }
            Command::Observe {
                name,
                seen,
                wait_ms,
            } => self.observe(&name, seen, wait_ms).await,
            Command::List {
                prefix,
                after,
                limit,
            } => {
                self.confirm().await?;
                let limit = usize::try_from(limit).unwrap_or(usize::MAX);
                Ok(Reply::Page(self.board.list(&prefix, &after, limit)))
            }
            Command::SetVoters(voters) => self.set_voters(voters).await,
        }
    }

    async fn acquire(&self, acquisition: AcquireRequest, wait_ms: u64) -> Result<Reply, NotDone> {
        let deadline = Instant::now() + Duration::from_millis(wait_ms);
        let _permit = if wait_ms > 0 {
            let permit = timeout_at(deadline, self.wait_queues.acquire(&acquisition.name)).await;
            permit.ok()
        } else {
            None
        };
        loop {
            let requested_ms = self.board.now_ms();
            self.confirm().await?;
            let token = match self.board.get(&acquisition.name) {
                None => {
                    let change = Change::Acquire {
                        acquisition: acquisition.clone(),
                        now_ms: self.context.clock.unix_ms(),
                        above: Token::before(self.epoch),
                    };
                    match self.write(change).await? {
                        Outcome::Granted(lease) => {
                            count(&self.context.totals.acquired, 1);
                            lease.token
                        }
                        Outcome::Full => return Ok(Reply::Full),
                        // Another holder was faster.
                        Outcome::Held(_) | Outcome::Ended(_) | Outcome::Nothing => continue,
                    }
                }
                // The holder sends its request again, because it got no response.
                Some(current) if current.lease.request == acquisition.request => {
                    current.lease.token
                }
                Some(current) if Instant::now() >= deadline => {
                    return Ok(Reply::Refused(Some(current)));
                }
                Some(current) => {
                    let token = Some(current.lease.token);
                    self.wait_for_another(&acquisition.name, token, deadline)
                        .await;
                    continue;
                }
            };
            return Ok(self.renew(&acquisition.name, token, requested_ms));
        }
    }

    /// Gives a lease its full time from `requested_ms` on, unless it has ended or is ending.
    fn renew(&self, name: &str, token: Token, requested_ms: u64) -> Reply {
        let renewed = self.board.renew(name, token, requested_ms);
        match self.board.get(name) {
            Some(current) if current.lease.token != token => Reply::Refused(Some(current)),
            Some(current) if renewed => Reply::Granted(current),
            Some(_) | None => Reply::Refused(None),
        }
    }

    async fn observe(
        &self,
        name: &str,
        seen: Option<Token>,
        wait_ms: u64,
    ) -> Result<Reply, NotDone> {
        let deadline = Instant::now() + Duration::from_millis(wait_ms);
        loop {
            self.confirm().await?;
            let current = self.board.get(name);
            let is_other = current.as_ref().map(|current| current.lease.token) != seen;
            if is_other || Instant::now() >= deadline {
                return Ok(Reply::State(current));
            }
            self.wait_for_another(name, seen, deadline).await;
        }
    }

    /// Waits until the lease has another holder than `seen`, or for a while.
    async fn wait_for_another(&self, name: &str, seen: Option<Token>, deadline: Instant) {
        let mut changes = self.board.changes();
        let another = changes.wait_for(|_| {
            let current = self.board.get(name);
            current.map(|current| current.lease.token) != seen
        });
        let until = deadline.min(Instant::now() + CONFIRMED_EVERY);
        let _later = timeout_at(until, another).await;
    }

    /// Makes sure that this voter leads, and knows everything that the voters have agreed on.
    async fn confirm(&self) -> Result<(), NotDone> {
        let (sender, confirmed) = oneshot::channel();
        let sent = self.unconfirmed.send(sender).await;
        sent.map_err(|_stopped| NotDone::NotLeading(None))?;
        confirmed.await.unwrap_or(Err(NotDone::NotLeading(None)))
    }

    /// Makes the voters agree on `change`.
    async fn write(&self, change: Change) -> Result<Outcome, NotDone> {
        match timeout(AGREE_TIMEOUT, self.raft.client_write(change)).await {
            Ok(Ok(written)) => Ok(written.data),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(leader)))) => {
                Err(NotDone::NotLeading(leader.leader_id))
            }
            Ok(Err(_)) => Err(NotDone::NotLeading(None)),
            Err(_late) => Err(NotDone::NoMajority),
        }
    }

    /// Ends the leases whose time is over, if this voter leads. `led` is the last term in which it
    /// has begun to lead.
    async fn end_expired(&self, led: &mut Option<u64>) {
        let (is_leading, term) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader, metrics.current_term)
        };
        if !is_leading {
            return;
        }
        if *led != Some(term) {
            if self.confirm().await.is_ok() {
                // The holders may have renewed their leases at the leader before.
                self.board.restart();
                *led = Some(term);
                tracing::info!(term, "this node leads the voters for leases");
            }
            return;
        }
        let expired = self.board.expired(MAX_ENDED_AT_ONCE);
        if expired.is_empty() {
            return;
        }
        let names: Vec<&str> = expired.iter().map(|(name, _)| name.as_str()).collect();
        tracing::info!(leases = names.join(","), "leases were not renewed in time");
        if let Ok(Outcome::Ended(number)) = self.write(Change::End(expired)).await {
            count(&self.context.totals.expired, number);
        }
    }

    /// Replaces the voters by `voters`. Their nodes have to be connected.
    async fn set_voters(&self, voters: BTreeMap<VoterId, Voter>) -> Result<Reply, NotDone> {
        self.confirm().await?;
        let (now, index) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let now: BTreeSet<VoterId> = metrics.membership_config.voter_ids().collect();
            (now, metrics.last_log_index.unwrap_or_default())
        };
        let next: BTreeSet<VoterId> = voters.keys().copied().collect();
        let (added, removed) = (next.difference(&now).count(), now.difference(&next).count());
        if added.min(removed) > 1 || (added.min(removed) == 1 && added != removed) {
            let why = "replace one voter at a time, so that the others keep a majority";
            return Ok(Reply::VotersRefused(why.to_owned()));
        }
        let group = VoterGroup {
            epoch: self.epoch,
            // The change comes after all entries of the log, so the group is newer than all that a
            // node can know.
            revision: index + 2,
            voters: voters.clone(),
        };
        for (id, voter) in voters.iter().filter(|(id, _)| !now.contains(id)) {
            // The node begins to listen to the group.
            let call = Call::Agree {
                group: group.clone(),
                anew: true,
            };
            let agreed = self.context.peers.call(voter, call, AGREE_TIMEOUT).await;
            let added = async {
                match agreed.map_err(|error| error.to_string())? {
                    Response::Agreed => {}
                    // Without its votes, the group could lose its majority for good.
                    _ => return Err("it has agreed to other voters".to_owned()),
                }
                let learning = self.raft.add_learner(*id, voter.clone(), true);
                let learned = timeout(CAUGHT_UP_WITHIN, learning).await;
                let learned = learned.map_err(|_| "it does not get the leases".to_owned())?;
                learned.map_err(|error| error.to_string())
            };
            if let Err(why) = added.await {
                let why = format!("{} cannot become a voter: {why}", voter.name);
                return Ok(Reply::VotersRefused(why));
            }
        }
        let changing = self.raft.change_membership(next, false);
        match timeout(CAUGHT_UP_WITHIN, changing).await {
            Ok(Ok(changed)) => Ok(Reply::Voters(VoterGroup {
                revision: changed.log_id.index + 1,
                ..group
            })),
            Ok(Err(error)) => Ok(Reply::VotersRefused(error.to_string())),
            Err(_late) => Err(NotDone::NoMajority),
        }
    }
}

/// Confirms that `raft` leads, once for all who asked until then. While many ask, it waits a little
/// between two times, so that the other voters get fewer messages.
async fn confirm(raft: Raft, mut requests: mpsc::Receiver<oneshot::Sender<Result<(), NotDone>>>) {
    let mut next = interval(CONFIRM_PERIOD);
    next.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while let Some(first) = requests.recv().await {
        next.tick().await;
        let mut waiting = vec![first];
        while let Ok(another) = requests.try_recv() {
            waiting.push(another);
        }
        let confirmed = confirmed(&raft).await;
        for waiting in waiting {
            let _gave_up = waiting.send(confirmed);
        }
    }
}

async fn confirmed(raft: &Raft) -> Result<(), NotDone> {
    let confirming = async {
        loop {
            match raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
                Ok(_) => return Ok(()),
                Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(leader))) => {
                    return Err(NotDone::NotLeading(leader.leader_id));
                }
                // One heartbeat was lost or late.
                Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                    tokio::time::sleep(Duration::from_millis(HEARTBEAT_PERIOD_MS / 4)).await;
                }
                Err(RaftError::Fatal(_)) => return Err(NotDone::NotLeading(None)),
            }
        }
    };
    let confirmed = timeout(AGREE_TIMEOUT, confirming).await;
    confirmed.unwrap_or(Err(NotDone::NoMajority))
}

fn config() -> Config {
    Config {
        cluster_name: "leases".to_owned(),
        heartbeat_interval: HEARTBEAT_PERIOD_MS,
        election_timeout_min: MIN_ELECTION_TIMEOUT_MS,
        election_timeout_max: MAX_ELECTION_TIMEOUT_MS,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(CHANGES_PER_SNAPSHOT),
        max_in_snapshot_log_to_keep: CHANGES_RETAINED,
        replication_lag_threshold: CHANGES_PER_SNAPSHOT + CHANGES_RETAINED,
        ..Config::default()
    }
}
