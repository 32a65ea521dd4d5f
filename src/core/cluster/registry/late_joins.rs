//! Ends the keys that a hub has admitted only because it had not heard of a revocation.
//!
//! The time of the join decides. So an honest shop keeps its key if it joined before the
//! revocation, even at a hub that was apart.

use grapevine_store::{BatchWriter, WriteMode};

use super::{handle::Registry, writes::revoke_keys};
use crate::member_list::MemberListError;

impl Registry {
    /// Locks out the leaves that joined after the revocation of their invitation.
    pub async fn revoke_late_joins(&self) -> Result<(), MemberListError> {
        let registry = self.read().await?;
        for (&key, entry) in &registry.keys {
            if !entry.is_valid_leaf() || !registry.is_late(entry) {
                continue;
            }
            let revoke = move |writer: &mut BatchWriter<'_, '_>| revoke_keys(writer, &[key], None);
            self.store.write_batch(WriteMode::Queued, revoke).await??;
            let name = entry.name.as_str();
            tracing::warn!(name, %key, "locked out a leaf that has used a revoked invitation");
            if registry.owners(name).all(|(_, key)| registry.is_late(key)) {
                self.evict_leaves(name).await?;
            }
        }
        Ok(())
    }
}
