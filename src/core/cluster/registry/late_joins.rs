//! Ends the keys and access tokens that a hub has made only because it had not heard of a
//! revocation.
//!
//! The time of the join decides. So an honest shop keeps its key if it joined before the
//! revocation, even at a hub that was apart.

use grapevine_store::{BatchWriter, WriteMode};

use super::{
    handle::Registry,
    writes::{lock_out_key, revoke_ended_tokens},
};
use crate::member_list::MemberListError;

impl Registry {
    /// Locks out the leaves that joined after the revocation of their invitation, and revokes the
    /// access tokens that have ended with a leaf.
    pub async fn revoke_late_joins(&self) -> Result<(), MemberListError> {
        let registry = self.read().await?;
        for (&key, entry) in &registry.keys {
            if !entry.is_valid_leaf() || !registry.is_late(entry) {
                continue;
            }
            let revoke = move |writer: &mut BatchWriter<'_, '_>| lock_out_key(writer, &key, false);
            self.store.write_batch(WriteMode::Queued, revoke).await??;
            let name = entry.name.as_str();
            tracing::warn!(name, %key, "locked out a leaf that has used a revoked invitation");
            if registry.owners(name).all(|(_, key)| registry.is_late(key)) {
                self.evict_leaves(name).await?;
            }
        }
        if registry
            .keys
            .values()
            .any(|key| key.is_revoked || registry.is_late(key))
        {
            let revoke = move |writer: &mut BatchWriter<'_, '_>| {
                revoke_ended_tokens(writer, &registry, None)
            };
            self.store
                .write_batch(WriteMode::Background, revoke)
                .await??;
        }
        Ok(())
    }
}
