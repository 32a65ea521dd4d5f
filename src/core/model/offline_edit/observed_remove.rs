//! Offline edits of all collections but contacts. The version is an observation, and the edit
//! cancels the writes in it.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    CausalContext, Dot, Entity, FieldCell, FieldKey, Observation, OfflineWrite, OrMapView,
    OrMapWrite, VersionVector,
};

use super::{EditOutcome, MergeContext, OfflineEdit};
use crate::{EntityVersion, Mutation, map::MapConflicts};

pub(super) fn apply(edit: &OfflineEdit, context: MergeContext<'_>) -> (Mutation, EditOutcome) {
    // A causal context would need all cells. The operation uses the observation instead.
    edit.decide(&CausalContext::default(), context)
}

/// The client has observed its own writes, and a value that the result has shown it.
pub(super) fn version_after(
    edit: &OfflineEdit,
    after: &Entity,
    own: &BTreeSet<Dot>,
    vector: &VersionVector,
    outcome: &EditOutcome,
) -> EntityVersion {
    let hidden = edit.version.hidden.clone();
    let mut observation = edit.observation(own);
    let register = after.field(&FieldKey::Register("value".into()));
    if matches!(outcome, EditOutcome::Lost(_)) && after.is_visible() {
        // The result tells the client which value the register has.
        observation.extend(register.map(|field| field.winner().dot));
    }
    // A deleted key has an empty version, but the client's next put must win over its delete.
    let is_deleted = register.is_some() && !after.is_visible();
    if !is_deleted && edit.version.lacking(vector) == 0 && observation.covers_all(after) {
        return EntityVersion::from_entity(after).with_hidden(hidden);
    }
    observation.truncate();
    EntityVersion {
        observation,
        hidden,
    }
}

impl OfflineEdit {
    /// Returns what the client had read, and the writes of its `own` earlier edits.
    pub(crate) fn observation(&self, own: &BTreeSet<Dot>) -> Observation {
        let mut observation = self.version.observation.clone();
        observation.extend(own.iter().copied());
        observation
    }

    /// Lets `change` make this edit of a key-value or a map. Returns the cells, and its result.
    pub(crate) fn write<T>(
        &self,
        map: &OrMapView<'_>,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
        change: impl FnOnce(&mut OrMapWrite<'_>) -> T,
    ) -> (Vec<FieldCell>, T) {
        let mut observation = self.observation(context.own);
        let is_behind = self.is_version_trusted && self.version.lacking(context.vector) > 0;
        let write = map.write(context.dot, context.time, context.time.unix_ms());
        if !self.is_version_trusted {
            write.limit_generation(&mut observation);
        }
        let hidden = self.hidden_values(context, || {
            MapConflicts::from_view(map, context.time.unix_ms()).hidden_values()
        });
        let mut write = write.offline(&observation, *offline, is_behind);
        write.keep(&hidden);
        if let Some(fields) = context.protected {
            write.protect(fields);
        }
        let result = change(&mut write);
        (write.finish(), result)
    }
}
