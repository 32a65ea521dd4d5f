//! A voter while it runs. If it leads the group, it gives out the leases, renews them and ends them.
//!
//! Invariants: before the leader answers, more than half of the voters have confirmed that it still leads, after the
//! question arrived. So a leader that was replaced without knowing it gives no answer. A renewal needs no write to a
//! disk: a later leader gives every lease its full time again. Many renewals share one confirmation.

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
    Config, ServerState, Snapshot, SnapshotPolicy,
    error::{CheckIsLeaderError, ClientWriteError, RaftError},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, MissedTickBehavior, interval, timeout, timeout_at},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    board::Board,
    group::{Group, Voter, VoterId},
    leases::{Change, Leases, Outcome, Token, Wanted},
    messages::{Answer, Call, NotDone, Order, RaftAnswer, RaftCall, Reply},
    peers::Peers,
    raft::{KnownGroup, LeaseFile, LeaseFileError, Log, Machine, Network, Raft},
    turns::Turns,
};

/// How often the leader tells the other voters that it is there.
const HEARTBEAT_PERIOD_MS: u64 = 100;
/// A voter that has heard nothing of the leader for twice this time, at most, wants to lead. The first half of it
/// protects the leader that it knows.
const MAX_ELECTION_TIMEOUT_MS: u64 = 600;
const MIN_ELECTION_TIMEOUT_MS: u64 = 300;
/// After this many changes, the log begins anew with a snapshot of the leases.
const CHANGES_PER_SNAPSHOT: u64 = 5_000;
/// How many changes before the snapshot stay in the log, for voters that lack only these.
const CHANGES_KEPT: u64 = 1_000;

/// How long the leader tries to get the agreement of the other voters.
const AGREED_WITHIN: Duration = Duration::from_secs(1);
/// How long a new voter may take to get the log.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(20);
/// How often the leader looks for leases whose time is over.
const EXPIRY_PERIOD: Duration = Duration::from_millis(50);
/// The most leases that end in one change.
const MAX_ENDED_AT_ONCE: usize = 500;
/// The most questions that wait for a confirmation.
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
pub(super) struct Surroundings {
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
    turns: Turns,
    unconfirmed: mpsc::Sender<oneshot::Sender<Result<(), NotDone>>>,
    around: Surroundings,
    _stops: DropGuard,
}

impl RunningVoter {
    /// Starts to vote as `id`.
    pub(super) async fn start(
        id: VoterId,
        epoch: u16,
        around: Surroundings,
    ) -> Result<Arc<Self>, LeaseFileError> {
        let board = Arc::new(Board::new());
        let (file, known) = (around.file.clone(), around.known.clone());
        let machine = Machine::open(file, known, epoch, board.clone())?;
        let network = Network {
            peers: around.peers.clone(),
            epoch,
        };
        let log = Log(around.file.clone());
        let raft = Raft::new(id, Arc::new(config()), network, log, machine);
        let raft = raft.await.map_err(|error| {
            tracing::error!(%error, "cannot vote on leases");
            LeaseFileError::Closed
        })?;
        let stopping = CancellationToken::new();
        let (unconfirmed, asked) = mpsc::channel(MAX_UNCONFIRMED);
        tokio::spawn(confirm(raft.clone(), asked));
        let voter = Arc::new(Self {
            id,
            epoch,
            raft,
            board,
            turns: Turns::default(),
            unconfirmed,
            around,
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
        self.raft.metrics().borrow().current_leader
    }

    /// Returns true if this voter leads, as far as it knows.
    pub(super) fn is_leading(&self) -> bool {
        self.raft.metrics().borrow().state == ServerState::Leader
    }

    /// Returns the number of leases that are held, as far as this voter knows.
    pub(super) fn held(&self) -> usize {
        self.board.count()
    }

    /// Stops to vote.
    pub(super) async fn stop(&self) {
        let _panicked = self.raft.shutdown().await;
    }

    /// Begins to work with `group`, to which all its voters have agreed. Does nothing if the group works already.
    pub(super) async fn begin(&self, group: &Group) -> Answer {
        match self.raft.initialize(group.voters.clone()).await {
            Ok(()) | Err(RaftError::APIError(_)) => Answer::Begun,
            Err(error) => Answer::Failed(error.to_string()),
        }
    }

    /// Passes a message of another voter to `openraft`.
    pub(super) async fn hear(&self, call: RaftCall) -> Answer {
        let answer = match call {
            RaftCall::Append(call) => {
                let answer = self.raft.append_entries(call).await;
                answer
                    .map(RaftAnswer::Append)
                    .map_err(|error| error.to_string())
            }
            RaftCall::Vote(call) => {
                let answer = self.raft.vote(call).await;
                answer
                    .map(RaftAnswer::Vote)
                    .map_err(|error| error.to_string())
            }
            RaftCall::Snapshot { vote, meta, leases } => {
                // `openraft` stops for good if it cannot install a snapshot.
                if let Err(error) = codec::decode::<Leases>(&leases) {
                    return Answer::Failed(error.to_string());
                }
                let snapshot = Box::new(leases);
                let snapshot = Snapshot { meta, snapshot };
                let answer = self.raft.install_full_snapshot(vote, snapshot).await;
                answer
                    .map(|answer| RaftAnswer::Snapshot(answer.vote))
                    .map_err(|error| error.to_string())
            }
        };
        answer.map_or_else(Answer::Failed, Answer::Raft)
    }

    /// Does something that only the leader can do.
    pub(super) async fn order(&self, order: Order) -> Result<Reply, NotDone> {
        match order {
            Order::Acquire { wanted, wait_ms } => self.acquire(wanted, wait_ms).await,
            Order::Renew { name, token } => {
                let asked_ms = self.board.now_ms();
                self.confirm().await?;
                let reply = self.renew(&name, token, asked_ms);
                let renewed = matches!(reply, Reply::Granted(_));
                count(&self.around.totals.renewed, usize::from(renewed));
                Ok(reply)
            }
            Order::Release { name, token } => {
                let ended = self.write(Change::End(vec![(name, token)])).await?;
                if let Outcome::Ended(number) = ended {
                    count(&self.around.totals.released, number);
                }
                Ok(Reply::Released)
            }
            Order::Observe {
                name,
                seen,
                wait_ms,
            } => self.observe(&name, seen, wait_ms).await,
            Order::List {
                prefix,
                after,
                limit,
            } => {
                self.confirm().await?;
                let limit = usize::try_from(limit).unwrap_or(usize::MAX);
                Ok(Reply::Page(self.board.list(&prefix, &after, limit)))
            }
            Order::SetVoters(voters) => self.set_voters(voters).await,
        }
    }

    async fn acquire(&self, wanted: Wanted, wait_ms: u64) -> Result<Reply, NotDone> {
        let deadline = Instant::now() + Duration::from_millis(wait_ms);
        let _turn = if wait_ms > 0 {
            let turn = timeout_at(deadline, self.turns.take(&wanted.name)).await;
            turn.ok()
        } else {
            None
        };
        loop {
            let asked_ms = self.board.now_ms();
            self.confirm().await?;
            let token = match self.board.get(&wanted.name) {
                None => {
                    let change = Change::Acquire {
                        wanted: wanted.clone(),
                        now_ms: self.around.clock.unix_ms(),
                        above: Token::before(self.epoch),
                    };
                    match self.write(change).await? {
                        Outcome::Granted(lease) => {
                            count(&self.around.totals.acquired, 1);
                            lease.token
                        }
                        Outcome::Full => return Ok(Reply::Full),
                        // Another holder was faster.
                        Outcome::Held(_) | Outcome::Ended(_) | Outcome::Nothing => continue,
                    }
                }
                // The holder sends its request again, because it got no answer.
                Some(held) if held.lease.request == wanted.request => held.lease.token,
                Some(held) if Instant::now() >= deadline => return Ok(Reply::Refused(Some(held))),
                Some(held) => {
                    let token = Some(held.lease.token);
                    self.wait_for_another(&wanted.name, token, deadline).await;
                    continue;
                }
            };
            return Ok(self.renew(&wanted.name, token, asked_ms));
        }
    }

    /// Gives a lease its full time from `asked_ms` on, unless it has ended or is ending.
    fn renew(&self, name: &str, token: Token, asked_ms: u64) -> Reply {
        let renewed = self.board.renew(name, token, asked_ms);
        match self.board.get(name) {
            Some(held) if held.lease.token != token => Reply::Refused(Some(held)),
            Some(held) if renewed => Reply::Granted(held),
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
            let held = self.board.get(name);
            let is_other = held.as_ref().map(|held| held.lease.token) != seen;
            if is_other || Instant::now() >= deadline {
                return Ok(Reply::State(held));
            }
            self.wait_for_another(name, seen, deadline).await;
        }
    }

    /// Waits until the lease has another holder than `seen`, or for a while.
    async fn wait_for_another(&self, name: &str, seen: Option<Token>, deadline: Instant) {
        let mut changes = self.board.changes();
        let another = changes.wait_for(|_| {
            let held = self.board.get(name);
            held.map(|held| held.lease.token) != seen
        });
        let until = deadline.min(Instant::now() + CONFIRMED_EVERY);
        let _later = timeout_at(until, another).await;
    }

    /// Makes sure that this voter leads, and knows everything that the voters have agreed on.
    async fn confirm(&self) -> Result<(), NotDone> {
        let (sender, confirmed) = oneshot::channel();
        let asked = self.unconfirmed.send(sender).await;
        asked.map_err(|_stopped| NotDone::NotLeading(None))?;
        confirmed.await.unwrap_or(Err(NotDone::NotLeading(None)))
    }

    /// Makes the voters agree on `change`.
    async fn write(&self, change: Change) -> Result<Outcome, NotDone> {
        match timeout(AGREED_WITHIN, self.raft.client_write(change)).await {
            Ok(Ok(written)) => Ok(written.data),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(leader)))) => {
                Err(NotDone::NotLeading(leader.leader_id))
            }
            Ok(Err(_)) => Err(NotDone::NotLeading(None)),
            Err(_late) => Err(NotDone::NoMajority),
        }
    }

    /// Ends the leases whose time is over, if this voter leads. `led` is the last term in which it has begun to lead.
    async fn end_expired(&self, led: &mut Option<u64>) {
        let (is_leading, term) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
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
            count(&self.around.totals.expired, number);
        }
    }

    /// Replaces the voters by `voters`. Their nodes have to be connected.
    async fn set_voters(&self, voters: BTreeMap<VoterId, Voter>) -> Result<Reply, NotDone> {
        self.confirm().await?;
        let (now, index) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
            let now: BTreeSet<VoterId> = metrics.membership_config.voter_ids().collect();
            (now, metrics.last_log_index.unwrap_or_default())
        };
        let next: BTreeSet<VoterId> = voters.keys().copied().collect();
        let (added, removed) = (next.difference(&now).count(), now.difference(&next).count());
        if added.min(removed) > 1 || (added.min(removed) == 1 && added != removed) {
            let why = "replace one voter at a time, so that the others keep a majority";
            return Ok(Reply::VotersRefused(why.to_owned()));
        }
        let group = Group {
            epoch: self.epoch,
            // The change comes after all entries of the log, so the group is newer than all that a node can know.
            revision: index + 2,
            voters: voters.clone(),
        };
        for (id, voter) in voters.iter().filter(|(id, _)| !now.contains(id)) {
            // The node begins to listen to the group.
            let call = Call::Agree {
                group: group.clone(),
                anew: true,
            };
            let agreed = self.around.peers.call(voter, call, AGREED_WITHIN).await;
            let added = async {
                match agreed.map_err(|error| error.to_string())? {
                    Answer::Agreed => {}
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
            Ok(Ok(changed)) => Ok(Reply::Voters(Group {
                revision: changed.log_id.index + 1,
                ..group
            })),
            Ok(Err(error)) => Ok(Reply::VotersRefused(error.to_string())),
            Err(_late) => Err(NotDone::NoMajority),
        }
    }
}

/// Confirms that `raft` leads, once for all who asked until then. While many ask, it waits a little between two times, so
/// that the other voters get fewer messages.
async fn confirm(raft: Raft, mut asked: mpsc::Receiver<oneshot::Sender<Result<(), NotDone>>>) {
    let mut next = interval(CONFIRM_PERIOD);
    next.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while let Some(first) = asked.recv().await {
        next.tick().await;
        let mut waiting = vec![first];
        while let Ok(another) = asked.try_recv() {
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
            match raft.ensure_linearizable().await {
                Ok(_) => return Ok(()),
                Err(RaftError::APIError(CheckIsLeaderError::ForwardToLeader(leader))) => {
                    return Err(NotDone::NotLeading(leader.leader_id));
                }
                // One heartbeat was lost or late.
                Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) => {
                    tokio::time::sleep(Duration::from_millis(HEARTBEAT_PERIOD_MS / 4)).await;
                }
                Err(RaftError::Fatal(_)) => return Err(NotDone::NotLeading(None)),
            }
        }
    };
    let confirmed = timeout(AGREED_WITHIN, confirming).await;
    confirmed.unwrap_or(Err(NotDone::NoMajority))
}

fn config() -> Config {
    Config {
        cluster_name: "leases".to_owned(),
        heartbeat_interval: HEARTBEAT_PERIOD_MS,
        election_timeout_min: MIN_ELECTION_TIMEOUT_MS,
        election_timeout_max: MAX_ELECTION_TIMEOUT_MS,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(CHANGES_PER_SNAPSHOT),
        max_in_snapshot_log_to_keep: CHANGES_KEPT,
        replication_lag_threshold: CHANGES_PER_SNAPSHOT + CHANGES_KEPT,
        ..Config::default()
    }
}
