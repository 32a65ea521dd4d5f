//! Removes expired data, and the baselines and deadlines that no write can need any more.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Entry, Generation, OrMapView, OrMapWrite, Slot,
    keys::{content, mask_key},
    part::{Cancellation, Content},
};
use crate::raw::{Cell, Dot, FieldCell, FieldKey, Origin, Timestamp, Value, VersionVector};

impl OrMapView<'_> {
    /// Returns the times from which there is something to clean up (milliseconds since 1970), each
    /// with the size in bytes of the values that expire then.
    #[must_use]
    pub fn clean_up_times(&self) -> BTreeMap<u64, usize> {
        self.clean_up_times_with(None)
    }

    /// Like [`Self::clean_up_times`], with the time of a baseline that the view leaves out.
    pub(super) fn clean_up_times_with(&self, baseline: Option<Timestamp>) -> BTreeMap<u64, usize> {
        let mut times = BTreeMap::new();
        let values = self
            .all_entries()
            .map(|entry| (entry.generation, entry.bytes.len()))
            .chain(
                self.omitted
                    .iter()
                    .map(|omitted| (omitted.generation, omitted.bytes)),
            );
        for (generation, bytes) in values.chain(self.runs().map(|run| (run.generation, 0))) {
            if let Some(deadline_ms) = generation.deadline.unix_ms() {
                *times.entry(deadline_ms).or_default() += bytes;
            }
        }
        let baselines = self
            .slots
            .iter()
            .filter(|stored| stored.slot.is_unused())
            .map(|stored| stored.cell);
        let masks = self
            .outdated_masks()
            .filter_map(|path| self.entity.field(&mask_key(path)));
        let cells = baselines
            .chain(self.metadata(true, true).map(|(_, cell)| cell))
            .chain(masks.filter_map(|field| field.cells().find(|cell| !cell.is_marker())))
            .chain(self.unused_creations().into_iter().map(|entry| entry.cell));
        if let Some(oldest) = cells.map(|cell| cell.rank.time()).chain(baseline).min() {
            times.entry(oldest.unix_ms()).or_default();
        }
        times
    }

    /// Returns true if a replica that has been away since `since` may have writes that depend on
    /// this map's data, deadlines or baselines. `is_away` says if that replica may have further
    /// increments of the owner of a slot. [`Self::clean_up`] could change the result of such
    /// writes.
    #[must_use]
    pub fn concerns_absent_replica(
        &self,
        since: Timestamp,
        is_away: impl Fn(Origin) -> bool,
    ) -> bool {
        let starts = self
            .all_generations()
            .into_iter()
            .map(|generation| generation.id.time);
        starts
            .chain(self.lifetimes.starts())
            .any(|start| start <= since)
            || self.has_counts_of(is_away)
            || !self.cancellations.is_empty()
    }

    /// Returns true if the map has increments, or the baseline that cancels them, of a replica that
    /// `is_selected` accepts.
    #[must_use]
    pub fn has_counts_of(&self, is_selected: impl Fn(Origin) -> bool) -> bool {
        self.single_slots(None)
            .any(|stored| is_selected(stored.slot.owner))
    }

    /// Returns the cells of the write `dot` at `time` that removes what nobody needs any more.
    ///
    /// Every member must have reported the writes in `stable` when its clock was past `before_ms`,
    /// and this replica must have all that the members wrote before these reports. Then no renewal
    /// can still arrive. The replicas in `returning` are no members, but may still come back with
    /// increments. So the baselines that cancel their earlier increments stay.
    ///
    /// Law: the write changes nothing that a replica returns, now or after later merges.
    #[must_use]
    pub fn clean_up(
        &self,
        stable: &VersionVector,
        returning: &BTreeSet<Origin>,
        before_ms: u64,
        dot: Dot,
        time: Timestamp,
    ) -> Vec<FieldCell> {
        let is_stable = |key: &FieldKey| {
            let mut cells = self.entity.cells_of(key);
            cells.all(|cell| stable.covers(cell.dot))
        };
        let mut write = self.write(dot, time, before_ms);
        let has_ended = |generation: Generation| {
            !generation.is_live(before_ms) && self.lifetimes.is_stable(generation.id, stable)
        };
        // A member that lacks any write may still have data that needs a deadline or a creation.
        let is_all_stable = self.entity.cells().all(|(_, cell)| stable.covers(cell.dot));
        let unused = if is_all_stable {
            self.unused_creations()
        } else {
            Vec::new()
        };
        self.remove_data(
            &mut write,
            &unused,
            |key, generation| has_ended(generation) && is_stable(key),
            |key, owner| is_stable(key) && !returning.contains(&owner),
        );
        let mut cells = write.finish();

        let mut after = self.entity.clone();
        after.merge_under(self.entity.fence(), cells.iter().cloned());
        let after = OrMapView::new(&after);
        let mut write = after.write(dot, time, before_ms);
        for path in after.outdated_masks() {
            // Until a mask is stable, a value that it names may still be on its way.
            let is_stable = is_stable(&mask_key(path));
            if after.masks[path].is_dirty || is_stable {
                write.write_mask(path, &[], is_stable);
            }
        }
        let cancellations =
            after.cancelled.is_empty() && after.slots.iter().all(|slot| !slot.is_dirty);
        // A late increment may belong to a generation whose deadline has changed.
        let lifetimes = is_all_stable && !after.has_counts_of(|owner| returning.contains(&owner));
        for (key, cell) in after.metadata(lifetimes, cancellations) {
            let is_needed = matches!(
                content(cell),
                Some(Content::Cancellation(cancellation)) if after.awaits(cancellation, returning)
            );
            if is_stable(key) && !is_needed {
                write.replace(key.clone(), Value::Tombstone);
            }
        }
        cells.extend(write.finish());
        cells
    }

    /// Returns true if `cancellation` covers increments of `returning` that have not arrived.
    fn awaits(&self, cancellation: &Cancellation, returning: &BTreeSet<Origin>) -> bool {
        let mut counts = cancellation.observation.counts.iter();
        counts.any(|(owner, count)| {
            let has_count = |slot: &Slot| {
                slot.owner == *owner && slot.end().epoch == count.epoch && slot.end() >= *count
            };
            returning.contains(owner)
                && !self
                    .single_slots(None)
                    .any(|stored| has_count(&stored.slot))
        })
    }

    /// Returns the cells of the write `dot` at `time` that cancels the data that had expired by
    /// `before_ms`. A renewal that this replica has not received is lost.
    #[must_use]
    pub fn remove_expired(&self, before_ms: u64, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let mut write = self.write(dot, time, before_ms);
        self.remove_data(
            &mut write,
            &[],
            |_, generation| !generation.is_live(before_ms),
            |_, _| false,
        );
        write.finish()
    }

    /// Cancels the data that has ended or is `unused`, and deletes the slots that have no
    /// increments left, if `may_delete` accepts their key and their owner.
    fn remove_data(
        &self,
        write: &mut OrMapWrite<'_>,
        unused: &[Entry<'_>],
        has_ended: impl Fn(&FieldKey, Generation) -> bool,
        may_delete: impl Fn(&FieldKey, Origin) -> bool,
    ) {
        let cancelled: BTreeSet<_> = self
            .cancelled
            .iter()
            .chain(unused)
            .map(|entry| (entry.key, entry.cell.dot))
            .collect();
        let entries = [&self.entries[..], &self.creations, &self.cancelled].concat();
        write.cancel_values(&entries, |entry| {
            cancelled.contains(&(entry.key, entry.cell.dot))
                || has_ended(entry.key, entry.generation)
        });
        for stored in self.single_slots(None) {
            let mut slot = Slot::clone(&stored.slot);
            let is_raised = slot.cancel(slot.prefix(|run| has_ended(stored.key, run.generation)));
            if slot.is_unused() && may_delete(stored.key, slot.owner) {
                write.replace(stored.key.clone(), Value::Tombstone);
            } else if is_raised || stored.is_dirty {
                write.replace_slot(stored.key, slot);
            }
        }
    }

    /// Returns the cells of the `lifetimes` if no data uses them, and of the `cancellations`.
    fn metadata(
        &self,
        lifetimes: bool,
        cancellations: bool,
    ) -> impl Iterator<Item = (&FieldKey, &Cell)> {
        self.metadata
            .iter()
            .copied()
            .filter(move |(_, cell)| match content(cell) {
                Some(Content::Lifetimes(_)) => {
                    lifetimes
                        && self
                            .stored_generations()
                            .all(|generation| self.lifetimes.get(generation).is_none())
                }
                Some(Content::Cancellation(_)) => cancellations,
                Some(
                    Content::Value(..)
                    | Content::Slot(_)
                    | Content::Corrections(_)
                    | Content::LastDeadline(_)
                    | Content::TaggedValue(_)
                    | Content::EditSlot(_)
                    | Content::Creation(_)
                    | Content::HidingMask(_)
                    | Content::Mask(_),
                )
                | None => false,
            })
    }
}
