//! Reads and changes single fields of a large map without a view of all the others.

use std::{
    borrow::Cow,
    cell::{Cell, OnceCell},
    collections::{BTreeMap, BTreeSet},
};

use super::{
    Deadline, Generation, OrMap,
    keys::{MAP_CREATION_PREFIX, field_name, value_key},
    summary::MapSummary,
    view::OmittedValues,
};
use crate::raw::{Entity, FieldKey};

impl MapSummary {
    /// Returns the summary of a large entity.
    fn of_large(entity: &Entity) -> Option<&Self> {
        let fields = entity.is_large().then_some(&entity.fields)?;
        fields.map_summary(|| Self::new(entity))
    }

    /// Skips the chunks of ordinary values, unless a mask or an offline edit may cancel one.
    fn new(entity: &Entity) -> Self {
        let nested: BTreeSet<_> = entity
            .nested_field_names()
            .into_iter()
            .map(value_key)
            .collect();
        let (skipped, others): (Vec<_>, _) = entity.chunks().iter().partition(|chunk| {
            let fields = chunk.fields();
            let keys = &fields[0].0..=&fields[fields.len() - 1].0;
            chunk.index().summary.values.is_some()
                && nested.range::<FieldKey, _>(keys).next().is_none()
        });
        let mut map = OrMap::from_chunks(entity, others);
        if map.cancellations.is_empty() {
            for chunk in skipped {
                for (generation, sum) in chunk.index().summary.values.iter().flatten() {
                    map.omitted.push(OmittedValues {
                        generation: map.lifetimes.resolve(*generation),
                        bytes: sum.bytes,
                        last_creator: sum
                            .last_creator
                            .map(|index| field_name(&chunk.fields()[index].0)),
                    });
                }
            }
        } else {
            map = OrMap::new(entity);
        }
        let sums = map.slots.iter().filter_map(|slot| slot.summed);
        Self {
            cost: entity.field_count() - sums.map(|chunk| chunk.fields().len() - 1).sum::<usize>(),
            latest: map.generations().max(),
            exists_until: map
                .creation_deadlines()
                .max()
                .min(map.field_deadlines().max()),
            clean_up_times: map.clean_up_times(),
        }
    }
}

/// An [`OrMap`] at one time, which is built only as far as a request needs it.
///
/// Law: [`Self::partial`] gives the same values and the same cells as [`Self::whole`].
#[derive(Clone, Debug)]
pub struct LazyOrMap<'a> {
    entity: &'a Entity,
    now_ms: u64,
    /// The latest generation, if the map is large and exists.
    latest: Option<Generation>,
    whole: OnceCell<OrMap<'a>>,
    /// The number of fields that partial views may still visit. A name can be the beginning of many
    /// others, so they could cost far more than the whole view.
    budget: Cell<usize>,
}

impl<'a> LazyOrMap<'a> {
    /// Creates the map that `entity` shows at `now_ms`.
    #[must_use]
    pub fn new(entity: &'a Entity, now_ms: u64) -> Self {
        let summary = MapSummary::of_large(entity);
        let latest = summary
            .filter(|summary| summary.exists_until > Some(Deadline::At(now_ms)))
            .and_then(|summary| summary.latest);
        Self {
            entity,
            now_ms,
            latest,
            whole: OnceCell::new(),
            budget: Cell::new(summary.map_or(0, |summary| summary.cost)),
        }
    }

    /// Returns [`OrMap::clean_up_times`] of `entity`.
    #[must_use]
    pub fn clean_up_times(entity: &Entity) -> BTreeMap<u64, usize> {
        match MapSummary::of_large(entity) {
            Some(summary) => summary.clean_up_times.clone(),
            None => OrMap::new(entity).clean_up_times(),
        }
    }

    /// Returns [`OrMap::deadline`].
    #[must_use]
    pub fn deadline(&self) -> Option<Deadline> {
        let latest = self.latest.map(|generation| generation.deadline);
        latest.or_else(|| self.whole().deadline(self.now_ms))
    }

    /// Returns the view of all fields.
    pub fn whole(&self) -> &OrMap<'a> {
        self.whole.get_or_init(|| OrMap::new(self.entity))
    }

    /// Returns a view that may lack all fields but `names`. Use it only to get these fields, and to
    /// set, remove or add to them in a write that is not offline.
    pub fn partial<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> Cow<'_, OrMap<'a>> {
        // The first write to an absent key cancels all its fields.
        let (Some(latest), None) = (self.latest, self.whole.get()) else {
            return Cow::Borrowed(self.whole());
        };
        let entity = self.entity;
        let mut fields: BTreeMap<_, _> = entity
            .fields_with_prefix(MAP_CREATION_PREFIX.to_owned())
            .collect();
        for name in names {
            fields.extend(entity.fields.get(&value_key(name)));
            fields.extend(entity.nested_fields(name));
            let others = ['~', '+'].map(|kind| entity.fields_with_prefix(format!("{kind}{name}")));
            for (key, field) in others.into_iter().flatten().take(self.budget.get()) {
                if field_name(key) == name {
                    fields.insert(key, field);
                }
                self.budget.set(self.budget.get().saturating_sub(1));
            }
            if self.budget.get() == 0 {
                return Cow::Borrowed(self.whole());
            }
        }
        let mut map = OrMap::with_metadata(entity, fields);
        // The summary has shown that the map exists.
        map.omitted.push(OmittedValues {
            generation: latest,
            bytes: 0,
            last_creator: Some(""),
        });
        Cow::Owned(map)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::raw::{
        CausalContext, Dot, FieldCell, LARGE_ENTITY_FIELDS, Path, ReplicaId, Seq, Timestamp,
        cell_totals::CellTotals,
    };

    const NAMES: [&str; 4] = ["", "1", "10", "new"];

    /// Makes one kind of write to the field `name`.
    fn write(map: &OrMap<'_>, kind: u8, name: &str, dot: Dot, now_ms: u64) -> Vec<FieldCell> {
        let mut write = map.write(dot, Timestamp::from_unix_ms(now_ms), now_ms);
        match kind {
            0 => write.edit().set(Path::from(name).join("a"), vec![kind]),
            1 => write.edit().set(name, vec![kind]),
            2 if now_ms.is_multiple_of(4) => write.create_map().remove(name),
            2 => write.edit().remove(name),
            3 => write.add(name, 5),
            4 => write.expire(Deadline::At(now_ms + 6)),
            _ => write.expire(Deadline::Never),
        };
        write.finish()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_partial_view_reads_and_writes_like_the_whole_one(
            steps in prop::collection::vec((0..2_usize, 0..7_u8, 0..NAMES.len()), 1..30),
        ) {
            let dot = |replica, seq| Dot::new(ReplicaId::from_bytes([u8::from(replica == 1); 16]), Seq::new(seq));
            let empty = Entity::default();
            let mut first = Entity::default();
            let map = OrMap::new(&empty);
            let mut filling = map.write(dot(0, 1), Timestamp::from_unix_ms(1), 1);
            for number in 0..LARGE_ENTITY_FIELDS {
                filling.set(&*number.to_string(), Vec::new());
            }
            first.merge_under(None, filling.finish());
            let mut entities = [first.clone(), first];
            for (now_ms, (replica, kind, name)) in (2..).zip(steps) {
                let entity = entities[replica].clone();
                let name = NAMES[name];
                let lazy = LazyOrMap::new(&entity, now_ms);
                let whole = OrMap::new(&entity);
                let partial = lazy.partial([name]);
                let get = |map: &OrMap<'_>| map.get(name, now_ms).map(|value| (value.cell.clone(), value.sum));
                prop_assert_eq!(get(&partial), get(&whole));
                prop_assert_eq!(lazy.deadline(), whole.deadline(now_ms));
                prop_assert_eq!(LazyOrMap::clean_up_times(&entity), whole.clean_up_times());
                prop_assert!(entity.may_need_clean_up() || whole.clean_up_times().is_empty());
                prop_assert!(entity.dots().into_iter().all(|dot| entity.has_dot(dot)));
                prop_assert_eq!(entity.last_dots(), entity.dots().into_iter().collect::<CausalContext>());
                prop_assert_eq!(entity.fields.totals(), CellTotals::new(&entity.fields.clone().take().collect::<Vec<_>>()));
                for dot in entity.last_dots().iter() {
                    prop_assert_eq!(entity.last_dot(dot.replica), Some(dot));
                }
                let cells = write(&whole, kind, name, dot(replica, now_ms), now_ms);
                if kind < 4 {
                    prop_assert_eq!(&write(&partial, kind, name, dot(replica, now_ms), now_ms), &cells);
                }
                entities[replica].merge_under(None, cells);
                if kind == 6 {
                    entities[1 - replica].merge(&entity);
                }
            }
        }
    }
}
