//! Prevents two ensembles in a cluster where some members lack the feature `lease`.
//!
//! `bootstrap` assumes that any two proposals reach a common member. But a member without the
//! feature is not asked, and a restart can add or remove the feature. For example, only Ann has it
//! and founds an ensemble. Later only Bob has it, and no member tells him about that ensemble.
//!
//! A member without the feature still replicates data. So a node records each proposal in the data,
//! and continues only when most of all members have the record. A later command finds the record.
//! If it knows neither that ensemble nor a later one, it needs the consent of the earlier proposer.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use grapevine_util::codec;
use uuid::Uuid;

use super::ensemble::{EnsembleId, Ensembles, Voter};
use crate::{
    LeaseError, Leasing,
    data::{LocalData, ProposalRecords},
    network::messages::{LeaseCall, QUERY_TIMEOUT, Response},
};

impl Leasing {
    /// Records `proposal`, and returns the members without whose consent it must not be founded.
    /// `all_members` includes those without the feature, and `has_others` says if there are any.
    pub(crate) async fn record_proposal(
        &self,
        proposal: &Ensembles,
        (all_members, has_others): (&BTreeMap<Uuid, Voter>, bool),
        responders: &[&Voter],
    ) -> Result<Vec<Voter>, LeaseError> {
        let starting = || LeaseError::Refused("the node is starting".to_owned());
        let data = &**self.0.data.get().ok_or_else(starting)?;
        let responder_stores = responders.iter().map(|responder| responder.store).collect();
        let check = async || {
            let records = self.records(data, responders).await?;
            let proposers = unknown_proposers(&records, proposal, all_members);
            check_proposers(&proposers, &responder_stores).map(|()| proposers)
        };
        let recorded = async {
            let proposers = check().await?;
            let record =
                codec::encode(&proposal.current_id()).map_err(|error| error.to_string())?;
            data.record_proposal(record).await?;
            if !has_others {
                return Ok(proposers);
            }
            self.share_records(data, all_members).await?;
            check().await
        };
        recorded.await.map_err(LeaseError::Refused)
    }

    /// Returns the records of this node and of the `responders`.
    async fn records(
        &self,
        data: &dyn LocalData,
        responders: &[&Voter],
    ) -> Result<ProposalRecords, String> {
        let mut records = data.proposals().await?;
        let mut calls = Vec::new();
        for member in responders {
            calls.push(self.call(member, LeaseCall::Proposals, QUERY_TIMEOUT));
        }
        // If a call fails, this node relies on sync for the records of that member.
        for response in join_all(calls).await {
            if let Ok(Response::Proposals(more)) = response {
                records.extend(more);
            }
        }
        Ok(records)
    }

    /// Waits until most of all members have the same records as this node.
    async fn share_records(
        &self,
        data: &dyn LocalData,
        all_members: &BTreeMap<Uuid, Voter>,
    ) -> Result<(), String> {
        let connected = self.callable().await;
        let reachable: BTreeSet<Uuid> = connected.values().copied().collect();
        let is_counted = |store: &&Uuid| **store == self.0.ours.store || reachable.contains(store);
        let count = all_members.keys().filter(is_counted).count();
        let all = all_members.len();
        if count * 2 <= all {
            return Err(format!(
                "only {count} of {all} members are connected; more than half are needed, so that no \
                 other part of the cluster names other voters"
            ));
        }
        let has_converged = data.converge().await;
        // A member that was lost during the wait may lack the record.
        let still_connected = self.callable().await;
        if !has_converged || connected.keys().any(|id| !still_connected.contains_key(id)) {
            return Err(
                "the members do not have the same data yet; try again when `grapevine \
                        cluster wait --live` succeeds"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

/// Returns the members that may have founded an ensemble which `proposal` overlooks. Such a member
/// has proposed an ensemble, and `proposal` replaces neither that ensemble nor one of a later
/// epoch.
fn unknown_proposers(
    records: &ProposalRecords,
    proposal: &Ensembles,
    all_members: &BTreeMap<Uuid, Voter>,
) -> Vec<Voter> {
    let is_known = |id: EnsembleId| {
        proposal
            .former()
            .any(|ensemble| ensemble.id == id || ensemble.id.epoch > id.epoch)
    };
    let unknown = records.iter().filter(|(_, record)| {
        let id: Option<EnsembleId> = codec::decode(record).ok().flatten();
        !id.is_some_and(is_known)
    });
    unknown
        .filter_map(|(store, _)| all_members.get(store).cloned())
        .collect()
}

/// Refuses a proposal unless all `proposers` are among the stores `acceptors`.
pub(crate) fn check_proposers(
    proposers: &[Voter],
    acceptors: &BTreeSet<Uuid>,
) -> Result<(), String> {
    match proposers
        .iter()
        .find(|proposer| !acceptors.contains(&proposer.store))
    {
        Some(Voter { name, .. }) => Err(format!(
            "{name} may have named voters that the other members do not know; start it with the \
             feature `lease`, or forget it with `grapevine cluster forget`"
        )),
        None => Ok(()),
    }
}
