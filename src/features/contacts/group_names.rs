//! Gives the members of a renamed or restored group its present name.
//!
//! The node that renames a group updates the members that it has. This loop updates those that
//! another node had added at the same time. [`membership`](grapevine_contacts_model::membership)
//! explains why all nodes can do that at once.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_contacts_model::{IndexList, membership::MembershipChange};
use grapevine_model::{Collection, EntityId};
use grapevine_service::{
    Service,
    worker::{Worker, blocking},
};
use grapevine_store::{Snapshot, StoreError, WriteError};

use crate::search::{has_rows, renamed_groups};

/// The pause before each search for members with an old name.
const UPDATE_PERIOD: Duration = Duration::from_millis(500);
/// The same with a layout, where a search asks other nodes.
const SHARDED_UPDATE_PERIOD: Duration = Duration::from_secs(3);
/// The maximum number of members that are updated in one commit.
const MEMBERS_PER_COMMIT: usize = 200;

/// The loop that updates the names of groups in their members.
pub struct ContactGroupNameWorker {
    service: Arc<Service>,
    /// The last commit that was searched.
    searched: AtomicU64,
}

impl ContactGroupNameWorker {
    /// The loop for the contacts in `service`.
    #[must_use]
    pub const fn new(service: Arc<Service>) -> Self {
        Self {
            service,
            searched: AtomicU64::new(u64::MAX),
        }
    }

    /// Updates `members` in one commit. Those that do not fit are left for the next round.
    async fn update(
        &self,
        group: String,
        members: Vec<EntityId>,
        change: MembershipChange,
    ) -> Result<(), StoreError> {
        let written = self.service.store().write_background_batch(move |batch| {
            let mut result = Ok(());
            for id in &members {
                if batch.check_space().is_err() {
                    break;
                }
                let written = batch.write(id, |edit| {
                    let cells = change.cells(edit.entity, &group, edit.dot, edit.time);
                    Ok::<_, Infallible>((cells, ()))
                });
                if let Err(WriteError::Store(error)) = written {
                    result = Err(error);
                }
            }
            result
        });
        written.await?
    }
}

impl Worker for ContactGroupNameWorker {
    fn period(&self) -> Duration {
        if self.service.is_sharded() {
            SHARDED_UPDATE_PERIOD
        } else {
            UPDATE_PERIOD
        }
    }

    async fn wait_for_work(&self) {
        let searched = self.searched.load(Ordering::Relaxed);
        self.service
            .store()
            .wait_for(|snapshot| snapshot.changed() != searched)
            .await;
        tokio::time::sleep(self.period()).await;
    }

    fn failure(&self) -> &'static str {
        "cannot update the name of a group in its members"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let snapshot = self.service.store().snapshot();
        let commit = snapshot.changed();
        if self.searched.swap(commit, Ordering::Relaxed) == commit {
            return Ok(());
        }
        if self.service.is_sharded() {
            // The card of a group or a member has changed on some replica, and that one searches.
            let owner = self.service.admit_owner();
            if has_groups(&snapshot)?
                && let Err(error) = self
                    .service
                    .update_copies(&owner, Collection::Contacts)
                    .await
            {
                tracing::debug!(%error, "{}", self.failure());
                self.searched.store(u64::MAX, Ordering::Relaxed);
            }
            return Ok(());
        }
        for group in blocking(move || renamed_groups(&*snapshot)).await? {
            let change = MembershipChange::Rename(group.name);
            for members in group.members.chunks(MEMBERS_PER_COMMIT) {
                let ids = members.iter().cloned();
                let ids = ids.filter_map(|id| EntityId::new(Collection::Contacts, id).ok());
                self.update(group.id.clone(), ids.collect(), change.clone())
                    .await?;
            }
        }
        Ok(())
    }
}

/// Returns true if this node has the card of a group, or a member of one.
fn has_groups(snapshot: &Snapshot) -> Result<bool, StoreError> {
    Ok(has_rows(snapshot, IndexList::GroupNames)? || has_rows(snapshot, IndexList::Memberships)?)
}
