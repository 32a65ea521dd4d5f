//! The leases, for the other parts of a node. Every node takes every request, and passes it to the
//! leader of the voters.

use std::{
    collections::BTreeMap,
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, atomic::Ordering},
    time::Duration,
};

use arc_swap::ArcSwapOption;
use grapevine_cluster::{Member, MemberList, transport::Link};
use grapevine_telemetry::metrics::{Exposition, real};
use grapevine_util::clock::WallClock;
use tokio::{
    sync::mpsc,
    task::{JoinSet, spawn_blocking},
    time::{Instant, sleep},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use uuid::Uuid;

use super::{
    LeaseError, LeaseFileError,
    board::HeldLease,
    group::{Voter, VoterGroup, VoterId, agrees},
    leases::{AcquireRequest, Token},
    messages::{Call, Command, NotDone, Reply, Response},
    peers::{CallError, Dialer, Peers},
    raft::{KnownGroup, LeaseFile},
    running_voter::{RunningVoter, Totals, VoterContext},
    server,
};

/// How long a request waits for a leader. The voters need about 1.5 s to elect a new one.
const LED_WITHIN: Duration = Duration::from_secs(4);
/// How long a voter may take for a request, besides the time that the request itself wants to wait.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node may take to say what it knows.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_millis(700);
/// The pause after all voters were asked without success.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// What the leases need of their node.
pub struct LeaseOptions {
    /// The path of the lease file. It is created when the node first takes part in a group.
    pub file: PathBuf,
    /// The name of the node.
    pub name: String,
    /// The id of its store.
    pub store: Uuid,
    /// The address at which others reach it for sync (`host:port`).
    pub peer: String,
    /// True if this node pays for every byte. It cannot vote, and closes unused connections.
    pub metered: bool,
    /// The members of the cluster.
    pub members: MemberList,
    /// Opens connections.
    pub dialer: Arc<dyn Dialer>,
    /// The connections that other nodes open.
    pub incoming: mpsc::Receiver<Link>,
    /// The wall clock. It decides nothing; people read its times.
    pub clock: Arc<dyn WallClock>,
}

/// The leases of the cluster, as one node reaches them. Cheap to clone.
#[derive(Clone)]
pub struct Leasing(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) ours: Voter,
    path: PathBuf,
    members: MemberList,
    peers: Peers,
    clock: Arc<dyn WallClock>,
    totals: Arc<Totals>,
    /// The open lease file, with the id under which this node votes.
    file: OnceLock<(VoterContext, VoterId)>,
    /// Held while the file is opened and while this node agrees to a group.
    agreeing: tokio::sync::Mutex<()>,
    pub(super) voter: ArcSwapOption<RunningVoter>,
    /// The newest group that another node has reported.
    reported: Mutex<Option<VoterGroup>>,
    /// The voter that led when it was last asked.
    leader: Mutex<Option<VoterId>>,
    pub(super) stopping: CancellationToken,
    pub(super) tasks: TaskTracker,
}

/// A voter, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterStatus {
    /// The name of the node.
    pub name: String,
    /// Whether it answers this node.
    pub is_reachable: bool,
    /// Whether it leads.
    pub is_leading: bool,
}

impl Leasing {
    /// Starts to take requests, and to vote if this node is a voter.
    pub async fn start(options: LeaseOptions) -> Result<Self, LeaseFileError> {
        let leasing = Self(Arc::new(Inner {
            ours: Voter {
                name: options.name,
                store: options.store,
                peer: options.peer,
            },
            path: options.file,
            peers: Peers::new(options.dialer, options.members.clone(), options.metered),
            members: options.members,
            clock: options.clock,
            totals: Arc::default(),
            file: OnceLock::new(),
            agreeing: tokio::sync::Mutex::default(),
            voter: ArcSwapOption::empty(),
            reported: Mutex::default(),
            leader: Mutex::default(),
            stopping: CancellationToken::new(),
            tasks: TaskTracker::new(),
        }));
        // A voter that has become metered counts as down.
        if leasing.0.path.exists() && !options.metered {
            let _one = leasing.0.agreeing.lock().await;
            leasing.open().await?;
            leasing.vote().await?;
        }
        let server = server::run(leasing.clone(), options.incoming);
        leasing.0.tasks.spawn(server);
        let stopping = leasing.0.stopping.clone();
        let announcer = stopping.run_until_cancelled_owned(leasing.clone().announce_periodically());
        leasing.0.tasks.spawn(announcer);
        Ok(leasing)
    }

    /// Stops to vote, and ends all connections.
    pub async fn shutdown(&self) {
        self.0.stopping.cancel();
        if let Some(voter) = self.0.voter.swap(None) {
            voter.stop().await;
        }
        self.0.tasks.close();
        self.0.tasks.wait().await;
    }

    /// Gives the lease `acquisition.name` to a holder. Waits in the queue, at most for `wait`.
    pub async fn acquire(
        &self,
        acquisition: AcquireRequest,
        wait: Duration,
    ) -> Result<HeldLease, LeaseError> {
        let wait_ms = milliseconds(wait);
        match self
            .command(Command::Acquire {
                acquisition,
                wait_ms,
            })
            .await?
        {
            Reply::Granted(current) => Ok(current),
            Reply::Full => Err(LeaseError::Full),
            Reply::Refused(current) => Err(LeaseError::NotHeld(current.map(Box::new))),
            _ => Err(self.no_leader()),
        }
    }

    /// Gives a lease its full time again.
    pub async fn renew(&self, name: String, token: Token) -> Result<HeldLease, LeaseError> {
        match self.command(Command::Renew { name, token }).await? {
            Reply::Granted(current) => Ok(current),
            Reply::Refused(current) => Err(LeaseError::NotHeld(current.map(Box::new))),
            _ => Err(self.no_leader()),
        }
    }

    /// Ends a lease, if it still has this token.
    pub async fn release(&self, name: String, token: Token) -> Result<(), LeaseError> {
        let released = self.command(Command::Release { name, token }).await;
        released.map(drop)
    }

    /// Returns a lease, if somebody holds it.
    pub async fn get(&self, name: String) -> Result<Option<HeldLease>, LeaseError> {
        self.observe(name, None, Duration::ZERO).await
    }

    /// Returns a lease as soon as its holder is another one than `seen`, at most after `wait`.
    pub async fn observe(
        &self,
        name: String,
        seen: Option<Token>,
        wait: Duration,
    ) -> Result<Option<HeldLease>, LeaseError> {
        let command = Command::Observe {
            name,
            seen,
            wait_ms: milliseconds(wait),
        };
        match self.command(command).await? {
            Reply::State(current) => Ok(current),
            _ => Err(self.no_leader()),
        }
    }

    /// Returns at most `limit` leases after `after` whose names begin with `prefix`.
    pub async fn list(
        &self,
        prefix: String,
        after: String,
        limit: u32,
    ) -> Result<Vec<HeldLease>, LeaseError> {
        let command = Command::List {
            prefix,
            after,
            limit,
        };
        match self.command(command).await? {
            Reply::Page(page) => Ok(page),
            _ => Err(self.no_leader()),
        }
    }

    /// Returns the voters, in the order of their names.
    pub async fn voters(&self) -> Vec<VoterStatus> {
        let Some(group) = self.group().await else {
            return Vec::new();
        };
        let responses = self.call_all(group.voters.values(), || Call::Know).await;
        let leader = group.voters.iter().find_map(|(id, voter)| {
            let says_so = |leader: &Option<VoterId>| *leader == Some(*id);
            match responses.get(&voter.store) {
                Some(Ok(Response::Known { leader, .. })) if says_so(leader) => Some(*id),
                _ => None,
            }
        });
        let voters = group.voters.iter().map(|(id, voter)| VoterStatus {
            name: voter.name.clone(),
            is_reachable: matches!(responses.get(&voter.store), Some(Ok(_))),
            is_leading: leader == Some(*id),
        });
        let mut voters: Vec<VoterStatus> = voters.collect();
        voters.sort_by(|one, other| one.name.cmp(&other.name));
        voters
    }

    /// Adds the metrics.
    pub fn measure(&self, out: &mut Exposition) {
        let voter = self.0.voter.load_full();
        let is_voter = voter.is_some();
        out.flag(
            "grapevine_lease_voter",
            "1 if this node is a voter for leases",
            is_voter,
        );
        let help = "1 if this node leads the voters for leases";
        let is_leading = voter.as_ref().is_some_and(|voter| voter.is_leading());
        out.flag("grapevine_lease_leading", help, is_leading);
        let help = "1 if this voter knows a leader for leases";
        let has_leader = voter.as_ref().is_some_and(|voter| voter.leader().is_some());
        out.flag("grapevine_lease_has_leader", help, has_leader);
        let help = "Leases that are held, as far as this voter knows";
        let number = voter.map_or(0, |voter| voter.lease_count());
        out.gauge("grapevine_leases_held", help, real(number));
        let totals = &self.0.totals;
        let operations = [
            ("acquired", &totals.acquired),
            ("renewed", &totals.renewed),
            ("released", &totals.released),
            ("expired", &totals.expired),
        ];
        let operations = operations.map(|(operation, number)| {
            let labels = vec![("operation", operation.to_owned())];
            (labels, number.load(Ordering::Relaxed))
        });
        let help = "Leases that this node has given out, renewed and ended while it was leading";
        out.counts("grapevine_lease_operations", help, operations);
    }
}

impl Leasing {
    /// Passes `command` to the leader. Tries again while the voters elect one.
    pub(super) async fn command(&self, command: Command) -> Result<Reply, LeaseError> {
        let mut group = self.group().await.ok_or(LeaseError::NoVoters)?;
        let ends = Instant::now() + command.wait();
        let mut without_leader = Duration::ZERO;
        let mut hint = *lock(&self.0.leader);
        let mut attempts = 0;
        loop {
            let rotating = group.voters.keys().cycle().nth(attempts).copied();
            let id = hint.take().filter(|id| group.voters.contains_key(id));
            let Some(id) = id.or(rotating) else {
                return Err(LeaseError::NoVoters);
            };
            let voter = &group.voters[&id];
            let wait = ends.saturating_duration_since(Instant::now());
            let call = Call::Command {
                epoch: group.epoch,
                command: command.clone().waiting(wait),
            };
            let began = Instant::now();
            match self.call_node(voter, call, RESPONSE_TIMEOUT + wait).await {
                Ok(Response::Done(reply)) => {
                    *lock(&self.0.leader) = Some(id);
                    return Ok(reply);
                }
                Ok(Response::NotDone(NotDone::NotLeading(other))) => {
                    hint = other.filter(|other| *other != id);
                }
                Ok(_) | Err(_) => {}
            }
            attempts += 1;
            if attempts % group.voters.len() == 0 {
                sleep(ROUND_PAUSE).await;
                if let Some(newer) = self.learn().await {
                    group = newer;
                }
            }
            // Most of a longer time was spent waiting at a leader, which then failed.
            without_leader += began.elapsed().min(RESPONSE_TIMEOUT);
            if without_leader > LED_WITHIN {
                return Err(self.no_majority(&group).await);
            }
        }
    }

    /// Names the voters that do not answer.
    async fn no_majority(&self, group: &VoterGroup) -> LeaseError {
        let responses = self.call_all(group.voters.values(), || Call::Know).await;
        let missing = group.voters.values();
        let missing = missing.filter(|voter| !matches!(responses.get(&voter.store), Some(Ok(_))));
        let mut missing: Vec<String> = missing.map(|voter| voter.name.clone()).collect();
        missing.sort_unstable();
        LeaseError::NoMajority {
            voters: group.names(),
            missing,
        }
    }

    fn no_leader(&self) -> LeaseError {
        let group = self.known();
        LeaseError::NoMajority {
            voters: group.map_or_else(String::new, |group| group.names()),
            missing: Vec::new(),
        }
    }

    /// Returns the newest group that this node knows. Asks the other members if it knows none.
    async fn group(&self) -> Option<VoterGroup> {
        match self.known() {
            Some(known) => Some(known),
            None => self.learn().await,
        }
    }

    /// Returns the group to which this node has agreed.
    pub(super) fn agreed(&self) -> Option<VoterGroup> {
        let (context, _) = self.0.file.get()?;
        context.known.get()
    }

    pub(super) fn known(&self) -> Option<VoterGroup> {
        let reported = lock(&self.0.reported).clone();
        match (self.agreed(), reported) {
            (Some(own), Some(reported)) if own.is_older_than(&reported) => Some(reported),
            (own, reported) => own.or(reported),
        }
    }

    /// Asks all members for the newest group.
    pub(super) async fn learn(&self) -> Option<VoterGroup> {
        let members = self.members().await;
        let responses = self.call_all(members.iter(), || Call::Know).await;
        for response in responses.into_values() {
            if let Ok(Response::Known {
                group: Some(group), ..
            }) = response
                && self.known().is_none_or(|known| known.is_older_than(&group))
            {
                *lock(&self.0.reported) = Some(group);
            }
        }
        self.known()
    }

    /// Reads the entries of the member list.
    pub(super) async fn listed(&self) -> Vec<Member> {
        let members = self.0.members.clone();
        let listed = spawn_blocking(move || members.members()).await;
        let listed = listed.ok().and_then(Result::ok).unwrap_or_default();
        listed.into_iter().map(|(_, member)| member).collect()
    }

    /// Returns the members of the cluster that are not metered, this node included.
    pub(super) async fn members(&self) -> Vec<Voter> {
        let listed = self.listed().await.into_iter();
        // A later incarnation of a store replaces an earlier one.
        let mut members: BTreeMap<Uuid, Voter> = BTreeMap::new();
        for member in listed.filter(|member| !member.metered) {
            let voter = Voter {
                name: member.name,
                store: member.store_id,
                peer: member.peer,
            };
            members.insert(voter.store, voter);
        }
        if !self.0.peers.is_metered() {
            members.insert(self.0.ours.store, self.0.ours.clone());
        }
        members.into_values().collect()
    }

    /// Asks several nodes at once. Returns the responses by the ids of their stores.
    pub(super) async fn call_all<'a>(
        &self,
        nodes: impl Iterator<Item = &'a Voter>,
        call: impl Fn() -> Call,
    ) -> BTreeMap<Uuid, Result<Response, CallError>> {
        let mut asking = JoinSet::new();
        for node in nodes {
            let (leasing, node, call) = (self.clone(), node.clone(), call());
            asking.spawn(async move {
                let response = leasing.call_node(&node, call, STATUS_TIMEOUT).await;
                (node.store, response)
            });
        }
        asking.join_all().await.into_iter().collect()
    }

    /// Asks a node, which may be this one.
    pub(super) async fn call_node(
        &self,
        node: &Voter,
        call: Call,
        within: Duration,
    ) -> Result<Response, CallError> {
        if node.store == self.0.ours.store {
            return Ok(Box::pin(self.handle_call(call)).await);
        }
        self.0.peers.call(node, call, within).await
    }

    /// Answers a call of another node, or of this one.
    pub(super) async fn handle_call(&self, call: Call) -> Response {
        let voter = self.0.voter.load_full();
        let of = |epoch| voter.clone().filter(|voter| voter.epoch() == epoch);
        let not_voting = || Response::Failed("this node does not vote in this group".to_owned());
        match call {
            Call::Know => Response::Known {
                group: self.known(),
                leader: voter.as_ref().and_then(|voter| voter.leader()),
            },
            Call::Introduce => {
                let _one = self.0.agreeing.lock().await;
                let opened = self.open().await;
                opened.map_or_else(
                    |error| Response::Failed(error.to_string()),
                    |(_, id)| Response::Voter(*id),
                )
            }
            Call::Agree { group, anew } => {
                let agreed = self.agree(&group, anew).await;
                agreed.unwrap_or_else(|error| Response::Failed(error.to_string()))
            }
            Call::Begin { epoch } => match (of(epoch), self.known()) {
                (Some(voter), Some(group)) => voter.begin(&group).await,
                _ => not_voting(),
            },
            Call::Raft { epoch, to, call } => match of(epoch).filter(|voter| voter.id() == to) {
                Some(voter) => voter.handle_raft(*call).await,
                None => not_voting(),
            },
            Call::Command { epoch, command } => match of(epoch) {
                Some(voter) => match voter.command(command).await {
                    Ok(reply) => Response::Done(reply),
                    Err(not_done) => Response::NotDone(not_done),
                },
                None => not_voting(),
            },
        }
    }

    /// Agrees to `group`, unless this node has agreed to another one.
    async fn agree(&self, group: &VoterGroup, anew: bool) -> Result<Response, LeaseFileError> {
        let _one = self.0.agreeing.lock().await;
        let (context, _) = self.open().await?;
        let known = context.known.get();
        if !agrees(known.as_ref(), group, anew) {
            return Ok(Response::Disagreed(known));
        }
        if known.as_ref() != Some(group) {
            let is_of_epoch = |voter: &Arc<RunningVoter>| voter.epoch() == group.epoch;
            if !self.0.voter.load().as_ref().is_some_and(is_of_epoch)
                && let Some(voter) = self.0.voter.swap(None)
            {
                voter.stop().await;
            }
            let (known, group) = (context.known.clone(), group.clone());
            let written = spawn_blocking(move || known.set(&group)).await;
            written.unwrap_or(Err(LeaseFileError::Closed))?;
        }
        self.vote().await?;
        Ok(Response::Agreed)
    }

    /// Opens the lease file. The caller holds `agreeing`.
    async fn open(&self) -> Result<&(VoterContext, VoterId), LeaseFileError> {
        if let Some(open) = self.0.file.get() {
            return Ok(open);
        }
        let path = self.0.path.clone();
        let opened = spawn_blocking(move || {
            let (file, id) = LeaseFile::open(&path)?;
            let known = KnownGroup::read(&file)?;
            Ok((file, known, id))
        });
        let (file, known, id) = opened.await.unwrap_or(Err(LeaseFileError::Closed))?;
        let context = VoterContext {
            file,
            known,
            peers: self.0.peers.clone(),
            clock: self.0.clock.clone(),
            totals: self.0.totals.clone(),
        };
        Ok(self.0.file.get_or_init(|| (context, id)))
    }

    /// Votes, or stops to vote, as the group says. The caller holds `agreeing` and has opened the
    /// file.
    async fn vote(&self) -> Result<(), LeaseFileError> {
        let Some((context, id)) = self.0.file.get() else {
            return Ok(());
        };
        let group = context.known.get();
        let group = group.filter(|group| group.voters.contains_key(id));
        let running = self.0.voter.load_full();
        let epoch = running.as_ref().map(|voter| voter.epoch());
        if epoch == group.as_ref().map(|group| group.epoch) {
            return Ok(());
        }
        if let Some(voter) = self.0.voter.swap(None) {
            voter.stop().await;
        }
        if let Some(group) = group
            && !self.0.stopping.is_cancelled()
        {
            let voter = RunningVoter::start(*id, group.epoch, context.clone()).await?;
            self.0.voter.store(Some(voter));
        }
        Ok(())
    }
}

impl Command {
    /// Returns how long the command may wait.
    fn wait(&self) -> Duration {
        match self {
            Self::Acquire { wait_ms, .. } | Self::Observe { wait_ms, .. } => {
                Duration::from_millis(*wait_ms)
            }
            Self::SetVoters(_) => Duration::from_secs(60),
            Self::Renew { .. } | Self::Release { .. } | Self::List { .. } => Duration::ZERO,
        }
    }

    /// Returns the command with the rest of its wait.
    fn waiting(mut self, rest: Duration) -> Self {
        match &mut self {
            Self::Acquire { wait_ms, .. } | Self::Observe { wait_ms, .. } => {
                *wait_ms = milliseconds(rest);
            }
            Self::SetVoters(_) | Self::Renew { .. } | Self::Release { .. } | Self::List { .. } => {}
        }
        self
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Leasing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leasing")
            .field("node", &self.0.ours.name)
            .finish_non_exhaustive()
    }
}
