//! The leader replaces the voters of its ensemble.
//!
//! Invariant: a new set of voters enters the log only after most old and most new voters have
//! stored it as pending. A voter that has stopped voting does not count. So a later bootstrap
//! always learns of the new set: see rule 4 of `bootstrap`.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use openraft::{ChangeMembers, Precondition};
use tokio::time::timeout;
use uuid::Uuid;

use super::{
    bootstrap::Seat,
    ensemble::{Ensemble, Voter, VoterId, Voters},
};
use crate::{
    Leasing,
    network::messages::{LeaseCall, Reply, Response},
    running_voter::RunningVoter,
    state::{leases::Change, token::FencingToken},
};

/// The timeout for a change of the voters.
pub(crate) const RECONFIGURE_TIMEOUT: Duration = Duration::from_secs(40);
/// The timeout for a node to write to its disk, and to start its voter.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
const REPLACED: &str = "other voters were set";

impl RunningVoter {
    /// Replaces the voters, and makes all later tokens greater than `above`.
    pub(crate) async fn reconfigure(
        &self,
        node: &Leasing,
        voters: Vec<Voter>,
        above: FencingToken,
    ) -> Reply {
        let result = timeout(RECONFIGURE_TIMEOUT, async {
            let next = self.assign_seats(node, voters).await?;
            self.switch_to(node, next, above).await
        });
        let result = result
            .await
            .unwrap_or_else(|_| Err("it took too long".to_owned()));
        result.map_or_else(Reply::Interrupted, Reply::Voters)
    }

    /// Gives each node that does not vote now a new id, and lets it learn the log.
    async fn assign_seats(&self, node: &Leasing, voters: Vec<Voter>) -> Result<Voters, String> {
        let config = self.metrics(|metrics| metrics.membership_config.clone());
        // An interrupted change may have left learners behind.
        let learners: BTreeSet<VoterId> = config.membership().non_write_voter_ids().collect();
        let mut since = self.metrics(|metrics| metrics.last_log_index.map_or(0, |index| index + 1));
        if !learners.is_empty() {
            let removal = self
                .raft
                .change_membership(ChangeMembers::RemoveNodes(learners), false);
            since = removal
                .await
                .map_err(|error| error.to_string())?
                .log_id
                .index
                + 1;
        }
        let mut next = Voters::new();
        for voter in voters {
            // An earlier attempt of this command may have made the node a voter, so ask it again.
            let report = node.exchange(&voter).await;
            let report = report.ok_or_else(|| format!("{} does not respond", voter.name))?;
            let id = match report
                .voter
                .filter(|id| config.voter_ids().any(|voter| voter == *id))
            {
                Some(id) => id,
                None => self.add_learner(&voter, report.state.seat, since).await?,
            };
            next.insert(id, voter);
        }
        Ok(next)
    }

    /// Announces `next` as pending, and then makes it the voters.
    async fn switch_to(
        &self,
        node: &Leasing,
        next: Voters,
        above: FencingToken,
    ) -> Result<Ensemble, String> {
        let raised = self.raft.client_write(Change::Raise(above)).await;
        let raised = raised.map_err(|error| error.to_string())?.log_id;
        let config = self.metrics(|metrics| metrics.membership_config.clone());
        let membership = config.membership();
        let voters_of = |ids: &BTreeSet<VoterId>| -> Voters {
            let voters = membership.nodes().filter(|(id, _)| ids.contains(id));
            voters.map(|(id, voter)| (*id, voter.clone())).collect()
        };
        let mut sets = membership.get_joint_config().iter().map(voters_of);
        let ensemble = self.ensemble().map_err(|_| REPLACED)?;
        let pending = Ensemble {
            revision: raised.index + 1,
            voters: sets.next().ok_or(REPLACED)?,
            pending: sets.chain([next.clone()]).collect(),
            above: ensemble.above.max(above),
            ..ensemble
        };
        self.prepare(node, &pending).await?;
        // Another leader, or another change, may have made the pending revision obsolete.
        let preconditions = [
            Precondition::CommittedLeaderId {
                committed_leader_id: raised.leader_id,
            },
            Precondition::LastMembershipLogId {
                last_membership_log_id: *config.log_id(),
            },
        ];
        let change = ChangeMembers::ReplaceAllVoters(next.keys().copied().collect());
        let result = self
            .raft
            .change_membership_if(change, false, preconditions)
            .await;
        Ok(Ensemble {
            revision: result.map_err(|error| error.to_string())?.log_id.index + 1,
            voters: next,
            pending: Vec::new(),
            ..pending
        })
    }

    /// Lets the voters store a pending change. Fails unless most of each set do.
    async fn prepare(&self, node: &Leasing, pending: &Ensemble) -> Result<(), String> {
        let mut ensembles = self.ensembles();
        ensembles.insert(pending);
        let mut calls = FuturesUnordered::new();
        for (id, voter) in pending.all_voters() {
            let call = node.call(
                voter,
                LeaseCall::Prepare(ensembles.clone(), *id),
                STORE_TIMEOUT,
            );
            calls.push(call.map(move |response| (*id, response)));
        }
        let mut prepared = BTreeSet::new();
        while let Some((id, response)) = calls.next().await {
            if matches!(response, Ok(Response::Accepted(true))) {
                prepared.insert(id);
            }
            if pending.has_majority(|id, _| prepared.contains(id)) {
                return Ok(());
            }
        }
        Err("too few voters have stored the change".to_owned())
    }

    /// Gives a node a seat in place of `expected`, and waits until it has the log.
    async fn add_learner(
        &self,
        voter: &Voter,
        expected: Option<Seat>,
        since: u64,
    ) -> Result<VoterId, String> {
        let seat = Seat {
            ensemble: self.seat().ensemble,
            id: Uuid::now_v7(),
            since,
        };
        let failed = |reason: String| format!("{} cannot become a voter: {reason}", voter.name);
        let join = LeaseCall::Join {
            ensembles: self.ensembles(),
            seat,
            expected,
        };
        let peers = &self.context.peers;
        let response = peers.call(voter.callee(), &join, STORE_TIMEOUT).await;
        let Response::Accepted(true) = response.map_err(|error| failed(error.to_string()))? else {
            return Err(failed("it has accepted other voters".to_owned()));
        };
        let added = self.raft.add_learner(seat.id, voter.clone(), false).await;
        let added = added.map_err(|error| failed(error.to_string()))?.log_id;
        // A voter without the log cannot help to commit. If the learner became a voter and never
        // caught up, the ensemble could lose its majority for good.
        let wait = self.raft.wait(Some(RECONFIGURE_TIMEOUT));
        let caught_up = wait.metrics(
            |metrics| {
                let replication = metrics.replication.as_ref();
                replication.is_none_or(|all| {
                    all.get(&seat.id)
                        .is_some_and(|matched| *matched >= Some(added))
                })
            },
            "the learner has the log",
        );
        let timeout_error = |_| failed("it does not get the leases".to_owned());
        caught_up.await.map(|_| seat.id).map_err(timeout_error)
    }
}
