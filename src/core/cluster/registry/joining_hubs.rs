//! The hubs that got the cluster secret, and are not members yet. A change of the secret waits for
//! them, because they could not connect after it.

use std::collections::BTreeSet;

use grapevine_model::RegistryEntry;
use grapevine_secret::NodeKind;
use grapevine_store::{BatchWriter, StoreError, WriteMode};

use super::{handle::Registry, snapshot::InvitationState, writes::revoke};

/// A hub that has not become a member in this time no longer counts as joining.
const JOINING_PERIOD_MS: u64 = 600_000;

impl Registry {
    /// Returns the names of the hubs that have used an invitation a short time ago.
    pub async fn joining_hubs(&self, now_ms: u64) -> Result<BTreeSet<String>, StoreError> {
        let registry = self.read().await?;
        let now_ms = self.time_ms(now_ms);
        let hubs = registry.keys.values().filter(|entry| {
            let state = entry
                .invitations
                .last()
                .map(|id| registry.state(*id, now_ms));
            entry.kind == NodeKind::Hub
                && !entry.is_revoked
                && now_ms.abs_diff(entry.joined_ms) < JOINING_PERIOD_MS
                && state != Some(InvitationState::Revoked)
        });
        Ok(hubs.map(|entry| entry.name.clone()).collect())
    }

    /// Revokes the key with which a hub has joined, when that hub is removed. Otherwise it would
    /// count as joining again, and could ask for a later secret.
    pub async fn end_hub_join(&self, name: &str) -> Result<(), StoreError> {
        let registry = self.read().await?;
        let ids: Vec<_> = registry
            .owners(name)
            .filter(|(_, entry)| entry.kind == NodeKind::Hub)
            .map(|(key, _)| RegistryEntry::key_id(key.bytes()))
            .collect();
        for id in ids {
            let write = move |writer: &mut BatchWriter<'_, '_>| revoke(writer, &id);
            self.store.write_batch(WriteMode::Queued, write).await??;
        }
        Ok(())
    }
}
