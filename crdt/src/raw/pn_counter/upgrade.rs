//! Converts a counter of version 0.2.0 into slots.
//!
//! Nodes can have different cells of it when they are upgraded. So the old cells are read as slots
//! until every member has them. Then a clean-up writes these slots, and deletes the old cells.

use std::{borrow::Cow, collections::BTreeMap};

use crate::raw::{
    Dot, FieldCell, FieldKey, LwwMapView, OrMapView, Origin, Timestamp, VersionVector,
    or_map::{Count, Generation, Slot, StoredSlot, slot_key},
};

/// Merges the old cells of the entity into the slots of `map`.
pub(super) fn add_legacy_slots(map: &mut OrMapView<'_>) {
    let entity = map.entity;
    let generation = map.lifetimes.resolve(Generation::LEGACY);
    let slots = map
        .slots
        .drain(..)
        .map(|stored| ((stored.name, stored.slot.owner), stored));
    let mut slots: BTreeMap<_, _> = slots.collect();
    let mut merge = |name, owner, cell, total, is_baseline| {
        let mut slot = Slot::new(owner);
        slot.push(Count::absolute(total), generation, Timestamp::ZERO);
        if is_baseline {
            slot.cancel(slot.end());
        }
        let stored = slots.entry((name, owner)).or_insert_with(|| StoredSlot {
            name,
            key: Cow::Owned(slot_key(name, owner)),
            cell,
            slot: Cow::Owned(Slot::new(owner)),
            is_dirty: false,
            creates_map: true,
            summed: None,
        });
        stored.slot.to_mut().merge(&slot);
    };
    let removed = entity.removed();
    let mut visible = None;
    for (key, cell) in entity.legacy_cells() {
        let count = i128::from(cell.rank.get());
        let (name, owner, total) = match key {
            FieldKey::Increments(writer) | FieldKey::IncrementsBaseline(writer) => {
                ("", (*writer).into(), count)
            }
            FieldKey::Decrements(writer) | FieldKey::DecrementsBaseline(writer) => {
                ("-", (*writer).into(), -count)
            }
            FieldKey::Tally(writer) | FieldKey::TallyBaseline(writer) => {
                (&**writer, Origin::EXTERNAL, count)
            }
            FieldKey::Register(_)
            | FieldKey::Attribute(_)
            | FieldKey::Removal(_)
            | FieldKey::Request(..)
            | FieldKey::ForgottenRequests
            | FieldKey::Clearing(_) => continue,
        };
        let is_baseline = !key.is_content() || entity.is_hidden(key, cell, &removed);
        visible = visible.or((!is_baseline).then_some(cell));
        merge(name, owner, cell, total, is_baseline);
    }
    if let Some(cell) = visible {
        // This slot also keeps a counter in existence that was reset.
        merge("", Origin::LEGACY, cell, -entity.counted_again(), false);
    }
    map.slots = slots.into_values().collect();
}

/// Returns true if the counter was neither reset nor deleted since version 0.2.0.
pub(super) fn has_legacy_data(map: &OrMapView<'_>) -> bool {
    let stored = map.slot("", Origin::LEGACY);
    stored.is_some_and(|stored| !stored.slot.runs.is_empty())
}

/// Returns the cells that replace the old ones. Returns none until these are `stable`, and the
/// offline edits among them can no longer be repeated.
pub(super) fn convert(
    map: &OrMapView<'_>,
    stable: &VersionVector,
    now_ms: u64,
    dot: Dot,
    time: Timestamp,
) -> Vec<FieldCell> {
    let old = map.entity.legacy_cells().map(|(_, cell)| cell.dot);
    let old: VersionVector = old.map(|dot| (dot.replica, dot.seq)).collect();
    if !stable.includes(&old) || map.entity.has_repeatable_requests(now_ms) {
        return Vec::new();
    }
    let mut write = map.write(dot, time, now_ms);
    for stored in &map.slots {
        write.replace_slot(&stored.key, Slot::clone(&stored.slot));
    }
    let mut cells = write.finish();
    cells.push(LwwMapView::new(map.entity).clearing(&old, dot));
    cells
}
