//! The writes that a replica must have before it runs a call.

use std::collections::BTreeMap;

use grapevine_crdt::VersionVector;
use grapevine_model::{PartitionId, PartitionSet, SessionToken};
use grapevine_store::Snapshot;
use serde::{Deserialize, Serialize};

use crate::{Caller, Service, ServiceError, Session};

/// The writes that a replica must have before it runs a call, for each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Needs(pub(crate) BTreeMap<PartitionId, VersionVector>);

impl Needs {
    /// Returns the part that concerns `partitions`.
    pub(crate) fn within(&self, partitions: PartitionSet) -> Self {
        let entries = self.0.iter().filter(|(id, _)| partitions.contains(**id));
        Self(entries.map(|(id, vector)| (*id, vector.clone())).collect())
    }

    /// Returns all writes that `snapshot` has in `partitions`. Each partition gets an entry.
    pub(crate) fn from_vectors(snapshot: &Snapshot, partitions: PartitionSet) -> Self {
        let vector = |id| (id, snapshot.state().partition(id).vector.clone());
        Self(partitions.iter().map(vector).collect())
    }

    /// Returns the partitions that have an entry.
    pub(crate) fn partitions(&self) -> PartitionSet {
        self.0.keys().copied().collect()
    }

    /// Adds the writes of `other`.
    pub(crate) fn join(&mut self, other: &Self) {
        for (partition, vector) in &other.0 {
            self.0.entry(*partition).or_default().join(vector);
        }
    }

    /// Counts the writes that are missing in `snapshot`.
    pub(crate) fn lacking(&self, snapshot: &Snapshot) -> u64 {
        let lag = |(id, vector): (&PartitionId, _)| {
            snapshot.state().partition(*id).vector.lag_behind(vector)
        };
        self.0.iter().map(lag).fold(0, u64::saturating_add)
    }
}

impl Service {
    /// On a coordinator: returns the writes of `session` to `partitions`. Also makes sure that the
    /// next token of the session is short enough.
    pub(crate) async fn needs(
        &self,
        _caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<Needs, ServiceError> {
        self.checkpoints.begin().await?;
        let writes = session.0.iter().flat_map(SessionToken::writes);
        Ok(Needs(writes.map(|(id, it)| (id, it.clone())).collect()).within(partitions))
    }

    /// On a replica: refuses a call unless this node has all of `partitions`. Then waits for the
    /// writes that the call needs, for a limited time.
    pub(crate) async fn wait_for_needs(
        &self,
        partitions: PartitionSet,
        needs: &Needs,
    ) -> Result<(), ServiceError> {
        self.store.snapshot().require(partitions)?;
        if needs.0.is_empty() {
            return Ok(());
        }
        let lacking = |snapshot: &Snapshot| needs.lacking(snapshot);
        self.wait_until(&self.admit_owner(), lacking).await
    }
}
