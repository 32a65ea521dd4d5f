//! The request of an admin that a leaf sends its last writes and leaves.
//!
//! The request is replicated data, so it reaches the leaf through any hub. The leaf confirms it by
//! removing its own entry from the member list, which it does only after the hubs have its writes.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::RegistryEntry;
use grapevine_store::{Snapshot, StoreError, run_blocking};

use super::{admin::RegistryError, handle::Registry, writes::write};

impl Registry {
    /// Makes or withdraws the request for an incarnation of the leaf `name`.
    pub async fn set_closing(
        &self,
        name: &str,
        replica: ReplicaId,
        is_closing: bool,
    ) -> Result<(), RegistryError> {
        let id = RegistryEntry::closing_id(name, replica);
        self.change(move |writer, _, _| {
            Ok(write(writer, &id, |edit| {
                if is_closing {
                    vec![RegistryEntry::put(&(), edit.dot, edit.time)]
                } else {
                    RegistryEntry::remove(edit.entity, edit.dot, edit.time)
                }
            })?)
        })
        .await
    }

    /// At the leaf `name`: waits until it has the request, or until it does not.
    pub async fn wait_for_closing(&self, name: &str, is_closing: bool) {
        let has_request = |snapshot: &Snapshot| {
            let id = RegistryEntry::closing_id(name, self.store.replica()?);
            snapshot.entity(&id).ok()?.filter(RegistryEntry::exists)
        };
        self.store
            .wait_for(|snapshot| has_request(snapshot).is_some() == is_closing)
            .await;
    }

    /// Returns true if the leaf `name` has removed `replica` from the member list, and has no other
    /// entry there.
    pub async fn has_left(&self, name: &str, replica: ReplicaId) -> Result<bool, StoreError> {
        let member_list = self.member_list();
        let list = run_blocking(move || member_list.read()).await;
        let list = list.unwrap_or(Err(StoreError::Closed))?;
        Ok(!list.unreadable.contains(&replica)
            && list.members.values().all(|member| member.name != name)
            && list
                .evictions
                .iter()
                .all(|eviction| eviction.incarnation != replica))
    }
}
