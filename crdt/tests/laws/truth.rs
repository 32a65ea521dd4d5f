//! Computes what a replica must show, from the explicit sets of writes that it has received.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Dot, FieldKey, Value};

use crate::world::{COUNTER, REGISTER, Replica, UserAction, World, Write};

impl World {
    /// Returns the writes to an attribute that `replica` has seen and that none of the others had
    /// seen.
    pub(crate) fn surviving(
        &self,
        replica: &Replica,
        entity: usize,
        key: &FieldKey,
    ) -> BTreeSet<Dot> {
        let Some(seen) = replica.seen.get(&(entity, key.clone())) else {
            return BTreeSet::new();
        };
        let settled: BTreeSet<Dot> = seen
            .iter()
            .flat_map(|dot| &self.writes[dot].saw[key])
            .copied()
            .collect();
        seen - &settled
    }

    /// Returns every surviving write to an attribute of `entity`, with its attribute.
    pub(crate) fn outliving(&self, replica: &Replica, entity: usize) -> Vec<(FieldKey, Dot)> {
        replica
            .seen
            .keys()
            .filter(|(of, key)| *of == entity && matches!(key, FieldKey::Attribute(_)))
            .flat_map(|(_, key)| {
                self.surviving(replica, entity, key)
                    .into_iter()
                    .map(|dot| (key.clone(), dot))
            })
            .collect()
    }

    /// Returns the removals of `entity` that `replica` has received.
    pub(crate) fn removals<'a>(
        &'a self,
        replica: &'a Replica,
        entity: usize,
    ) -> impl Iterator<Item = &'a Write> {
        replica.had[entity]
            .iter()
            .map(|dot| &self.writes[dot])
            .filter(|write| write.is_removal())
    }

    /// Returns the writes that these removals removed.
    pub(crate) fn removed(&self, replica: &Replica, entity: usize) -> BTreeSet<Dot> {
        self.removals(replica, entity)
            .flat_map(|removal| self.removed_by(removal))
            .collect()
    }

    /// Returns what the writer of `removal` had received, and what the removals that it had
    /// received removed.
    fn removed_by(&self, removal: &Write) -> BTreeSet<Dot> {
        let mut removed = BTreeSet::new();
        let mut open = vec![removal];
        while let Some(removal) = open.pop() {
            for write in removal.had.iter().map(|dot| &self.writes[dot]) {
                if removed.insert(write.dot) && write.is_removal() {
                    open.push(write);
                }
            }
        }
        removed.retain(|dot| !self.writes[dot].is_removal());
        removed
    }

    /// Returns true if `replica`, which has everything, must show `entity`: some value was neither
    /// replaced, deleted nor removed.
    pub(crate) fn visible(&self, replica: &Replica, entity: usize) -> bool {
        let removed = self.removed(replica, entity);
        let mut outliving = self.outliving(replica, entity).into_iter();
        outliving.any(|(key, dot)| !removed.contains(&dot) && !self.is_tombstone(dot, &key))
    }

    /// Returns true if `replica`, which has everything, must report that an edit revived `entity`
    /// without knowing of its removal.
    pub(crate) fn revived(&self, replica: &Replica, entity: usize) -> bool {
        let removed = self.removed(replica, entity);
        let outliving: Vec<(FieldKey, Dot)> = self
            .outliving(replica, entity)
            .into_iter()
            .filter(|(_, dot)| !removed.contains(dot))
            .collect();
        let knew = |(key, dot): &(FieldKey, Dot), removal: Dot| {
            let write = &self.writes[dot];
            let seen = write.saw[key].iter().map(|dot| &self.writes[dot]);
            seen.chain([write])
                .any(|write| write.had.contains(&removal))
        };
        let unaware = self
            .removals(replica, entity)
            .filter(|removal| !self.removed_by(removal).is_empty())
            .any(|removal| outliving.iter().all(|edit| !knew(edit, removal.dot)));
        self.visible(replica, entity) && (unaware || self.shows_removed(replica, entity, &removed))
    }

    fn shows_removed(&self, replica: &Replica, entity: usize, removed: &BTreeSet<Dot>) -> bool {
        let keys: BTreeSet<FieldKey> = self
            .outliving(replica, entity)
            .into_iter()
            .map(|(key, _)| key)
            .collect();
        keys.iter().any(|key| {
            let winner = self
                .surviving(replica, entity, key)
                .into_iter()
                .max_by_key(|dot| (self.rank(*dot, key), *dot))
                .expect("a written attribute has a surviving write");
            removed.contains(&winner) && !self.is_tombstone(winner, key)
        })
    }

    /// Returns true if `replica` has received every reset that its resets knew of.
    pub(crate) fn has_resets_of_resets(&self, replica: &Replica) -> bool {
        let resets = |dots: &BTreeSet<Dot>| -> BTreeSet<Dot> {
            let resets = dots.iter().filter(|dot| self.writes[dot].is_reset());
            resets.copied().collect()
        };
        let had = resets(&replica.had[COUNTER]);
        had.iter()
            .all(|reset| resets(&self.writes[reset].had).is_subset(&had))
    }

    /// Returns the sum of everything counted that `replica` has received, without what a reset had
    /// received. Of an external writer, the greatest count counts.
    pub(crate) fn count(&self, replica: &Replica) -> i128 {
        let had = &replica.had[COUNTER];
        let cancelled = |had: &BTreeSet<Dot>| -> BTreeSet<Dot> {
            let writes = had.iter().map(|dot| &self.writes[dot]);
            writes
                .filter(|write| write.is_reset())
                .flat_map(|write| &write.had)
                .copied()
                .collect()
        };
        let mut forgotten = cancelled(had);
        // A count writes its whole slot, so it brings the resets of that slot along.
        for write in had.iter().map(|dot| &self.writes[dot]) {
            let shares_slot = |dot: &Dot| match (&write.deed, &self.writes[dot].deed) {
                (UserAction::Tell(one, _), UserAction::Tell(other, _)) => one == other,
                (
                    UserAction::Add(_) | UserAction::Take(_),
                    UserAction::Add(_) | UserAction::Take(_),
                ) => dot.replica == write.dot.replica,
                _ => false,
            };
            forgotten.extend(cancelled(&write.had).into_iter().filter(shares_slot));
        }
        let each: i128 = had
            .difference(&forgotten)
            .map(|dot| self.writes[dot].deed.counts_each())
            .sum();
        let reported = self.reported(had);
        let reset = self.reported(&forgotten);
        let reported = reported
            .iter()
            .map(|(writer, max)| i128::from(max.saturating_sub(*reset.get(writer).unwrap_or(&0))));
        each + reported.sum::<i128>()
    }

    /// Returns the greatest count of each external writer.
    fn reported(&self, dots: &BTreeSet<Dot>) -> BTreeMap<usize, u64> {
        let mut reported = BTreeMap::new();
        for dot in dots {
            if let UserAction::Tell(writer, count) = self.writes[dot].deed {
                let max = reported.entry(writer).or_default();
                *max = count.max(*max);
            }
        }
        reported
    }

    /// Returns the write to the register that must be shown.
    pub(crate) fn latest(&self, replica: &Replica) -> Option<Dot> {
        let key = FieldKey::Register("".into());
        let had = replica.had[REGISTER].iter().copied();
        had.max_by_key(|dot| (self.rank(*dot, &key), *dot))
    }

    pub(crate) fn rank(&self, dot: Dot, key: &FieldKey) -> u64 {
        let mut cells = self.writes[&dot].cells.iter();
        let cell = cells.find(|cell| cell.field == *key);
        cell.expect("the write touches the field").cell.rank.get()
    }

    fn is_tombstone(&self, dot: Dot, key: &FieldKey) -> bool {
        let mut cells = self.writes[&dot].cells.iter();
        cells.any(|cell| cell.field == *key && cell.cell.value == Value::Tombstone)
    }
}

impl UserAction {
    /// Returns what the operation adds, if every operation of its kind counts.
    pub(crate) fn counts_each(&self) -> i128 {
        match self {
            Self::Add(by) => i128::from(*by),
            Self::Take(by) => -i128::from(*by),
            Self::CleanUp
            | Self::Tell(..)
            | Self::Reset
            | Self::Discard
            | Self::Edit(..)
            | Self::Replace(..)
            | Self::Remove(_)
            | Self::Put(_) => 0,
        }
    }
}

impl Write {
    fn is_removal(&self) -> bool {
        matches!(self.deed, UserAction::Remove(_) | UserAction::Discard)
    }

    pub(crate) fn is_reset(&self) -> bool {
        matches!(self.deed, UserAction::Reset | UserAction::Discard)
    }
}
