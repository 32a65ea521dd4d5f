//! Gives the members of a renamed or restored group its present name.
//!
//! The node that renames a group updates the members that it has. This loop updates those that
//! another node had added at the same time. [`membership`](grapevine_contacts::membership) explains
//! why all nodes can do that at once.

use std::{
    convert::Infallible,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use grapevine_contacts::membership::MembershipChange;
use grapevine_model::{Collection, EntityId};
use grapevine_service::search::renamed_groups;
use grapevine_store::{Store, StoreError, WriteError};

use super::worker::{Worker, blocking};

/// The pause before each search for members with an old name.
const UPDATE_PERIOD: Duration = Duration::from_millis(500);
/// The maximum number of members that are updated in one commit.
const MEMBERS_PER_COMMIT: usize = 200;

/// The loop that updates the names of groups in their members.
pub(super) struct GroupNameWorker {
    store: Store,
    /// The last commit that was searched.
    searched: AtomicU64,
}

impl GroupNameWorker {
    pub(super) const fn new(store: Store) -> Self {
        Self {
            store,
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
        let written = self.store.write_batch(move |batch| {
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

impl Worker for GroupNameWorker {
    fn period(&self) -> Duration {
        UPDATE_PERIOD
    }

    fn failure(&self) -> &'static str {
        "cannot update the name of a group in its members"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let snapshot = self.store.snapshot();
        let commit = snapshot.changed();
        if self.searched.swap(commit, Ordering::Relaxed) == commit {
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
