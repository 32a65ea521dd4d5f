//! The response to a join by bundle.
//!
//! Every bundle for a leaf has it. So no hub must remember a request, and a lost file does no harm.

use std::slice;

use grapevine_model::{Bearer, RegistryEntry};
use grapevine_secret::{JoinRequest, Key, KeyPair, PublicKey};
use grapevine_store::StoreError;
use serde::{Deserialize, Serialize};

use super::{
    entry::{InvitationEntry, KeyEntry},
    handle::Registry,
    node_token::TokenSeed,
};

/// The values that a leaf lacks until it has imported its first bundle.
#[derive(Debug, Serialize, Deserialize)]
pub struct BundleGrant {
    /// The key that signs the versions of entities.
    pub versions: Key,
    token: Option<TokenSeed>,
}

impl BundleGrant {
    /// Returns the access token of the leaf that has sent `request`, if it gets one.
    #[must_use]
    pub fn token(&self, request: &JoinRequest) -> Option<Bearer> {
        let (_, bearer) = self.token.as_ref()?.token(&request.secret, &request.name);
        Some(bearer)
    }
}

impl Registry {
    /// Returns the hubs' key that a leaf knows, and its grant; `None` unless `key` is valid.
    pub fn bundle_grant(
        &self,
        key: &PublicKey,
    ) -> Result<Option<(KeyPair, BundleGrant)>, StoreError> {
        let snapshot = self.store.snapshot();
        let id = RegistryEntry::key_id(key.bytes());
        let entity = snapshot.entity(&id)?.unwrap_or_default();
        for keys in self.secret_keys() {
            let entry = KeyEntry::read(slice::from_ref(&keys), &id, &entity);
            let entry = entry.filter(KeyEntry::is_valid_leaf);
            let Some(invitation) = entry.and_then(|entry| entry.invitations.last().copied()) else {
                continue;
            };
            let id = invitation.entity_id();
            let entity = snapshot.entity(&id)?.unwrap_or_default();
            let token = InvitationEntry::read(slice::from_ref(&keys), &id, &entity)
                .and_then(|invitation| TokenSeed::new(&keys.hub, key, &invitation.terms));
            let versions = keys.versions;
            return Ok(Some((keys.hub, BundleGrant { versions, token })));
        }
        Ok(None)
    }
}
