//! Shows and sets the voters. `bootstrap` has the rules for a new ensemble.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use grapevine_cluster::Member;
use uuid::Uuid;

use super::{
    bootstrap::{self, Plan, Quorum, Request, Survey},
    ensemble::{Ensembles, VOTER_COUNTS, Voter},
    proposers::check_proposers,
};
use crate::{
    LeaseError, Leasing,
    data::Fences,
    network::{
        members::{check_voting_hubs, ephemeral_stores, stores_without_leases},
        messages::{LeaderCommand, LeaseCall, Reply, Report, Response},
    },
    state::token::{FENCE_LIMIT, FencingToken},
};

/// How long a node may take to read its fences, or to store a proposal.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);

/// The voters, as this node sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnsembleStatus {
    /// The id of the ensemble; `None` until somebody has named voters.
    pub id: Option<Uuid>,
    /// The voters, in the order of their names.
    pub voters: Vec<VoterStatus>,
    /// True if a leader with a majority serves this node.
    pub is_working: bool,
    /// The other ensembles that this one has met.
    pub rivals: Vec<RivalStatus>,
}

/// A voter, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterStatus {
    /// The name of the node.
    pub name: String,
    /// True if the voter responds to this node.
    pub is_reachable: bool,
    /// True if the voter responds, and still has its vote.
    pub is_voting: bool,
    /// True if the voter leads, with a majority.
    pub is_leading: bool,
}

/// An ensemble that has to stop, because it has met the current one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RivalStatus {
    /// The sorted names of its voters.
    pub voters: Vec<String>,
    /// True if it is known to have stopped, and to have migrated its leases.
    pub has_stopped: bool,
}

impl Leasing {
    /// Asks the voters for their state.
    #[must_use = "futures do nothing unless they are awaited"]
    pub fn status(&self) -> BoxFuture<'_, EnsembleStatus> {
        Box::pin(async move {
            let Some(known) = self.current_ensemble().await else {
                return EnsembleStatus::default();
            };
            let mut reports = self
                .exchange_all(known.all_voters().map(|(_, voter)| voter))
                .await;
            let ensembles = self.0.participant.ensembles();
            let ensemble = ensembles.current().unwrap_or(&known);
            if *ensemble != known {
                reports = self
                    .exchange_all(ensemble.all_voters().map(|(_, voter)| voter))
                    .await;
            }
            let voters = ensemble.all_voters().map(|(id, voter)| {
                let report = reports.get(&voter.store);
                let leads = |report: &Report| report.leader == Some(*id);
                VoterStatus {
                    name: voter.name.clone(),
                    is_reachable: report.is_some(),
                    is_voting: report.is_some_and(|report| report.voter == Some(*id)),
                    is_leading: report.map_or_else(|| reports.values().any(leads), leads),
                }
            });
            let mut voters: Vec<VoterStatus> = voters.collect();
            voters.sort_by(|one, other| one.name.cmp(&other.name));
            let rivals = ensembles.rivals().map(|rival| RivalStatus {
                voters: rival.sorted_names(),
                has_stopped: reports
                    .values()
                    .any(|report| report.voter.is_some() && !report.awaited.contains(&rival.id)),
            });
            EnsembleStatus {
                id: Some(ensemble.id.uuid.0),
                voters,
                is_working: reports
                    .values()
                    .any(|report| report.serving() == Some(ensemble.id)),
                rivals: rivals.collect(),
            }
        })
    }

    /// Makes the members with these names the voters. All later tokens are greater than `min_token`
    /// and than the fences of the members. Returns the leases whose fences leave no room for that.
    ///
    /// With `anew`, a new ensemble replaces one that has lost its majority for good.
    #[must_use = "futures do nothing unless they are awaited"]
    pub fn set_voters<'a>(
        &'a self,
        names: &'a [String],
        anew: bool,
        min_token: FencingToken,
    ) -> BoxFuture<'a, Result<Vec<String>, LeaseError>> {
        Box::pin(async move {
            if min_token.get() >= FENCE_LIMIT {
                let reason =
                    format!("the least token leaves no room; it must be below {FENCE_LIMIT}");
                return Err(LeaseError::Refused(reason));
            }
            // Without the list, every voter would count as removed.
            let unreadable = || LeaseError::Refused("the member list cannot be read".to_owned());
            let listed = self.read_member_list().await.ok_or_else(unreadable)?;
            check_voting_hubs(&listed, names)?;
            // A seed may have become a leaf since this node reached it.
            let is_seed = |member: &Member| member.is_leaf && self.0.seeds.contains(&member.peer);
            let has_leaf_seed = listed.iter().any(is_seed);
            let without_leases = stores_without_leases(&listed);
            let ephemeral = ephemeral_stores(&listed);
            let hubs = self.members(listed).await;
            // Like a leaf, an ephemeral node counts only if it was named as a voter before.
            let mut all_members = hubs.clone();
            all_members.retain(|store, _| !ephemeral.contains(store) || self.is_voter(*store));
            let voters = members_by_name(&all_members, names).map_err(LeaseError::Refused)?;
            check_features(&voters, &without_leases)?;
            let request = Request {
                voters: voters
                    .into_iter()
                    .map(|voter| (Uuid::now_v7(), voter))
                    .collect(),
                uuid: Uuid::now_v7(),
                anew,
                min_token,
            };
            let with_leases = all_members
                .values()
                .filter(|member| !without_leases.contains(&member.store));
            let reports = self.exchange_all(with_leases.collect::<Vec<_>>()).await;
            // The reports may name voters that this node did not know.
            let mut members = all_members.clone();
            members.retain(|store, _| !without_leases.contains(store) || self.is_voter(*store));
            let responders = members
                .values()
                .filter(|member| reports.contains_key(&member.store));
            let responders: Vec<&Voter> = responders.collect();
            let fences = self.fences(&responders).await?;
            let possible_voters = self.possible_voters(&all_members, &members).await;
            let now_ms = self.0.clock.unix_ms();
            let survey = survey(&members, possible_voters, &reports, fences.clone(), now_ms);
            let plan = bootstrap::plan(&request, &survey).map_err(LeaseError::Refused)?;
            let known =
                self.check_known_voters(&request.voters, &survey, &all_members, &responders);
            known.await.map_err(LeaseError::Refused)?;
            match plan {
                Plan::Reconfigure => {
                    let above = min_token.max(fences.greatest);
                    self.reconfigure(request, above).await?;
                }
                Plan::Propose(proposal) => {
                    if proposal.former().next().is_none() && !has_leaf_seed {
                        self.check_seeds(&hubs).await?;
                    }
                    self.check_member_lists(&all_members, &responders).await?;
                    let has_others = all_members
                        .keys()
                        .any(|store| without_leases.contains(store));
                    let proposers = self
                        .record_proposal(&proposal, (&all_members, has_others), &responders)
                        .await?;
                    self.propose(&proposal, &survey.quorum(), &proposers, &responders)
                        .await?;
                }
            }
            // The first voter starts an election as soon as it learns of a new ensemble. It is
            // notified last, so that the other voters are already running.
            let ensembles = self.0.participant.ensembles();
            let first = ensembles
                .current()
                .and_then(|ensemble| ensemble.voters.values().next());
            let others = responders
                .iter()
                .copied()
                .filter(|responder| Some(*responder) != first);
            self.exchange_all(others.collect::<Vec<_>>()).await;
            self.exchange_all(first).await;
            self.wait_for_leader()
                .await
                .map_err(|error| interrupted(&error))?;
            self.share_floor(&responders).await?;
            let mut blocked = fences.without_room;
            blocked.retain(|_, fence| Some(*fence) > ensembles.floor());
            Ok(blocked.into_keys().collect())
        })
    }

    /// Records the token floor here and on `members`, so that their next backups have it. A member
    /// that fails to do so gets it by sync.
    async fn share_floor(&self, members: &[&Voter]) -> Result<(), LeaseError> {
        let result = self.record_floor().await;
        let mut calls = Vec::new();
        for member in members {
            calls.push(self.call(member, LeaseCall::RecordFloor, DISK_TIMEOUT));
        }
        join_all(calls).await;
        result.map_err(LeaseError::Interrupted)
    }

    /// Asks members for the fences in their data.
    async fn fences(&self, members: &[&Voter]) -> Result<Fences, LeaseError> {
        let mut calls = Vec::new();
        for member in members {
            calls.push(self.call(member, LeaseCall::Fences, DISK_TIMEOUT));
        }
        let mut all = Fences::default();
        for (member, response) in members.iter().zip(join_all(calls).await) {
            let Ok(Response::Fences(fences)) = response else {
                let reason = format!("{} does not report its fences", member.name);
                return Err(LeaseError::Refused(reason));
            };
            all.merge(&fences);
        }
        Ok(all)
    }

    /// Asks the members to accept `proposal`, and founds it if enough do, with all `proposers`.
    async fn propose(
        &self,
        proposal: &Ensembles,
        quorum: &Quorum,
        proposers: &[Voter],
        responders: &[&Voter],
    ) -> Result<(), LeaseError> {
        let mut acceptors = BTreeSet::new();
        // Two commands may run at the same time. Both ask the same member first, and it accepts
        // only one proposal. The other command then stops before it has changed anything.
        let (first, rest) = responders.split_at(responders.len().min(1));
        for nodes in [first, rest] {
            let mut calls = Vec::new();
            for node in nodes {
                calls.push(self.call(node, LeaseCall::Accept(proposal.clone()), DISK_TIMEOUT));
            }
            for (node, response) in nodes.iter().zip(join_all(calls).await) {
                match response {
                    Ok(Response::Accepted(true)) => {
                        acceptors.insert(node.store);
                    }
                    Ok(Response::Accepted(false)) if first.contains(node) => {
                        let reason = "another command sets the voters at the same moment";
                        return Err(LeaseError::Refused(reason.to_owned()));
                    }
                    Ok(_) | Err(_) => {}
                }
            }
        }
        quorum
            .check(proposal, &acceptors)
            .map_err(LeaseError::Interrupted)?;
        check_proposers(proposers, &acceptors).map_err(LeaseError::Interrupted)?;
        self.0.participant.learn(&bootstrap::found(proposal)).await;
        Ok(())
    }

    /// Asks the leader of the current ensemble to change the voters.
    async fn reconfigure(&self, request: Request, above: FencingToken) -> Result<(), LeaseError> {
        self.wait_for_leader().await?;
        let voters = request.voters.into_values().collect();
        let reply = self
            .command(LeaderCommand::Reconfigure { voters, above })
            .await;
        match reply.map_err(|error| interrupted(&error))? {
            Reply::Voters(ensemble) => {
                let mut ensembles = self.0.participant.ensembles();
                ensembles.insert(&ensemble);
                self.0.participant.learn(&ensembles).await;
                Ok(())
            }
            Reply::Interrupted(reason) => Err(LeaseError::Interrupted(reason)),
            _ => Err(interrupted(&self.unexpected_reply())),
        }
    }

    async fn wait_for_leader(&self) -> Result<(), LeaseError> {
        self.list(String::new(), String::new(), 1).await.map(drop)
    }
}

fn interrupted(error: &LeaseError) -> LeaseError {
    LeaseError::Interrupted(error.to_string())
}

fn check_features(voters: &[Voter], without_leases: &BTreeSet<Uuid>) -> Result<(), LeaseError> {
    match voters
        .iter()
        .find(|voter| without_leases.contains(&voter.store))
    {
        Some(voter) => Err(LeaseError::Refused(format!(
            "{:?} lacks the feature `lease` and cannot vote; name another member",
            voter.name
        ))),
        None => Ok(()),
    }
}

/// Finds the members with these names.
fn members_by_name(
    members: &BTreeMap<Uuid, Voter>,
    names: &[String],
) -> Result<Vec<Voter>, String> {
    if !VOTER_COUNTS.contains(&names.len()) {
        return Err("name one, three or five voters".to_owned());
    }
    let mut voters: Vec<Voter> = Vec::new();
    for name in names {
        let mut candidates = members.values().filter(|member| member.name == *name);
        let Some(member) = candidates.next() else {
            return Err(format!("there is no member with the name {name:?}"));
        };
        if candidates.next().is_some() {
            return Err(format!(
                "several members have the name {name:?}; forget the old one with \
                 `grapevine cluster forget`"
            ));
        }
        if voters.contains(member) {
            return Err(format!("{name:?} is named twice"));
        }
        voters.push(member.clone());
    }
    Ok(voters)
}

fn survey(
    members: &BTreeMap<Uuid, Voter>,
    possible_voters: BTreeMap<Uuid, String>,
    reports: &BTreeMap<Uuid, Report>,
    fences: Fences,
    now_ms: u64,
) -> Survey {
    let states = reports
        .iter()
        .map(|(store, report)| (*store, report.state.clone()));
    let migrations = reports.values().flat_map(|report| &report.migrations);
    Survey {
        members: members.keys().copied().collect(),
        possible_voters,
        states: states.collect(),
        serving: reports.values().filter_map(Report::serving).collect(),
        complete: reports.values().filter_map(Report::complete).collect(),
        migrations: migrations.map(|(id, ensemble)| (*id, *ensemble)).collect(),
        fences,
        now_ms,
    }
}
