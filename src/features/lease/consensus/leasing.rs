//! The leases, for the other parts of a node. Every node takes every request, and passes it to the
//! leader of the voters.

use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock, atomic::Ordering},
    time::Duration,
};

use futures_util::future::BoxFuture;
use grapevine_cluster::{
    MemberList,
    calls::{CallClient, Endpoint, EndpointId, Handler, PeerInfo},
    driver::Driver,
};
use grapevine_model::LeafId;
use grapevine_telemetry::metrics::{Exposition, to_f64};
use grapevine_util::clock::WallClock;
use tokio::time::Instant;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use uuid::Uuid;

use super::{
    LeaseError, LeaseFileError,
    data::LocalData,
    participant::Participant,
    running_voter::{Totals, VoterContext},
};
use crate::{
    membership::ensemble::{Ensemble, Voter},
    network::messages::{Acquisition, LeaderCommand, LeaseCall, Reply, Response, milliseconds},
    state::{
        board::HeldLease,
        leases::{AcquireRequest, Leases},
        token::FencingToken,
    },
};

/// How long the metrics show that two ensembles have met.
const CONFLICT_VISIBLE_FOR: Duration = Duration::from_hours(1);

/// The settings and parts of a node that [`Leasing::start`] needs.
pub struct LeaseOptions {
    /// The path of the lease file. It is created when the node first learns of an ensemble.
    pub file: PathBuf,
    /// The name of the node.
    pub name: String,
    /// The id of its store.
    pub store: Uuid,
    /// The address at which others reach it for sync (`host:port`).
    pub peer: String,
    /// The seeds of the node (`host:port`).
    pub seeds: Vec<String>,
    /// The members of the cluster.
    pub members: MemberList,
    /// Opens and accepts the connections.
    pub driver: Driver,
    /// The wall clock. It only decides the first token after a restore.
    pub clock: Arc<dyn WallClock>,
}

/// The leases of the cluster, as one node reaches them. Cheap to clone.
#[derive(Clone)]
pub struct Leasing(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) ours: Voter,
    pub(super) seeds: Vec<String>,
    pub(super) members: MemberList,
    pub(super) driver: Driver,
    pub(super) peers: CallClient,
    pub(super) participant: Arc<Participant>,
    pub(super) data: OnceLock<Box<dyn LocalData>>,
    pub(super) clock: Arc<dyn WallClock>,
    totals: Arc<Totals>,
    /// The way to the leader that worked last.
    pub(super) route: Mutex<Option<Route>>,
    /// Locked while a request searches for the leader.
    pub(super) searching: tokio::sync::Mutex<()>,
    pub(super) started: Instant,
    pub(super) stopping: CancellationToken,
    pub(super) tasks: TaskTracker,
}

impl Leasing {
    /// Starts to take requests, and to vote if this node is a voter.
    #[must_use = "futures do nothing unless they are awaited"]
    pub fn start(options: LeaseOptions) -> BoxFuture<'static, Result<Self, LeaseFileError>> {
        Box::pin(async move {
            let context = VoterContext {
                peers: CallClient::new(options.driver.calls.clone(), EndpointId::Leases),
                clock: options.clock,
                totals: Arc::default(),
            };
            let leasing = Self(Arc::new(Inner {
                ours: Voter {
                    name: options.name,
                    store: options.store,
                    peer: options.peer,
                },
                seeds: options.seeds,
                members: options.members,
                driver: options.driver,
                participant: Participant::start(options.file, context.clone()).await?,
                peers: context.peers,
                data: OnceLock::new(),
                clock: context.clock,
                totals: context.totals,
                route: Mutex::default(),
                searching: tokio::sync::Mutex::default(),
                started: Instant::now(),
                stopping: CancellationToken::new(),
                tasks: TaskTracker::new(),
            }));
            let Inner { driver, tasks, .. } = &*leasing.0;
            if let Some(incoming) = driver.calls.take_incoming(EndpointId::Leases) {
                let mut endpoint = Endpoint::default();
                endpoint.register::<LeaseCall>(Arc::new(leasing.clone()));
                let stopping = leasing.0.stopping.clone();
                tasks.spawn(endpoint.serve(incoming, stopping, Duration::ZERO));
            }
            let stopping = leasing.0.stopping.clone();
            tasks.spawn(stopping.run_until_cancelled_owned(leasing.clone().maintain()));
            Ok(leasing)
        })
    }

    /// Sets the data of this node, about which other nodes ask. Only the first call counts.
    pub fn set_data(&self, data: impl LocalData) {
        let _set_before = self.0.data.set(Box::new(data));
    }

    /// Stops to vote, and ends all connections.
    #[must_use = "futures do nothing unless they are awaited"]
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.0.stopping.cancel();
            self.0.participant.stop().await;
            self.0.tasks.close();
            self.0.tasks.wait().await;
        })
    }

    /// Gives the lease `acquisition.name` to a holder. Waits in the queue, at most for `wait`.
    /// Returns the lease, and the session token that its last release has recorded.
    pub async fn acquire(
        &self,
        acquisition: AcquireRequest,
        wait: Duration,
    ) -> Result<Acquisition, LeaseError> {
        let name = acquisition.name.clone();
        let command = LeaderCommand::Acquire {
            acquisition,
            wait_ms: milliseconds(wait),
        };
        match self.command(command).await? {
            Reply::Acquired(acquisition) => Ok(acquisition),
            Reply::Full => Err(LeaseError::Full),
            Reply::NoRoom => Err(LeaseError::NoRoom(name)),
            Reply::Refused(current) => Err(LeaseError::NotHeld(current.map(Box::new))),
            _ => Err(self.unexpected_reply()),
        }
    }

    /// Gives a lease its full time again.
    pub async fn renew(&self, name: String, token: FencingToken) -> Result<HeldLease, LeaseError> {
        match self.command(LeaderCommand::Renew { name, token }).await? {
            Reply::Renewed(current) => Ok(current),
            Reply::Refused(current) => Err(LeaseError::NotHeld(current.map(Box::new))),
            _ => Err(self.unexpected_reply()),
        }
    }

    /// Ends a lease, if it still has this token. The next holder gets `session`.
    pub async fn release(
        &self,
        name: String,
        token: FencingToken,
        session: String,
    ) -> Result<(), LeaseError> {
        let command = LeaderCommand::Release {
            name,
            token,
            session,
        };
        self.command(command).await.map(drop)
    }

    /// Returns the session token that the last release of a lease has recorded, if there is one.
    pub async fn last_release(&self, name: String) -> Result<Option<String>, LeaseError> {
        match self.command(LeaderCommand::LastRelease { name }).await {
            Ok(Reply::LastRelease(session)) => Ok(session),
            Ok(_) => Err(self.unexpected_reply()),
            Err(LeaseError::NoVoters) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns a lease, if somebody holds it.
    pub async fn get(&self, name: String) -> Result<Option<HeldLease>, LeaseError> {
        self.observe(name, None, Duration::ZERO).await
    }

    /// Waits until the fencing token of a lease differs from `seen`, or until `wait` is over. Then
    /// returns the lease. In `seen` and in the result, `None` means that the lease is free.
    pub async fn observe(
        &self,
        name: String,
        seen: Option<FencingToken>,
        wait: Duration,
    ) -> Result<Option<HeldLease>, LeaseError> {
        let command = LeaderCommand::Observe {
            name,
            seen,
            wait_ms: milliseconds(wait),
        };
        match self.command(command).await? {
            Reply::State(current) => Ok(current),
            _ => Err(self.unexpected_reply()),
        }
    }

    /// Returns at most `limit` leases after `after` whose names begin with `prefix`.
    pub async fn list(
        &self,
        prefix: String,
        after: String,
        limit: u32,
    ) -> Result<Vec<HeldLease>, LeaseError> {
        let command = LeaderCommand::List {
            prefix,
            after,
            limit,
        };
        match self.command(command).await? {
            Reply::Page(page) => Ok(page),
            _ => Err(self.unexpected_reply()),
        }
    }

    /// Adds the metrics.
    pub fn measure(&self, out: &mut Exposition) {
        let participant = &self.0.participant;
        let report = participant.report();
        let voter = participant.voter();
        let voters = report
            .state
            .ensembles
            .current()
            .map(|ensemble| &ensemble.voters);
        let voters = || voters.into_iter().flat_map(|voters| voters.values());
        let help = "1 if this node is named as a voter for leases";
        let is_named = voters().any(|voter| voter.store == self.0.ours.store);
        out.flag("grapevine_lease_voter", help, is_named);
        let help = "Voters for leases that are named, as far as this node knows";
        out.gauge("grapevine_lease_voters", help, to_f64(voters().count()));
        let leader = voter.as_ref().filter(|voter| voter.is_leading());
        let help = "1 if this node leads the voters for leases, and a majority responds to it";
        out.flag("grapevine_lease_leading", help, leader.is_some());
        let help = "Voters that respond to this leader, with itself; 0 on other nodes";
        let responding = leader.map_or(0, |leader| leader.responding_voter_count());
        out.gauge(
            "grapevine_lease_voters_responding",
            help,
            to_f64(responding),
        );
        let help = "1 if this voter is in contact with a leader that has a majority";
        out.flag("grapevine_lease_has_leader", help, report.leader.is_some());
        let help =
            "1 if two groups of voters met in the last hour, or leases wait for a former one";
        let conflict = participant.last_conflict();
        let is_recent = conflict.is_some_and(|at| at.elapsed() < CONFLICT_VISIBLE_FOR);
        let is_paused = leader.is_some() && !report.awaited.is_empty();
        out.flag(
            "grapevine_lease_group_conflict",
            help,
            is_recent || is_paused,
        );
        let help = "Leases that are held, as far as this voter knows";
        let number = voter.map_or(0, |voter| voter.board.read(Leases::len));
        out.gauge("grapevine_leases_held", help, to_f64(number));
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

    pub(super) fn unexpected_reply(&self) -> LeaseError {
        let ensembles = self.0.participant.ensembles();
        LeaseError::NoMajority {
            voters: ensembles.current().map_or_default(Ensemble::names),
            missing: Vec::new(),
        }
    }

    /// Runs a call of this node to itself. The future is boxed because a handler may call again.
    pub(super) fn call_locally(&self, call: LeaseCall) -> BoxFuture<'_, Result<Response, String>> {
        Box::pin(self.handle(call))
    }
}

impl Handler<LeaseCall> for Leasing {
    async fn admit_leaf(&self, leaf: &PeerInfo, call: LeaseCall) -> Option<LeaseCall> {
        if LeafId::is_scoped(leaf.replica) {
            return None;
        }
        self.admit_call(leaf.replica, call).await
    }

    async fn handle(&self, call: LeaseCall) -> Result<Response, String> {
        let participant = &self.0.participant;
        let store = self.0.ours.store;
        let data = || self.0.data.get().ok_or("the node is starting");
        Ok(match call {
            LeaseCall::Exchange(ensembles, migrations) => {
                participant.expect(&migrations);
                participant.learn(&ensembles).await;
                Response::Report(Box::new(participant.settled_report().await))
            }
            LeaseCall::Fences => Response::Fences(data()?.fences().await?),
            LeaseCall::Proposals => Response::Proposals(data()?.proposals().await?),
            LeaseCall::Members => Response::Members(self.listed_names().await?),
            LeaseCall::RecordFloor => Response::Accepted(self.record_floor().await.is_ok()),
            LeaseCall::Data(query) => Response::Data(data()?.respond(&query).await?),
            LeaseCall::Accept(proposal) => {
                let accepted =
                    participant.update(move |record| record.state.accept(store, &proposal));
                Response::Accepted(accepted.await.map_err(|error| error.to_string())?)
            }
            LeaseCall::Prepare(ensembles, voter) => {
                let prepared =
                    participant.update(move |record| record.state.prepare(&ensembles, voter));
                Response::Accepted(prepared.await.map_err(|error| error.to_string())?)
            }
            LeaseCall::Join {
                ensembles,
                seat,
                expected,
            } => {
                participant.learn(&ensembles).await;
                let joined = participant.update(move |record| record.state.join(seat, expected));
                Response::Accepted(joined.await.map_err(|error| error.to_string())?)
            }
            LeaseCall::Raft {
                to,
                min_indexes,
                has_quorum,
                call,
            } => {
                let voter = participant.voter().filter(|voter| voter.seat().id == to);
                let voter = voter.ok_or("this node does not vote under this id")?;
                voter.handle_raft(*call, &min_indexes, has_quorum).await?
            }
            LeaseCall::LeaderCommand {
                ensembles,
                command,
                may_relay,
            } => self.handle_command(ensembles, command, may_relay).await,
        })
    }
}

impl fmt::Debug for Leasing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leasing")
            .field("node", &self.0.ours.name)
            .finish_non_exhaustive()
    }
}

/// The way to the leader.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) leader: Voter,
    /// The voter that reported this leader. It relays commands while this node has no connection to
    /// the leader.
    pub(crate) via: Voter,
}
