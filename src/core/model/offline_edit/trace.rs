//! Traces: they say which writes have applied an offline edit.
//!
//! A trace is a marker in an attribute that is named after the id of the edit. With it, a node
//! recognizes an edit that comes again, even if its values were replaced since. It also finds the
//! earlier writes of a client that never got a version for them. Traces are tombstones, and are
//! remembered as long as deletions are. An older edit is refused.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{CausalContext, Dot, Entity, Field, FieldCell, FieldKey, OfflineWrite};
use uuid::{Uuid, Version};

use super::{EditOutcome, OfflineEdit};
use crate::register::marker;

/// The prefix of the name of a trace. The id of the edit follows.
const TRACE_PREFIX: &str = "edit/";
/// In an id of UUID version 8, so many hexadecimal digits name the client. The others rise with
/// each of its edits.
const CLIENT_DIGITS: usize = 20;

fn trace_name(id: Uuid) -> String {
    format!("{TRACE_PREFIX}{}", id.simple())
}

/// Returns the traces of `entity` with their names.
pub(super) fn traces(entity: &Entity) -> impl Iterator<Item = (&str, &Field)> {
    entity.attributes(TRACE_PREFIX)
}

pub(super) fn dots(field: &Field) -> impl Iterator<Item = Dot> {
    field.cells().map(|cell| cell.dot)
}

/// Returns the writes that have applied the edit `id`: one for each node that did not know it.
#[must_use]
pub fn writes_of(id: Uuid, entity: &Entity) -> Vec<Dot> {
    let trace = find(entity, &trace_name(id));
    trace.into_iter().flat_map(dots).collect()
}

/// Returns true if the write `dot` has applied an offline edit.
#[must_use]
pub fn has_trace(entity: &Entity, dot: Dot) -> bool {
    traces(entity).any(|(_, trace)| dots(trace).any(|other| other == dot))
}

fn find<'a>(entity: &'a Entity, name: &str) -> Option<&'a Field> {
    // Up to 0.3.0, the traces of key-values were registers.
    [FieldKey::Attribute, FieldKey::Register]
        .iter()
        .find_map(|key| entity.field(&key(name.to_owned())))
}

impl OfflineEdit {
    /// Returns the name of the attribute that records that the edit was applied.
    #[must_use]
    pub fn trace(&self) -> String {
        trace_name(self.id)
    }

    /// Returns the writes that the client had observed although its version lacks them: those of
    /// the same `request`, its other earlier edits, and the duplicates of all that it had observed.
    pub(super) fn own_writes(&self, entity: &Entity, request: &BTreeSet<Dot>) -> BTreeSet<Dot> {
        let ours = self.trace();
        let client = &ours[..TRACE_PREFIX.len() + CLIENT_DIGITS];
        let names_client = self.id.get_version() == Some(Version::Custom);
        let is_earlier = |name: &str| names_client && name.starts_with(client) && name < &*ours;
        let is_observed = |dot: Dot| self.version.covers(dot) || request.contains(&dot);
        // A write of which only markers are left has nothing that an edit could replace.
        let unobserved: BTreeSet<Dot> = entity
            .cells()
            .filter(|(_, cell)| !cell.is_marker() && !is_observed(cell.dot))
            .map(|(_, cell)| cell.dot)
            .collect();
        traces(entity)
            .filter(|(name, trace)| is_earlier(name) || dots(trace).any(is_observed))
            .flat_map(|(_, trace)| dots(trace))
            .filter(|dot| unobserved.contains(dot))
            .chain(request.iter().copied())
            .collect()
    }
}

/// Applies an edit that leaves a trace. Writes nothing if the trace exists already.
pub fn traced(
    offline: &OfflineWrite<'_>,
    trace: FieldKey,
    dot: Dot,
    decide: impl FnOnce() -> (Vec<FieldCell>, EditOutcome),
) -> (Vec<FieldCell>, EditOutcome) {
    let name = trace.attribute().unwrap_or_default();
    if find(offline.entity, name).is_some() {
        return (Vec::new(), EditOutcome::AlreadyThere);
    }
    let (mut cells, outcome) = decide();
    // An edit that changes nothing now could undo the client's next edit when it comes again.
    if !cells.is_empty() || outcome == EditOutcome::AlreadyThere {
        cells.push(marker(trace, dot, CausalContext::default()));
    }
    (cells, outcome)
}
