//! Uses the edit markers when a client sends edits again, or sends its next ones without a
//! response.

use std::{collections::BTreeSet, ops::Range};

use grapevine_crdt::raw::{
    CausalContext, Dot, EDIT_MARKER_PREFIX, EarlierEdits, Entity, Field, FieldKey, HiddenValues,
    Observation, OfflineWrite, Timestamp,
};
use uuid::Version;

use super::{
    EditOutcome, MergeContext, OfflineEdit,
    duplicates::Duplicates,
    edit_marker::{dots, find, marker_name},
};
use crate::{Mutation, data::register::marker};

/// In an id of UUID version 8, so many hexadecimal digits name the client. The others rise with
/// each of its edits.
const CLIENT_DIGITS: usize = 20;

/// An entity with more edit markers accepts no offline edit. This is below the limit of the store,
/// so online writes still work.
pub const MAX_EDIT_MARKER_BYTES: usize = 16 * 1_024 * 1_024;

/// The writes that a client had observed, as far as edit markers show that: its earlier edits, and
/// the duplicates of the writes in `observation`.
struct MarkedWrites<'a> {
    entity: &'a Entity,
    observation: &'a Observation,
    /// The names of the markers of the earlier edits that the person saw.
    seen: Range<String>,
}

impl MarkedWrites<'_> {
    fn iter(&self) -> impl Iterator<Item = Dot> {
        let earlier = self.entity.attributes_in(self.seen.clone());
        let duplicates = self
            .entity
            .duplicated_edit_markers()
            .filter(|marker| self.is_observed_duplicate(marker));
        earlier
            .map(|(_, marker)| marker)
            .chain(duplicates)
            .flat_map(dots)
    }

    fn contains(&self, dot: Dot) -> bool {
        let markers = self.entity.edit_markers_of(dot);
        markers
            .iter()
            .any(|(name, marker)| contains(&self.seen, name) || self.is_observed_duplicate(marker))
    }

    fn is_observed_duplicate(&self, marker: &Field) -> bool {
        !marker.conflicts().is_empty() && dots(marker).any(|dot| self.observation.covers(dot))
    }
}

fn contains(names: &Range<String>, name: &str) -> bool {
    (&*names.start..&*names.end).contains(&name)
}

impl OfflineEdit {
    /// Returns the name of the attribute that records that the edit was applied.
    #[must_use]
    pub fn marker(&self) -> String {
        marker_name(self.id)
    }

    /// Returns the writes that the client had observed although its version lacks them: those of
    /// the same `request`, its other earlier edits, and the duplicates of all that it had observed.
    pub(super) fn own_writes(&self, entity: &Entity, request: &BTreeSet<Dot>) -> BTreeSet<Dot> {
        if self.saw_no_own_edit() {
            return request.clone();
        }
        // Edit markers are tombstones.
        if !entity.is_garbage() {
            return request.clone();
        }
        let mut request = request.clone();
        let (unseen, seen) = self.earlier_markers();
        if !unseen.is_empty() {
            request.retain(|dot| {
                let markers = entity.edit_markers_of(*dot);
                !markers.iter().any(|(name, _)| contains(&unseen, name))
            });
        }
        let observation = self.observation(&request);
        let marked = MarkedWrites {
            entity,
            observation: &observation,
            seen,
        };
        // A write of which only markers are left has nothing that an edit could replace.
        let mut own =
            observation.unobserved_among(entity, marked.iter(), |dot| marked.contains(dot));
        own.append(&mut request);
        own
    }

    /// A record can leave a device. A person who then creates it again sees none of its values.
    fn saw_no_own_edit(&self) -> bool {
        self.operation.assumes_absence() && self.version.observation.is_empty()
    }

    /// Returns the earlier edits that the person has seen, if the ids of the client show their order.
    pub(crate) fn earlier_edits(&self) -> Option<EarlierEdits> {
        (self.id.get_version() == Some(Version::Custom)).then_some(())?;
        let mut client = self.marker();
        let own = client.split_off(EDIT_MARKER_PREFIX.len() + CLIENT_DIGITS);
        let first = match self.own_since.map(marker_name) {
            _ if self.saw_no_own_edit() => own.clone(),
            Some(marker) => marker.strip_prefix(&client)?.to_owned(),
            None => String::new(),
        };
        Some(EarlierEdits {
            client,
            numbers: first..own,
            exempt_fields: Vec::new(),
        })
    }

    /// Returns the names of the markers of the client's earlier edits: those that the person no
    /// longer saw, because their record came from a node that lacked them, and then the others.
    fn earlier_markers(&self) -> (Range<String>, Range<String>) {
        if self.id.get_version() != Some(Version::Custom) {
            return Default::default();
        }
        let ours = self.marker();
        let first = ours[..EDIT_MARKER_PREFIX.len() + CLIENT_DIGITS].to_owned();
        let since = self.own_since.map_or_default(marker_name);
        let since = since.clamp(first.clone(), ours.clone());
        (first..since.clone(), since..ours)
    }

    /// Returns true if the client had read or made any write, even if its cells are replaced.
    pub(crate) fn has_observed_any(&self, context: MergeContext<'_>) -> bool {
        let mut markers = context.entity.attributes_in(self.earlier_markers().1);
        !self.observation(context.own).is_empty() || markers.next().is_some()
    }

    /// Returns the test for the writes that the client had read or made, even if their cells are
    /// replaced.
    pub fn observed_writes(&self, context: MergeContext<'_>) -> impl Fn(Dot) -> bool {
        let observation = self.observation(context.own);
        move |dot| {
            observation.covers(dot) || {
                let marked = MarkedWrites {
                    entity: context.entity,
                    observation: &observation,
                    seen: self.earlier_markers().1,
                };
                marked.contains(dot)
            }
        }
    }

    /// Returns the values that were conflicts when the client read the entity, with their
    /// duplicates. If the version could not list all, the `current` conflicts count too.
    pub fn hidden_values(
        &self,
        context: MergeContext<'_>,
        current: impl FnOnce() -> HiddenValues,
    ) -> HiddenValues {
        let mut hidden = self.version.hidden.clone();
        if hidden.is_empty() {
            return hidden;
        }
        let entity = context.entity;
        // The client may have invented a longer list.
        hidden.truncate();
        if self.version.lacking(context.vector) > 0 {
            // The client may have sent a hidden value of its own again. Without the first write,
            // only the time shows that it is from before the reading. A version of a contact has
            // none.
            let read_time = self.version.observation.time();
            let repeated = entity.cells().filter(|(_, cell)| {
                context.own.contains(&cell.dot)
                    && cell.bytes().is_some()
                    && (read_time == Timestamp::ZERO || cell.rank.time() <= read_time)
            });
            hidden.add_possible_duplicates(repeated.map(|(_, cell)| cell.dot).collect());
        }
        if hidden.is_truncated() {
            hidden.append(current());
        }
        Duplicates::new(entity).add_to(&mut hidden);
        hidden
    }
}

/// Applies an edit that leaves a marker. Writes nothing if the marker exists already.
pub fn apply_once<M: Into<Mutation>>(
    offline: &OfflineWrite<'_>,
    key: FieldKey,
    dot: Dot,
    decide: impl FnOnce() -> (M, EditOutcome),
) -> (Mutation, EditOutcome) {
    let name = key.attribute().unwrap_or_default();
    if find(offline.entity, name).is_some() {
        return (Mutation::default(), EditOutcome::AlreadyThere);
    }
    if offline.entity.edit_marker_bytes() > MAX_EDIT_MARKER_BYTES {
        let why = "this item has too many recent offline edits; change it with an ordinary request";
        return (Mutation::default(), EditOutcome::Rejected(why.to_owned()));
    }
    let (cells, outcome) = decide();
    let mut cells: Mutation = cells.into();
    // An edit that changes nothing now could undo the client's next edit when it comes again.
    if !cells.is_empty() || outcome == EditOutcome::AlreadyThere {
        cells.push(marker(key, dot, CausalContext::default()));
    }
    (cells, outcome)
}
