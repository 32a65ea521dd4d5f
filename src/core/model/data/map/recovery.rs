//! Brings back the values of a backup (rule 15).
//!
//! Each value returns with its old time, and beside the hidden edits. So an edit that was made
//! after it wins, whether it reaches this node before the recovery or after it.

use std::{cmp::Reverse, collections::BTreeSet};

use grapevine_crdt::raw::{
    Dot, Entity, Entry, FieldCell, Observation, OrMapView, Path, Rank, RestoredValue,
};

use super::{
    MapConflicts, MapEdit, erase_members,
    tree::{HiddenWrite, field_value},
};

/// Tells the entries of one map apart.
type EntryId<'a> = (Path<'a>, Reverse<(Rank, Dot)>, bool);

fn id<'a>(entry: &Entry<'a>) -> EntryId<'a> {
    (entry.path(), entry.latest_first(), entry.is_creation())
}

/// Returns the selected ones of the entries that are hidden as a whole.
fn hidden_entries<'a>(
    map: &OrMapView<'a>,
    now_ms: u64,
    is_selected: impl Fn(&HiddenWrite<'a>) -> bool,
) -> BTreeSet<EntryId<'a>> {
    let conflicts = MapConflicts::from_view(map, now_ms);
    let writes = conflicts.writes.iter();
    writes
        .filter(|write| write.path == write.entry.path() && is_selected(write))
        .map(|write| id(&write.entry))
        .collect()
}

impl MapEdit<'_> {
    /// Writes the fields of `backup` that the map lacks. With `overwrite`, it replaces all fields.
    #[must_use]
    pub fn recover(&self, backup: &Entity, overwrite: bool) -> Vec<FieldCell> {
        let now_ms = self.now_ms;
        let old = OrMapView::new(backup);
        let Some(deadline) = old.deadline(now_ms) else {
            return Vec::new();
        };
        let map = self.state.whole();
        let replaces_all = overwrite || !self.exists();
        let names: BTreeSet<_> = (old.names(now_ms).into_iter())
            .filter(|name| old.get(name, now_ms).is_some())
            .filter(|name| replaces_all || map.get(name, now_ms).is_none())
            .collect();
        // A copy of the visible value goes with it, or it would show in its place.
        let staying = hidden_entries(map, now_ms, |write| {
            !write.is_redundant || write.winner.is_none() || write.entry.is_creation()
        });

        let mut write = map.write(self.dot, self.time, now_ms);
        if !self.exists() {
            // A number returns as its sum. Hidden increments stay, unless they are in that sum.
            write.cancel_increments_of(&Observation::new(backup));
        } else if overwrite {
            write.cancel_increments(None);
            // The hidden edits are in earlier generations, and must expire with the map.
            if !staying.is_empty() && self.state.deadline() != Some(deadline) {
                write.expire(deadline);
            }
        }
        if replaces_all {
            write.begin_generation(deadline);
        }
        write
            .create_map()
            .restore(visible_writes(&old, &names, now_ms), |entry| {
                (replaces_all || names.contains(entry.name)) && !staying.contains(&id(entry))
            })
            .finish()
    }
}

/// Returns the writes that make up the visible values of the fields `names`. Each has its own time:
/// with that of the whole field, a late edit of one member would lose to an edit of another.
fn visible_writes<'a>(
    map: &OrMapView<'a>,
    names: &BTreeSet<&'a str>,
    now_ms: u64,
) -> Vec<RestoredValue<'a>> {
    let hidden = hidden_entries(map, now_ms, |_| true);
    let mut values = Vec::new();
    for &name in names {
        if map.increments(name, now_ms).is_some()
            && let Some((field, sum)) = map.get(name, now_ms).zip(field_value(map, name, now_ms))
            && !sum.is_object()
        {
            values.push(RestoredValue {
                path: name.into(),
                time: field.cell.rank.time(),
                bytes: Some(sum.encode()),
            });
            continue;
        }
        // Several patches can have created one object. The latest comes first.
        let mut written = BTreeSet::new();
        for entry in map.writes(name, now_ms) {
            if hidden.contains(&id(entry)) || !written.insert((entry.path(), entry.is_creation())) {
                continue;
            }
            // The masks of the backup do not name the new cell.
            let masked: Vec<_> = map.masked_members(entry).collect();
            let erased = (!masked.is_empty()).then(|| erase_members(entry.bytes, &masked));
            let bytes = erased.flatten().unwrap_or_else(|| entry.bytes.to_vec());
            values.push(RestoredValue {
                path: entry.path(),
                time: entry.cell.rank.time(),
                bytes: (!entry.is_creation()).then_some(bytes),
            });
        }
    }
    values
}
