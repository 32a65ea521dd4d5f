//! Removes the expired members of a set, and then the deadlines that nothing needs any more.

use std::{convert::Infallible, fmt::Debug};

use grapevine_crdt::raw::{FieldCell, VersionVector};
use grapevine_model::{
    EntityId, Generations,
    set::{self, SetKey, SetState},
};
use grapevine_store::{BatchWriter, Edit, StoreError, WriteError, break_if};

use super::members::list_members;
use crate::read_set;

/// The clean-up of one set. That of a large set takes several commits.
#[derive(Debug)]
pub struct SetCleanUp {
    set: SetKey,
    stable: VersionVector,
    before_ms: u64,
    /// The key of the last row that was read.
    cursor: Option<String>,
}

impl SetCleanUp {
    /// Begins a clean-up. [`OrMapView::clean_up`](grapevine_crdt::raw::OrMapView::clean_up)
    /// explains `stable` and `before_ms`.
    #[must_use]
    pub const fn new(set: SetKey, stable: VersionVector, before_ms: u64) -> Self {
        Self {
            set,
            stable,
            before_ms,
            cursor: None,
        }
    }

    /// Returns true if the clean-up would write anything. `edit` is any write to the partition.
    pub fn has_work(&self, edit: &Edit<'_>) -> Result<bool, StoreError> {
        let state = read_set(edit.rows, &self.set, self.before_ms)?;
        Ok(!self.ended(&state).is_empty() || !self.lifetime_cells(&state, edit).is_empty())
    }

    /// Goes on for at most `budget` rows, and subtracts those that it reads. Returns true at the
    /// end.
    pub fn step(
        &mut self,
        batch: &mut BatchWriter<'_, '_>,
        budget: &mut usize,
    ) -> Result<bool, StoreError> {
        let ended = self.ended(&read_set(batch.rows(), &self.set, self.before_ms)?);
        if !ended.is_empty() {
            let mut members = Vec::new();
            let after = self.cursor.take();
            list_members(batch.rows(), &self.set, after.as_deref(), &mut |id, row| {
                *budget = budget.saturating_sub(1);
                self.cursor = (*budget == 0).then(|| id.key().to_owned());
                members.extend((!row.is_hidden()).then_some(id));
                break_if(*budget == 0)
            })?;
            for member in members {
                write(batch, &member, |edit| {
                    set::remove_ended(edit.entity, |id| ended.contains(&id), edit.dot)
                })?;
            }
            if self.cursor.is_some() {
                return Ok(false);
            }
        }
        let state = read_set(batch.rows(), &self.set, self.before_ms)?;
        write(batch, &self.set.id(), |edit| {
            self.lifetime_cells(&state, edit)
        })?;
        Ok(true)
    }

    /// Returns the generations that have members, and that nobody can renew any more.
    fn ended(&self, state: &SetState) -> Generations {
        let mut ended = state.in_use();
        let lifetimes = state.lifetimes();
        ended.retain(|id| lifetimes.has_ended(*id, &self.stable, self.before_ms));
        ended
    }

    fn lifetime_cells(&self, state: &SetState, edit: &Edit<'_>) -> Vec<FieldCell> {
        let bounds = (&self.stable, self.before_ms);
        let stamp = (edit.dot, edit.time);
        state.lifetimes().clean_up(&state.in_use(), bounds, stamp)
    }
}

fn write(
    batch: &mut BatchWriter<'_, '_>,
    id: &EntityId,
    decide: impl FnOnce(&Edit<'_>) -> Vec<FieldCell>,
) -> Result<(), StoreError> {
    let written = batch.write(id, |edit| Ok::<_, Infallible>((decide(&edit), ())));
    written.map_err(|WriteError::Store(error)| error)
}
