//! Counters: the names of external writers, and offline edits. [`PnCounterView`] has the rest.

use grapevine_crdt::raw::{MAX_WRITER_BYTES, OfflineWrite, PnCounterView};

use crate::{EditOutcome, MergeContext, Mutation, OfflineEdit, OfflineOperation};

pub use grapevine_crdt::raw::Direction;

/// Returns true if a writer may have this name: 1 to [`MAX_WRITER_BYTES`] bytes without control
/// characters.
#[must_use]
pub fn is_writer(name: &str) -> bool {
    (1..=MAX_WRITER_BYTES).contains(&name.len()) && !name.chars().any(char::is_control)
}

/// An offline edit that adds this amount to a counter.
#[derive(Debug)]
pub struct OfflineCount(pub i128);

impl OfflineOperation for OfflineCount {
    fn decide(
        &self,
        _edit: &OfflineEdit,
        _offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Mutation, EditOutcome) {
        let counter = PnCounterView::new(context.entity, context.time.unix_ms());
        match counter.add(self.0, None, context.dot, context.time) {
            Ok(cells) => (cells.into(), EditOutcome::Applied(Vec::new())),
            Err(error) => (
                Mutation::default(),
                EditOutcome::Rejected(error.to_string()),
            ),
        }
    }

    fn count(&self) -> Option<i128> {
        Some(self.0)
    }
}
