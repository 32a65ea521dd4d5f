//! Passes commands to the leader of the voters.
//!
//! A node asks all voters at once who leads, so a voter that hangs delays nobody. If it has no
//! connection to the leader, a follower relays the command.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::{BoxFuture, select_all};
use grapevine_util::mutex::lock;
use tokio::time::{Instant, sleep, timeout_at};

use super::messages::{CommandError, LeaderCommand, LeaseCall, Reply, Response};
use crate::{
    LeaseError, Leasing,
    leasing::Route,
    membership::{
        ensemble::{Ensemble, EnsembleId, Voter},
        reconfiguration::RECONFIGURE_TIMEOUT,
    },
    network::messages::milliseconds,
};

/// How long a request waits for a leader. The voters need about 2 s to elect a new one.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the leader may take for a request, besides the time that the request wants to wait. A
/// dead connection ends the call sooner.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before a voter is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Leasing {
    /// Passes `command` to the leader. Tries again while the voters elect one.
    pub(crate) fn command(
        &self,
        command: LeaderCommand,
    ) -> BoxFuture<'_, Result<Reply, LeaseError>> {
        Box::pin(async move {
            self.current_ensemble().await.ok_or(LeaseError::NoVoters)?;
            let wait_deadline = Instant::now() + command.wait();
            let mut deadline = Instant::now() + LEADER_TIMEOUT;
            let mut paused_by = None;
            while let Ok(voter) = timeout_at(deadline, self.route()).await {
                let wait = wait_deadline.saturating_duration_since(Instant::now());
                let call = LeaseCall::LeaderCommand {
                    ensembles: self.0.participant.ensembles().ids(),
                    command: command.clone().with_wait(wait),
                    may_relay: true,
                };
                let sent_at = Instant::now();
                paused_by = None;
                match self.call(&voter, call, RESPONSE_TIMEOUT + wait).await {
                    Ok(Response::Done(reply)) => return Ok(reply),
                    Ok(Response::CommandError(CommandError::Paused(ensemble))) => {
                        paused_by = Some(ensemble);
                    }
                    // Search for the leader again. The search exchanges the ensembles, so it also
                    // resolves `CommandError::OtherEnsembles`.
                    Ok(_) | Err(_) => *lock(&self.0.route) = None,
                }
                // A command may wait at the leader, for example for a free lease. That time does
                // not count against the timeout for finding a leader.
                deadline += Instant::now()
                    .min(wait_deadline)
                    .saturating_duration_since(sent_at);
                sleep(RETRY_PAUSE).await;
                if Instant::now() >= deadline {
                    break;
                }
            }
            let ensembles = self.0.participant.ensembles();
            Err(match paused_by.and_then(|id| ensembles.get(id)) {
                Some(former) => LeaseError::Paused(former.names()),
                None => self.no_majority().await,
            })
        })
    }

    /// Runs a command if this node leads, or relays it.
    pub(crate) async fn handle_command(
        &self,
        ensembles: BTreeSet<EnsembleId>,
        command: LeaderCommand,
        may_relay: bool,
    ) -> Response {
        if ensembles != self.0.participant.record().state.ensembles.ids() {
            return Response::CommandError(CommandError::OtherEnsembles);
        }
        let no_leader = Response::CommandError(CommandError::NoLeader);
        let Some(voter) = self.0.participant.voter() else {
            return no_leader;
        };
        match voter.leader() {
            Some((id, _)) if id == voter.seat().id => {
                let result = voter.command(self, command).await;
                result.map_or_else(Response::CommandError, Response::Done)
            }
            Some((_, leader)) if may_relay && self.0.peers.is_open(leader.store) => {
                let timeout = RESPONSE_TIMEOUT + command.wait();
                let call = LeaseCall::LeaderCommand {
                    ensembles,
                    command,
                    may_relay: false,
                };
                let response = self.0.peers.call(leader.callee(), &call, timeout).await;
                response.unwrap_or(no_leader)
            }
            Some(_) | None => no_leader,
        }
    }

    /// Returns the current ensemble. Asks the other members if this node knows none.
    pub(crate) async fn current_ensemble(&self) -> Option<Ensemble> {
        let current = || {
            self.0
                .participant
                .record()
                .state
                .ensembles
                .current()
                .cloned()
        };
        if current().is_none() {
            self.exchange_all(&self.neighbours().await).await;
        }
        current()
    }

    /// Waits for a voter that takes commands.
    async fn route(&self) -> Voter {
        loop {
            if let Some(voter) = self.known_route() {
                return voter;
            }
            // Only one request searches at a time. The others wait here, and use its result.
            let _guard = self.0.searching.lock().await;
            if self.known_route().is_none() {
                let route = self.find_route().await;
                *lock(&self.0.route) = route;
            }
        }
    }

    fn known_route(&self) -> Option<Voter> {
        let Route { leader, via } = lock(&self.0.route).clone()?;
        let is_open =
            |voter: &Voter| voter.store == self.0.ours.store || self.0.peers.is_open(voter.store);
        if !is_open(&leader) {
            self.0.peers.connect(leader.callee());
        }
        [leader, via].into_iter().find(is_open)
    }

    /// Asks all voters until one knows a leader. Returns `None` if the voters change meanwhile.
    async fn find_route(&self) -> Option<Route> {
        let mut changes = self.0.participant.changes();
        let ensemble = self.0.participant.ensembles().current()?.clone();
        let mut polls = Vec::new();
        for (_, voter) in ensemble.all_voters() {
            polls.push(Box::pin(self.poll_for_leader(voter, ensemble.id)));
        }
        tokio::select! {
            (route, ..) = select_all(polls) => Some(route),
            _ = changes.changed() => None,
        }
    }

    async fn poll_for_leader(&self, via: &Voter, ensemble: EnsembleId) -> Route {
        loop {
            if let Some(report) = self.exchange(via).await
                && let (Some(id), Some(ensemble)) =
                    (report.leader, report.state.ensembles.get(ensemble))
            {
                let leader = ensemble.voter(&id).unwrap_or(via).clone();
                let via = via.clone();
                return Route { leader, via };
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Builds the `NoMajority` error, with the voters that are unreachable or have lost their vote.
    async fn no_majority(&self) -> LeaseError {
        // The voters may have changed while this node was away.
        let (_, status) = tokio::join!(
            async { self.exchange_all(&self.neighbours().await).await },
            self.status()
        );
        let names = status.voters.iter().map(|voter| voter.name.as_str());
        let missing = status.voters.iter().filter(|voter| !voter.is_voting);
        LeaseError::NoMajority {
            voters: names.collect::<Vec<_>>().join(", "),
            missing: missing.map(|voter| voter.name.clone()).collect(),
        }
    }
}

impl LeaderCommand {
    /// Returns how long the command may wait.
    fn wait(&self) -> Duration {
        match self {
            Self::Acquire { wait_ms, .. } | Self::Observe { wait_ms, .. } => {
                Duration::from_millis(*wait_ms)
            }
            Self::Reconfigure { .. } => RECONFIGURE_TIMEOUT,
            Self::Renew { .. }
            | Self::Release { .. }
            | Self::LastRelease { .. }
            | Self::List { .. }
            | Self::TakeOver(_) => Duration::ZERO,
        }
    }

    /// Returns the command with the rest of its wait.
    fn with_wait(mut self, remaining: Duration) -> Self {
        if let Self::Acquire { wait_ms, .. } | Self::Observe { wait_ms, .. } = &mut self {
            *wait_ms = milliseconds(remaining);
        }
        self
    }
}
