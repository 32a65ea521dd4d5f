//! Gives the members of a renamed or restored group its present name.
//!
//! The node that renames a group updates the members that it has. This loop updates those that
//! another node had added at the same time. [`membership`](grapevine_contacts_model::membership)
//! explains why all nodes can do that at once.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_contacts_model::IndexList;
use grapevine_model::Collection;
use grapevine_service::{Service, worker::Worker};
use grapevine_store::{Snapshot, StoreError};

use crate::search::has_rows;

/// The pause before each search for members with an old name. A search may ask other nodes.
const UPDATE_PERIOD: Duration = Duration::from_secs(3);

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
}

impl Worker for ContactGroupNameWorker {
    fn period(&self) -> Duration {
        UPDATE_PERIOD
    }

    async fn wait_for_work(&self) {
        let searched = self.searched.load(Ordering::Relaxed);
        self.service
            .local
            .store
            .wait_for(|snapshot| snapshot.changed() != searched)
            .await;
        tokio::time::sleep(self.period()).await;
    }

    fn failure(&self) -> &'static str {
        "cannot update the name of a group in its members"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let snapshot = self.service.local.store.snapshot();
        let commit = snapshot.changed();
        if self.searched.swap(commit, Ordering::Relaxed) == commit {
            return Ok(());
        }
        // With a layout, a group's card or a member has changed on some replica, which searches.
        if !has_groups(&snapshot)? {
            return Ok(());
        }
        let worker = self.service.clients.admit_worker();
        if let Err(error) = self
            .service
            .recoveries
            .update_copies(&worker, Collection::Contacts)
            .await
        {
            tracing::debug!(%error, "{}", self.failure());
            self.searched.store(u64::MAX, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Returns true if this node has the card of a group, or a member of one.
fn has_groups(snapshot: &Snapshot) -> Result<bool, StoreError> {
    Ok(has_rows(snapshot, IndexList::GroupNames)? || has_rows(snapshot, IndexList::Memberships)?)
}
