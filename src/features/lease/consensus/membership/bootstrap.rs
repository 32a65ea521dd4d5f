//! The rules by which an ensemble begins. They are pure; `voters` sends the messages.
//!
//! 1. The command asks all members for their [`NodeState`]. [`plan`] makes all checks on the
//!    responses, so a command that it refuses has changed nothing.
//! 2. The members accept the proposal ([`NodeState::accept`]). A member declines if it knows a
//!    ensemble or a proposal that this one does not replace. If it accepts, it stops voting in
//!    others.
//! 3. If [`Quorum::check`] holds for those that accepted, the ensemble is founded. All nodes learn
//!    it from each other ([`NodeState::learn`]), and its voters begin.
//! 4. Before an ensemble changes its voters, most of them store the pending change as a revision
//!    ([`NodeState::prepare`]). So each later proposal hears of it, and has to stop both sets.
//!
//! Invariant: one set of members can found several ensembles, but at most one of them has a working
//! majority. The reason is that a proposal succeeds in only two cases:
//!
//! * Most voters of each earlier ensemble accept it. If that ensemble was changed or replaced, at
//!   least one of them has stored that, so the proposal cannot miss it.
//! * All members accept it. Then no member is left to vote in another ensemble.
//!
//! This assumes that removed members have stopped.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::ensemble::{Ensemble, EnsembleId, Ensembles, VoterId, Voters};
use crate::{data::Fences, state::token::FencingToken};

/// The right of a node to vote in one ensemble, under one id. It is valid only with the Raft log in
/// the lease file: a node that loses the log also loses the seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Seat {
    pub(crate) ensemble: EnsembleId,
    pub(crate) id: VoterId,
    /// A new voter gets its seat before the ensemble lists it. So revisions up to this one may lack
    /// the voter, and only a later revision without it ends the seat. 0 for the first voters.
    pub(crate) since: u64,
}

/// A node's record of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct NodeState {
    /// The ensembles that were founded, and those that they replace.
    pub(crate) ensembles: Ensembles,
    /// The ensemble that this node has accepted, with those that it replaces, until it is founded.
    pub(crate) proposal: Option<Ensembles>,
    pub(crate) seat: Option<Seat>,
}

impl NodeState {
    /// Returns the seat of this node if it is in the current ensemble. The node may still be a
    /// learner.
    pub(crate) fn active_seat(&self) -> Option<Seat> {
        let current = self.ensembles.current_id();
        self.seat.filter(|seat| Some(seat.ensemble) == current)
    }

    /// Adds the ensembles that another node knows.
    pub(crate) fn learn(&mut self, ensembles: &Ensembles) {
        self.ensembles.merge(ensembles);
        let Some(current) = self.ensembles.current() else {
            return;
        };
        self.proposal
            .take_if(|proposal| !is_later(proposal, current.id));
        let proposed = self.proposal.as_ref().and_then(Ensembles::current_id);
        self.seat = self.seat.filter(|seat| {
            let is_named = current.voter(&seat.id).is_some() || current.revision <= seat.since;
            Some(seat.ensemble) == proposed || (seat.ensemble == current.id && is_named)
        });
    }

    /// Accepts a proposal, as the node with the store `store`. Returns false if it declines.
    pub(crate) fn accept(&mut self, store: Uuid, proposal: &Ensembles) -> bool {
        let Some(ensemble) = proposal.current() else {
            return false;
        };
        let own = self.proposal.as_ref().unwrap_or(&self.ensembles);
        if own.current_id() == Some(ensemble.id) {
            return true;
        }
        // This node may have accepted a proposal that lost, because another ensemble of the same or
        // a later epoch was founded. The new proposal need not replace such a failed one.
        let has_beaten = |other: &Ensemble| other.revision > 0 && !is_later(own, other.id);
        let replaces_own = proposal.includes(own) || proposal.former().any(has_beaten);
        if !replaces_own || !proposal.includes(&self.ensembles) {
            return false;
        }
        let voter = ensemble
            .voters
            .iter()
            .find(|(_, voter)| voter.store == store);
        self.seat = voter.map(|(id, _)| Seat {
            ensemble: ensemble.id,
            id: *id,
            since: 0,
        });
        self.proposal = Some(proposal.clone());
        true
    }

    /// Learns of a pending change. Returns false unless this node still votes as `voter`.
    pub(crate) fn prepare(&mut self, ensembles: &Ensembles, voter: VoterId) -> bool {
        self.learn(ensembles);
        self.active_seat().is_some_and(|seat| seat.id == voter)
    }

    /// Takes a seat that the leader of the current ensemble offers. Returns false if it declines.
    ///
    /// `expected` is the seat that the leader last saw on this node. If the node has another one by
    /// now, the offer is out of date, and the node declines it.
    pub(crate) fn join(&mut self, seat: Seat, expected: Option<Seat>) -> bool {
        let may_join = self.proposal.is_none()
            && self.ensembles.current_id() == Some(seat.ensemble)
            && self.seat == expected;
        if may_join {
            self.seat = Some(seat);
        }
        may_join
    }
}

fn is_later(proposal: &Ensembles, than: EnsembleId) -> bool {
    let proposed = proposal.current_id();
    proposed.is_some_and(|id| id.epoch > than.epoch)
}

/// The request of the operator.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// The voters, with the ids that they get if the ensemble is new.
    pub(crate) voters: Voters,
    /// The id that the ensemble gets if it is new.
    pub(crate) uuid: Uuid,
    pub(crate) anew: bool,
    pub(crate) min_token: FencingToken,
}

/// The responses of the members.
#[derive(Clone, Debug, Default)]
pub(crate) struct Survey {
    /// The stores of all members.
    pub(crate) members: BTreeSet<Uuid>,
    /// The names of the members that could vote without this node knowing it, by their stores.
    pub(crate) possible_voters: BTreeMap<Uuid, String>,
    /// The states of those that responded.
    pub(crate) states: BTreeMap<Uuid, NodeState>,
    /// The ensembles that give out leases now.
    pub(crate) serving: BTreeSet<EnsembleId>,
    /// The ensembles that have a voter which knows the leases of all former ensembles.
    pub(crate) complete: BTreeSet<EnsembleId>,
    /// The former voters that have not migrated their leases yet, each with its ensemble.
    pub(crate) migrations: BTreeMap<VoterId, EnsembleId>,
    pub(crate) fences: Fences,
    /// The time of the survey, in milliseconds since 1970. It only matters after a restore.
    pub(crate) now_ms: u64,
}

impl Survey {
    pub(crate) fn quorum(&self) -> Quorum {
        let seats = self.states.values().filter_map(|state| state.seat);
        let former_voters = self.migrations.keys().copied();
        Quorum {
            members: self.members.clone(),
            possible_voters: self.possible_voters.clone(),
            witnesses: seats.map(|seat| seat.id).chain(former_voters).collect(),
        }
    }
}

/// The part of a [`Survey`] that decides who must accept a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Quorum {
    members: BTreeSet<Uuid>,
    possible_voters: BTreeMap<Uuid, String>,
    /// The voters that still have their state, and so can report each change of their ensemble that
    /// they stored. A node whose lease file was lost or copied is not among them.
    witnesses: BTreeSet<VoterId>,
}

impl Quorum {
    /// Checks that the members with the stores `acceptors` are enough to found `proposal`.
    pub(crate) fn check(
        &self,
        proposal: &Ensembles,
        acceptors: &BTreeSet<Uuid>,
    ) -> Result<(), String> {
        let ensemble = proposal.current().ok_or("there are no voters")?;
        check_voters(&ensemble.voters, acceptors)?;
        let missing = self
            .possible_voters
            .iter()
            .filter(|(store, _)| !acceptors.contains(store));
        let mut missing: Vec<&str> = missing.map(|(_, name)| name.as_str()).collect();
        if !missing.is_empty() && !self.rules_out_other_voters(proposal, acceptors) {
            missing.sort_unstable();
            return Err(format!(
                "there is no response or consent from {}. Voters may still work there, even if \
                 this node does not know them. Connect each of these members, or if it has \
                 stopped for good, forget it with `grapevine cluster forget`",
                missing.join(", ")
            ));
        }
        let count = self.members.intersection(acceptors).count();
        let all = self.members.len();
        if count * 2 <= all {
            return Err(format!(
                "only {count} of {all} members respond and agree; more than half are needed, so \
                 that no other part of the cluster names other voters"
            ));
        }
        Ok(())
    }

    /// Some members have not agreed, and unknown voters could run there. Returns true if that is
    /// impossible: each former ensemble is already replaced, or most of its voters agree and are
    /// witnesses. Returns false if no ensemble was founded before.
    ///
    /// A removed voter does not count, because it may have been the only one that knew of a change.
    fn rules_out_other_voters(&self, proposal: &Ensembles, acceptors: &BTreeSet<Uuid>) -> bool {
        let founded = || proposal.former().filter(|ensemble| ensemble.revision > 0);
        let stops = |ensemble: &Ensemble| {
            founded().any(|later| later.replaces.contains(&ensemble.id))
                || ensemble.has_majority(|id, voter| {
                    self.witnesses.contains(id) && acceptors.contains(&voter.store)
                })
        };
        founded().next().is_some() && proposal.former().all(stops)
    }
}

/// The work of a command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// Ask the leader of the current ensemble to change its voters.
    Reconfigure,
    /// Ask the members to accept this ensemble.
    Propose(Ensembles),
}

/// Decides what a command does. The error says why it is refused.
pub(crate) fn plan(request: &Request, survey: &Survey) -> Result<Plan, String> {
    let responders = survey.states.keys().copied().collect();
    check_voters(&request.voters, &responders)?;
    let mut ensembles = Ensembles::default();
    for state in survey.states.values() {
        ensembles.merge(&state.ensembles);
    }
    let founded_id = ensembles.current_id();
    // An earlier command may have stopped after some members accepted its proposal. The new plan
    // must finish or replace that proposal, unless the founded ensemble has overtaken it.
    let proposals = survey
        .states
        .values()
        .filter_map(|state| state.proposal.as_ref());
    for proposal in proposals.filter(|proposal| founded_id.is_none_or(|id| is_later(proposal, id)))
    {
        ensembles.merge(proposal);
    }
    let proposal = match ensembles.current() {
        None => proposal(request, survey, &ensembles)?,
        Some(ensemble) => {
            let is_same = stores(&ensemble.voters) == stores(&request.voters);
            let is_serving = survey.serving.contains(&ensemble.id);
            let is_founded = Some(ensemble.id) == founded_id;
            let replaces_all_former = ensembles
                .former()
                .all(|former| ensemble.replaces.contains(&former.id));
            let can_resume = !is_founded
                && is_same
                && replaces_all_former
                && ensemble.above >= request.min_token;
            // If the requested voters already work, `--anew` has nothing to replace. So a repeated
            // command does not found a second ensemble.
            if is_founded && (!request.anew || (is_serving && is_same)) {
                return Ok(Plan::Reconfigure);
            } else if is_serving {
                let names = ensemble.names();
                return Err(format!(
                    "the voters {names} still work; replace them without --anew"
                ));
            } else if can_resume {
                // Members accept the same proposal again, so the unfinished command can finish.
                ensembles.clone()
            } else if request.anew {
                check_survivors(survey, &ensembles)?;
                proposal(request, survey, &ensembles)?
            } else {
                let names = ensemble.names();
                return Err(format!(
                    "a command that named the voters {names} has not finished; repeat it, or add \
                     --anew"
                ));
            }
        }
    };
    survey.quorum().check(&proposal, &responders)?;
    Ok(Plan::Propose(proposal))
}

/// The current ensemble may still wait for the leases of former voters. An ensemble that replaces
/// it would not wait for those that do not respond now. So this fails if such a voter is still a
/// member and has not responded.
fn check_survivors(survey: &Survey, ensembles: &Ensembles) -> Result<(), String> {
    if ensembles
        .current_id()
        .is_some_and(|id| survey.complete.contains(&id))
    {
        return Ok(());
    }
    let voters = ensembles
        .survivors()
        .filter_map(|(id, ensemble)| ensembles.get(*ensemble)?.voter(id));
    let mut members = voters.filter(|voter| survey.members.contains(&voter.store));
    match members.find(|voter| !survey.states.contains_key(&voter.store)) {
        Some(missing) => Err(format!(
            "the former voter {} may not have handed over its leases; start it, or if it is lost, \
             forget it with `grapevine cluster forget`",
            missing.name
        )),
        None => Ok(()),
    }
}

/// Returns the token floor of a new ensemble that replaces all of `ensembles`. All fencing tokens
/// of the new ensemble are greater than its floor.
fn floor(
    request: &Request,
    survey: &Survey,
    ensembles: &Ensembles,
) -> Result<FencingToken, String> {
    let fence = Some(survey.fences.greatest).filter(|token| *token > FencingToken::default());
    // A holder that makes no fenced write leaves no fence. So greater tokens than the known ones
    // may exist, and the new ensemble skips a margin.
    let floor = ensembles
        .floor()
        .max(fence)
        .map_or(Some(FencingToken::default()), FencingToken::after_ensemble);
    let floor = floor
        .ok_or("this cluster has used up its fencing tokens")?
        .max(request.min_token);
    if ensembles.current().is_some() {
        return Ok(floor);
    }
    match survey.fences.after_restore(survey.now_ms) {
        Ok(restored) => Ok(floor.max(restored)),
        Err(_) if request.min_token > FencingToken::default() => Ok(floor),
        Err(reason) => Err(format!(
            "fencing tokens may have been given out after the backup, and {reason}; correct the \
             clock, or add --min-token with the greatest token that was given out"
        )),
    }
}

/// Makes an ensemble that replaces all in `ensembles`.
fn proposal(
    request: &Request,
    survey: &Survey,
    ensembles: &Ensembles,
) -> Result<Ensembles, String> {
    let seats = survey.states.values().filter_map(NodeState::active_seat);
    let ensemble = Ensemble {
        id: EnsembleId {
            epoch: ensembles
                .current_id()
                .map_or(0, |id| id.epoch.saturating_add(1)),
            uuid: Reverse(request.uuid),
        },
        revision: 0,
        voters: request.voters.clone(),
        pending: Vec::new(),
        above: floor(request, survey, ensembles)?,
        replaces: ensembles.ids(),
        survivors: seats
            .map(|seat| (seat.id, seat.ensemble))
            .chain(survey.migrations.clone())
            .collect(),
    };
    let mut proposal = ensembles.clone();
    proposal.insert(&ensemble);
    Ok(proposal)
}

/// Returns `proposal` as a founded ensemble.
pub(crate) fn found(proposal: &Ensembles) -> Ensembles {
    let mut founded = proposal.clone();
    if let Some(ensemble) = proposal.current() {
        founded.insert(&Ensemble {
            revision: 1,
            ..ensemble.clone()
        });
    }
    founded
}

fn check_voters(voters: &Voters, stores: &BTreeSet<Uuid>) -> Result<(), String> {
    match voters.values().find(|voter| !stores.contains(&voter.store)) {
        Some(missing) => Err(format!("{} does not respond or agree", missing.name)),
        None => Ok(()),
    }
}

fn stores(voters: &Voters) -> BTreeSet<Uuid> {
    voters.values().map(|voter| voter.store).collect()
}

#[cfg(test)]
mod tests;
