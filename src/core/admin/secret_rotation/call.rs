//! The calls that read and change the secrets of a hub. They have no `Debug`, because some contain
//! a secret.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_cluster::calls::{Call, Endpoint, Handler};
use grapevine_data::ServiceError;
use grapevine_requests::ServiceCall;
use grapevine_secret::{RotationState, Secret, SecretFile, SecretFileError, SecretProof, Secrets};
use grapevine_store::run_blocking;
use serde::{Deserialize, Serialize};

use crate::SecretRotation;

/// Asks a hub for its [`HubReport`], possibly after a round. A hub skips the round unless it is in
/// the `expected` state, because the call may be late, or another admin may have been faster.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum RotationCall {
    Report,
    /// Writes the same secrets again, to test that the file can be replaced.
    TestWrite,
    FirstRound {
        expected: RotationState,
        proof: SecretProof,
        new_secret: String,
    },
    NextRound {
        expected: RotationState,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) struct HubReport {
    pub(super) state: RotationState,
    /// The names of all hubs that it knows. It may be the only one that has heard of a new hub.
    pub(super) hubs: BTreeSet<String>,
}

/// Asks for the new secret of a rotation whose first round has missed the caller.
#[derive(Serialize, Deserialize)]
pub(crate) struct NewSecretCall(pub(super) SecretProof);

impl RotationCall {
    fn run(self, file: &SecretFile) -> Result<Secrets, SecretFileError> {
        match self {
            Self::Report => file.reload(),
            Self::TestWrite => file.update(|secrets| Some(secrets.clone())),
            Self::FirstRound {
                expected,
                proof,
                new_secret,
            } => file.update(|secrets| {
                let next = secrets.after_first_round(&proof, &Secret::parse(&new_secret).ok()?);
                next.filter(|_| secrets.rotation_state() == Some(expected))
            }),
            Self::NextRound { expected } => file.update(|secrets| {
                let next = secrets.after_next_round();
                next.filter(|_| secrets.rotation_state() == Some(expected))
            }),
        }
    }
}

impl Call for RotationCall {
    const NAME: &'static str = "secret rotation";
    type Response = HubReport;
    type Error = ServiceError;
}

impl ServiceCall for RotationCall {}

impl Handler<RotationCall> for SecretRotation {
    async fn handle(&self, call: RotationCall) -> Result<HubReport, ServiceError> {
        let conflict = |detail: &str| ServiceError::conflict(None, detail.to_owned());
        let Some(file) = self.secret_file.clone() else {
            return Err(conflict(
                "its cluster secret is not in a file, but for example in GRAPEVINE_CLUSTER_SECRET; \
                 restart it with `cluster_secret_file`, or change the secret by hand",
            ));
        };
        let secrets = run_blocking(move || call.run(&file))
            .await
            .map_err(ServiceError::internal)?
            .map_err(|error| conflict(&error.to_string()))?;
        let Some(state) = secrets.rotation_state() else {
            return Err(conflict(
                "its file has two secrets from a change by hand; complete that change first",
            ));
        };
        let members = self.local.cluster.known_members().await.into_iter();
        let mut hubs = self
            .local
            .registry()
            .joining_hubs(self.local.now_ms())
            .await?;
        hubs.extend(members.filter(|member| !member.leaf).map(|hub| hub.name));
        Ok(HubReport { state, hubs })
    }
}

impl Call for NewSecretCall {
    const NAME: &'static str = "new secret";
    type Response = Option<String>;
    type Error = ServiceError;
}

impl ServiceCall for NewSecretCall {}

impl Handler<NewSecretCall> for SecretRotation {
    async fn handle(&self, call: NewSecretCall) -> Result<Option<String>, ServiceError> {
        let secrets = self.local.keyring.secrets();
        Ok(secrets
            .new_secret(&call.0)
            .map(|secret| secret.reveal().to_string()))
    }
}

impl SecretRotation {
    /// Lets other hubs call this one.
    pub fn register_calls(self: &Arc<Self>, endpoint: &mut Endpoint) {
        self.calls.register::<RotationCall>(endpoint, self.clone());
        self.calls.register::<NewSecretCall>(endpoint, self.clone());
    }
}
