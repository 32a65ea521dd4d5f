//! Runs one round on all hubs.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use derive_more::Constructor;
use futures_util::future::join_all;
use grapevine_api::{RotationBlocker, RotationBody, RotationProgress};
use grapevine_data::{Caller, ServiceError};
use grapevine_model::Role;
use grapevine_requests::{Calls, LocalNode, ServiceCallError};
use grapevine_secret::{Rotation, RotationState, Secret, SecretFile, SecretProof};
use grapevine_util::future::BoxFuture;
use uuid::Uuid;

use super::call::{HubReport, NewSecretCall, RotationCall};

/// The time that a hub has for one call. A request makes up to three calls to each hub.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Changes the cluster secret: on this hub, and by calls on all others.
#[derive(Constructor)]
pub struct SecretRotation {
    pub(super) local: Arc<LocalNode>,
    pub(super) calls: Arc<Calls>,
    pub(super) secret_file: Option<Arc<SecretFile>>,
}

impl SecretRotation {
    /// Runs the next round of the change of the cluster secret, or begins a change.
    pub async fn advance(
        &self,
        caller: &Caller,
        body: &RotationBody,
    ) -> Result<RotationProgress, ServiceError> {
        self.local.require_hub_admin(caller)?;
        if self.local.keyring.secrets().is_empty() {
            let detail = "this cluster has no secret; create one with `grapevine secret new`";
            return Err(ServiceError::conflict(None, detail.to_owned()));
        }
        // Such a node does not know all hubs.
        if let Some(reason) = self.local.cluster.unmet() {
            return Err(ServiceError::Unavailable(reason));
        }
        let mut hubs = Hubs::ask(self).await?;
        if let Some(progress) = body.old.as_deref().and_then(|old| hubs.completion(old)) {
            return Ok(progress);
        }
        let mut rotation = current_rotation(hubs.states.values().copied());
        if hubs.blockers.is_empty() {
            let audited = caller.audit().begin(Role::Admin, "secret rotate");
            rotation = audited.record(match rotation {
                Some(rotation) => hubs.advance(rotation).await.map(|()| Some(rotation)),
                None => hubs.begin().await,
            })?;
        }
        Ok(hubs.into_progress(rotation))
    }
}

/// The hubs as one request sees them, by the ids of their stores.
struct Hubs<'a> {
    coordinator: &'a SecretRotation,
    names: BTreeMap<Uuid, String>,
    states: BTreeMap<Uuid, RotationState>,
    /// The reasons to wait, by the names of the hubs.
    blockers: BTreeMap<String, String>,
}

impl<'a> Hubs<'a> {
    async fn ask(coordinator: &'a SecretRotation) -> Result<Self, ServiceError> {
        let members = coordinator.local.member_entries().await?.into_iter();
        let mut names: BTreeMap<_, _> = members
            .filter(|(_, member)| !member.is_leaf)
            .map(|(store, member)| (store, member.name))
            .collect();
        names.insert(
            coordinator.local.store.identity().store_id,
            coordinator.local.cluster.node().name,
        );
        let calls = names
            .keys()
            .map(|store| (*store, RotationCall::Report))
            .collect();
        let mut hubs = Self {
            coordinator,
            names,
            states: BTreeMap::new(),
            blockers: BTreeMap::new(),
        };
        hubs.send(calls).await?;
        Ok(hubs)
    }

    /// Sends the calls, and notes the reports. Fails if some hubs need a change by the operator.
    fn send(
        &mut self,
        calls: Vec<(Uuid, RotationCall)>,
    ) -> BoxFuture<'_, Result<(), ServiceError>> {
        Box::pin(async move {
            let coordinator = self.coordinator;
            let mut responses = Vec::new();
            for (store, call) in calls {
                responses.push(async move {
                    (
                        store,
                        coordinator
                            .calls
                            .call(coordinator, store, call, CALL_TIMEOUT)
                            .await,
                    )
                });
            }
            let mut refusals = Vec::new();
            for (store, response) in join_all(responses).await {
                let name = self.names[&store].clone();
                match response {
                    Ok(report) => self.add_report(store, report),
                    Err(ServiceCallError::Failed(error @ ServiceError::Conflict { .. })) => {
                        refusals.push(format!("The hub {name} cannot change its secret: {error}."));
                    }
                    Err(ServiceCallError::Failed(error)) => {
                        self.blockers.insert(name, error.to_string());
                    }
                    Err(ServiceCallError::NotRun(cause) | ServiceCallError::NoResponse(cause)) => {
                        let cause = cause
                            .split_once(": ")
                            .map_or(&*cause, |(_name, cause)| cause);
                        let reason = format!(
                            "it does not respond at its peer address ({cause}); start it, or run \
                         `grapevine cluster forget {name}` if it will not come back"
                        );
                        self.blockers.insert(name, reason);
                    }
                }
            }
            if refusals.is_empty() {
                return Ok(());
            }
            Err(ServiceError::conflict(None, refusals.join(" ")))
        })
    }

    fn add_report(&mut self, store: Uuid, report: HubReport) {
        self.states.insert(store, report.state);
        for name in report.hubs {
            if !self.names.values().any(|listed| *listed == name) {
                let reason = "it is joining, and not on the member list yet; start it, or revoke \
                              its invitation if it will not come";
                self.blockers.insert(name, reason.to_owned());
            }
        }
    }

    /// Returns the result if no hub accepts the secret `old` any more.
    fn completion(&self, old: &str) -> Option<RotationProgress> {
        if !self.blockers.is_empty() || self.states.values().any(|state| accepts(*state, old)) {
            return None;
        }
        Some(RotationProgress {
            old: Some(old.to_owned()),
            new: self
                .coordinator
                .local
                .keyring
                .fingerprints()
                .into_iter()
                .next(),
            completed_rounds: RotationProgress::ROUNDS,
            hubs: self.names.values().cloned().collect(),
            blocked_by: Vec::new(),
        })
    }

    /// Runs the first round with a new secret, if every hub can write its file.
    async fn begin(&mut self) -> Result<Option<Rotation>, ServiceError> {
        let before = self.states.clone();
        let calls = before
            .keys()
            .map(|store| (*store, RotationCall::TestWrite))
            .collect();
        self.send(calls).await?;
        let secrets = self.coordinator.local.keyring.secrets();
        let old = match self
            .states
            .get(&self.coordinator.local.store.identity().store_id)
        {
            Some(RotationState::Idle(old)) if self.states == before => secrets.find(*old),
            _ => None,
        };
        let Some(old) = old else {
            // Another admin has begun meanwhile.
            return Ok(current_rotation(self.states.values().copied()));
        };
        let new = old.successor();
        let rotation = Rotation {
            old: old.fingerprint(),
            new: new.fingerprint(),
        };
        self.block_other_secrets(rotation);
        if !self.blockers.is_empty() {
            return Ok(None);
        }
        self.first_round(rotation, &SecretProof::new(old), &new)
            .await?;
        Ok(current_rotation(self.states.values().copied()).or(Some(rotation)))
    }

    /// Runs the first round that some hub has not completed.
    async fn advance(&mut self, rotation: Rotation) -> Result<(), ServiceError> {
        self.block_other_secrets(rotation);
        if !self.blockers.is_empty() {
            return Ok(());
        }
        if self.min_rounds(rotation) > 0 {
            let calls = self.calls(rotation, |expected| RotationCall::NextRound { expected });
            return self.send(calls).await;
        }
        let secrets = self.coordinator.local.keyring.secrets();
        let Some(proof) = secrets.find(rotation.old).map(SecretProof::new) else {
            let detail = "this hub does not have the old secret; ask another hub";
            return Err(ServiceError::Unavailable(detail.to_owned()));
        };
        let new = match secrets.find(rotation.new) {
            Some(new) => Some(new.clone()),
            None => self.fetch_new_secret(rotation, &proof).await,
        };
        match new {
            Some(new) => self.first_round(rotation, &proof, &new).await,
            None => Ok(()),
        }
    }

    async fn fetch_new_secret(&self, rotation: Rotation, proof: &SecretProof) -> Option<Secret> {
        let (store, _) = self
            .states
            .iter()
            .find(|(_, state)| matches!(completed_rounds(**state, rotation), Some(1 | 2)))?;
        let call = NewSecretCall(proof.clone());
        let text = self
            .coordinator
            .calls
            .call(self.coordinator, *store, call, CALL_TIMEOUT)
            .await
            .ok()??;
        Secret::parse(&text)
            .ok()
            .filter(|new| new.fingerprint() == rotation.new)
    }

    async fn first_round(
        &mut self,
        rotation: Rotation,
        proof: &SecretProof,
        new: &Secret,
    ) -> Result<(), ServiceError> {
        let calls = self.calls(rotation, |expected| RotationCall::FirstRound {
            expected,
            proof: proof.clone(),
            new_secret: new.reveal().to_string(),
        });
        self.send(calls).await
    }

    /// Returns a call for each of the hubs that have completed the fewest rounds.
    fn calls(
        &self,
        rotation: Rotation,
        call: impl Fn(RotationState) -> RotationCall,
    ) -> Vec<(Uuid, RotationCall)> {
        let min_rounds = self.min_rounds(rotation);
        self.states
            .iter()
            .filter(|(_, state)| completed_rounds(**state, rotation) == Some(min_rounds))
            .map(|(store, state)| (*store, call(*state)))
            .collect()
    }

    fn min_rounds(&self, rotation: Rotation) -> u8 {
        let rounds = self
            .states
            .values()
            .map(|state| completed_rounds(*state, rotation));
        rounds.min().flatten().unwrap_or(0)
    }

    fn block_other_secrets(&mut self, rotation: Rotation) {
        for (store, state) in &self.states {
            if completed_rounds(*state, rotation).is_none() {
                let reason = "it has other secrets; if this lasts, copy the secret file of \
                              another hub to it";
                self.blockers
                    .insert(self.names[store].clone(), reason.to_owned());
            }
        }
    }

    fn into_progress(self, rotation: Option<Rotation>) -> RotationProgress {
        let rounds = rotation.map_or(0, |rotation| self.min_rounds(rotation));
        // A hub without a report may have missed the latest round.
        let completed_rounds = rounds.saturating_sub(u8::from(!self.blockers.is_empty()));
        let blockers = self.blockers.into_iter();
        RotationProgress {
            old: rotation.map(|rotation| rotation.old.to_string()),
            new: rotation.map(|rotation| rotation.new.to_string()),
            completed_rounds,
            hubs: self.names.into_values().collect(),
            blocked_by: blockers
                .map(|(name, reason)| RotationBlocker { name, reason })
                .collect(),
        }
    }
}

/// Returns the rotation to continue. Two admins can begin with different new secrets. Every hub
/// then chooses the same: the one that some hub sends with, or else the lowest fingerprint.
fn current_rotation(states: impl Iterator<Item = RotationState>) -> Option<Rotation> {
    let candidates = states.filter_map(|state| match state {
        RotationState::SendsNew(rotation) => Some((0, rotation)),
        RotationState::AcceptsNew(rotation) => Some((1, rotation)),
        RotationState::Idle(_) => None,
    });
    candidates.min().map(|(_, rotation)| rotation)
}

/// Returns the number of rounds that a hub has completed; `None` if it has other secrets.
fn completed_rounds(state: RotationState, rotation: Rotation) -> Option<u8> {
    match state {
        RotationState::Idle(secret) if secret == rotation.old => Some(0),
        RotationState::Idle(secret) => (secret == rotation.new).then_some(3),
        RotationState::AcceptsNew(its) if its == rotation => Some(1),
        RotationState::AcceptsNew(its) => (its.old == rotation.old).then_some(0),
        RotationState::SendsNew(its) => (its == rotation).then_some(2),
    }
}

/// Returns true if a hub accepts the secret with this fingerprint.
fn accepts(state: RotationState, fingerprint: &str) -> bool {
    let secrets = match state {
        RotationState::Idle(secret) => [secret; 2],
        RotationState::AcceptsNew(its) | RotationState::SendsNew(its) => [its.old, its.new],
    };
    secrets
        .iter()
        .any(|secret| secret.to_string() == fingerprint)
}
