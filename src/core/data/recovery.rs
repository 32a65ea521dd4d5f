//! Decides what a recovery does with one entity of a backup, and writes it again.

use std::fmt::Debug;

use grapevine_api::RecoveryOutcome;
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId};
use serde::{Deserialize, Serialize};

use crate::{CommandWriter, Features, ServiceError, with_lifetimes};

/// Writes what an entity of a backup shows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecoverCommand {
    /// The entity in the backup.
    pub backup: Entity,
    /// True if a different value is replaced.
    pub overwrite: bool,
}

/// The difference between the current entity and that of a backup.
#[derive(Clone, Copy, Debug)]
pub enum Comparison {
    /// Only the backup shows a value.
    Missing,
    /// The current map lacks some fields of the backup.
    Incomplete,
    /// Users see no difference.
    Equal,
    /// Both show a value, but not the same.
    Different,
    /// The deadline of the value in the backup has passed.
    Expired,
}

impl Comparison {
    /// Compares the values that the two entities show now.
    pub(crate) fn new<T: PartialEq>(backup: Option<T>, current: Option<T>) -> Self {
        match (backup, current) {
            (None, _) => Self::Expired,
            (Some(_), None) => Self::Missing,
            (Some(backup), Some(current)) if backup == current => Self::Equal,
            (Some(_), Some(_)) => Self::Different,
        }
    }

    /// Compares two entities that cannot expire. Returns `None` if `backup` is deleted.
    #[must_use]
    pub fn without_deadlines(backup: &Entity, current: &Entity, is_equal: bool) -> Option<Self> {
        backup
            .is_visible()
            .then_some(match (current.is_visible(), is_equal) {
                (false, _) => Self::Missing,
                (true, true) => Self::Equal,
                (true, false) => Self::Different,
            })
    }
}

impl RecoverCommand {
    /// Returns what happens to the entity `id`, which is `current` now. Returns `None` if the
    /// backup does not have it either.
    #[must_use]
    pub fn plan(
        &self,
        id: &EntityId,
        current: &Entity,
        features: &Features,
        now_ms: u64,
    ) -> Option<RecoveryOutcome> {
        let collection = features.collection_type(id.collection())?;
        // An unbound key has a fence without a lease, and the backup does not bind it again.
        let is_bound = current.binding().is_some()
            || (self.backup.binding().is_some() && current.fence().is_none());
        Some(
            match collection.compare(id, &self.backup, current, now_ms)? {
                Comparison::Expired => RecoveryOutcome::Expired,
                _ if is_bound => RecoveryOutcome::Fenced,
                Comparison::Equal => RecoveryOutcome::Unchanged,
                Comparison::Incomplete | Comparison::Different if self.overwrite => {
                    RecoveryOutcome::Overwritten
                }
                Comparison::Missing | Comparison::Incomplete => RecoveryOutcome::Recovered,
                Comparison::Different => RecoveryOutcome::Kept,
            },
        )
    }

    /// Plans again, because another client may have written since the first plan. Then writes.
    pub(crate) fn run(
        &self,
        id: &EntityId,
        features: &Features,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<RecoveryOutcome, ServiceError> {
        let current = writer.entity(id)?;
        let current = with_lifetimes(writer.batch.rows(), id, current)?;
        let now_ms = writer.context.now_ms;
        let current = writer.context.folders.visible(id, &current, now_ms);
        let outcome = self.plan(id, &current, features, now_ms);
        let outcome = outcome.unwrap_or(RecoveryOutcome::Unchanged);
        if !matches!(
            outcome,
            RecoveryOutcome::Recovered | RecoveryOutcome::Overwritten
        ) {
            return Ok(outcome);
        }
        writer.is_recovery = true;
        match features
            .require_type(id.collection())?
            .recover(id, self, writer)
        {
            Err(ServiceError::Conflict { .. }) if id.collection() == Collection::Counters => {
                writer.batch.roll_back();
                writer.written.clear();
                Ok(RecoveryOutcome::Overflow)
            }
            result => result.map(|()| outcome),
        }
    }
}

pub(crate) fn no_backup_value() -> ServiceError {
    ServiceError::internal("a planned key has no value in the backup")
}
