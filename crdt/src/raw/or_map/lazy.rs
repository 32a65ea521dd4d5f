//! Reads and changes single fields of a large map without a view of all the others.

use std::{
    borrow::Cow,
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    Deadline, Generation, OrMapView, Path,
    keys::{KeyRange, MAP_CREATION_PREFIX, content},
    selection::Selection,
    summary::{Chunk, GenerationSum, MapSummary, MaskCandidates},
};
use crate::raw::{Entity, FieldKey, Timestamp};

/// With more metadata than this, one view of the whole map is used instead of one for each field.
/// Otherwise a command with many fields would take quadratic time.
const MAX_METADATA_ENTRIES: usize = 256;

/// A view of a whole map that has only the totals of most values and slots.
struct SummedView<'a> {
    map: OrMapView<'a>,
    /// The time of the oldest omitted slot whose increments are all cancelled.
    oldest_baseline: Option<Timestamp>,
}

impl<'a> SummedView<'a> {
    /// Has all cells of `paths`, and of the fields to which a cancellation applies. `None` stands
    /// for all paths.
    fn new(entity: &'a Entity, root: &'a Chunk, paths: Option<BTreeSet<Path<'a>>>) -> Self {
        let Some((mut paths, cancelled)) = paths.zip(entity.cancelled_fields()) else {
            return Self {
                map: OrMapView::new(entity),
                oldest_baseline: None,
            };
        };
        let mut required = Selection::new(None);
        for name in cancelled {
            required.add_range(root, &KeyRange::slots(name));
            paths.insert(name.into());
        }
        required.add_paths(entity, &paths);
        let keys = required.fields.iter().map(|(key, _)| *key).collect();
        let mut view = Self::with_keys(entity, root, &keys);
        // A mask would seem outdated without its values.
        view.map.masks.retain(|path, _| {
            paths.contains(path) || path.steps().any(|(object, _)| paths.contains(&object))
        });
        view
    }

    /// Skips the chunks that have totals, and none of the `required` keys.
    fn with_keys(entity: &'a Entity, root: &'a Chunk, required: &BTreeSet<&'a FieldKey>) -> Self {
        let mut skipped = Vec::new();
        let mut selection = OrMapView::selection(entity);
        selection.add(root, &mut |chunk| {
            let is_required = || {
                let keys = &chunk.first().0..=&chunk.last().0;
                required.range::<FieldKey, _>(keys).next().is_some()
            };
            let data = chunk
                .summary()
                .data
                .as_ref()
                .filter(|_| required.is_empty() || !is_required());
            skipped.extend(data);
            data.is_some()
        });
        let mut map = OrMapView::from_selection(entity, selection);
        for sum in skipped.iter().flat_map(|data| &data.generations) {
            let generation = map.lifetimes.resolve(sum.generation);
            map.omitted.push(GenerationSum { generation, ..*sum });
        }
        let oldest_baseline = skipped.iter().filter_map(|data| data.oldest_baseline).min();
        Self {
            map,
            oldest_baseline,
        }
    }
}

impl MapSummary {
    /// Returns the summary of a large entity.
    pub(super) fn of_large(entity: &Entity) -> Option<&Self> {
        let fields = entity.is_large().then_some(&entity.fields)?;
        let root = fields.root()?;
        fields.map_summary(|candidates| Self::new(entity, root, candidates))
    }

    fn new(entity: &Entity, root: &Chunk, candidates: &MaskCandidates) -> Self {
        let has_no_masks = entity.fields.totals().nested == 0;
        let paths = if has_no_masks {
            Some(BTreeSet::new())
        } else {
            candidates.paths()
        };
        let SummedView {
            map,
            oldest_baseline,
        } = SummedView::new(entity, root, paths);
        let mut outdated_masks = MaskCandidates(Some(BTreeSet::new()));
        outdated_masks.add(map.outdated_masks().cloned());
        let cancelled_paths: usize = map
            .cancellations
            .iter()
            .map(|(_, cancellation)| cancellation.fields.len())
            .sum();
        Self {
            metadata_entries: OrMapView::metadata_fields(entity).count()
                + cancelled_paths
                + map.lifetimes.change_count(),
            outdated_masks,
            latest: map.generations().max(),
            exists_until: map
                .creation_deadlines()
                .max()
                .min(map.field_deadlines().max()),
            clean_up_times: map.clean_up_times_with(oldest_baseline),
        }
    }
}

/// An [`OrMapView`] at one time, which is built only as far as a request needs it.
///
/// Law: [`Self::partial`] gives the same values and the same cells as [`Self::whole`].
#[derive(Clone, Debug)]
pub struct LazyOrMap<'a> {
    entity: &'a Entity,
    now_ms: u64,
    /// The latest generation, if the map exists and a view of some fields saves time.
    latest: Option<Generation>,
    whole: OnceCell<OrMapView<'a>>,
}

impl<'a> LazyOrMap<'a> {
    /// Creates the map that `entity` shows at `now_ms`.
    #[must_use]
    pub fn new(entity: &'a Entity, now_ms: u64) -> Self {
        let summary = MapSummary::of_large(entity);
        let latest = summary
            .filter(|summary| summary.exists_until > Some(Deadline::At(now_ms)))
            .filter(|summary| summary.metadata_entries <= MAX_METADATA_ENTRIES)
            .and_then(|summary| summary.latest);
        Self {
            entity,
            now_ms,
            latest,
            whole: OnceCell::new(),
        }
    }

    /// Returns [`OrMapView::clean_up_times`] of `entity`.
    #[must_use]
    pub fn clean_up_times(entity: &Entity) -> BTreeMap<u64, usize> {
        match MapSummary::of_large(entity) {
            Some(summary) => summary.clean_up_times.clone(),
            None => OrMapView::new(entity).clean_up_times(),
        }
    }

    /// Returns [`OrMapView::deadline`].
    #[must_use]
    pub fn deadline(&self) -> Option<Deadline> {
        let latest = self.latest.map(|generation| generation.deadline);
        latest.or_else(|| self.whole().deadline(self.now_ms))
    }

    /// Returns the view of all fields.
    pub fn whole(&self) -> &OrMapView<'a> {
        self.whole.get_or_init(|| OrMapView::new(self.entity))
    }

    /// Returns a view that may lack all fields. Use it only to change the lifetime of the map.
    pub fn for_expiry(&self) -> Cow<'_, OrMapView<'a>> {
        match self.latest.and(self.entity.fields.root()) {
            Some(root) => Cow::Owned(SummedView::new(self.entity, root, Some(BTreeSet::new())).map),
            None => Cow::Borrowed(self.whole()),
        }
    }

    /// Returns a view that may lack all but `paths`. Use it only to get, set, remove or add to
    /// these, and to create the objects above them.
    pub fn partial<'p>(
        &self,
        paths: impl IntoIterator<Item = impl Into<Path<'p>>>,
    ) -> Cow<'_, OrMapView<'a>> {
        self.with_paths(&mut paths.into_iter().map(Into::into))
    }

    /// Returns a view in which only these `members` of the object in `field` are
    /// [selected](OrMapView::selected_members), also in a small map. Use it only to read them.
    #[must_use]
    pub fn members(&self, field: &str, members: &[String]) -> OrMapView<'a> {
        let object = Path::from(field);
        let paths = members.iter().map(|name| object.join(name));
        let mut map = self.partial(paths).into_owned();
        map.selected_members = [(object.to_string(), members.iter().cloned().collect())].into();
        map
    }

    /// The part of [`Self::partial`] that is compiled once for all callers.
    fn with_paths(&self, paths: &mut dyn Iterator<Item = Path<'_>>) -> Cow<'_, OrMapView<'a>> {
        // The first write to an absent key cancels all its fields.
        let (Some(latest), None, Some(root)) =
            (self.latest, self.whole.get(), self.entity.fields.root())
        else {
            return Cow::Borrowed(self.whole());
        };
        let entity = self.entity;
        let paths: BTreeSet<Path<'_>> = paths.collect();
        let names: BTreeSet<_> = paths.iter().map(Path::field).collect();
        let mut selection = OrMapView::selection(entity);
        let creations = entity.fields_with_prefix(MAP_CREATION_PREFIX);
        selection.fields.extend(
            creations.filter(|(_, field)| field.cells().any(|cell| content(cell).is_some())),
        );
        let selected_members = selection.add_paths(entity, &paths);
        selection.fields.sort_by_key(|(key, _)| *key);
        selection.fields.dedup_by_key(|(key, _)| *key);
        for name in names {
            selection.add_range(root, &KeyRange::slots(name));
        }
        selection.fields.extend(OrMapView::metadata_fields(entity));
        let mut map = OrMapView::from_selection(entity, selection);
        map.selected_members = selected_members;
        // The summary has shown that the map exists.
        map.omitted.push(GenerationSum {
            generation: latest,
            bytes: 0,
            creates_map: true,
            has_field: true,
        });
        Cow::Owned(map)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::raw::{
        CausalContext, Dot, FieldCell, LARGE_ENTITY_FIELDS, ReplicaId, Seq,
        cell_totals::CellTotals, or_map::further_slots_bytes,
    };

    const NAMES: [&str; 4] = ["", "1", "10", "new"];

    /// Makes one kind of write to the field `name`.
    fn write(map: &OrMapView<'_>, kind: u8, name: &str, dot: Dot, now_ms: u64) -> Vec<FieldCell> {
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

    /// Counts each of `names` once in each of `starts` starts.
    fn count_in_starts(entity: &mut Entity, names: &[&str], starts: u128) {
        for start in 1..=starts {
            let replica = ReplicaId::from_bytes((start * 0x9e37_79b9_7f4b).to_be_bytes());
            let map = OrMapView::new(entity);
            let mut write = map.write(
                Dot::new(replica, Seq::new(1)),
                Timestamp::from_unix_ms(1),
                1,
            );
            for name in names {
                write.add(name, 1);
            }
            let cells = write.finish();
            entity.merge_under(None, cells);
        }
    }

    #[test]
    fn a_partial_view_has_only_the_slots_of_its_field() {
        let mut entity = Entity::default();
        count_in_starts(&mut entity, &NAMES, 100);
        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
        let cells = OrMapView::new(&entity)
            .write(dot, Timestamp::from_unix_ms(2), 2)
            .create_map()
            .finish();
        entity.merge_under(None, cells);
        let lazy = LazyOrMap::new(&entity, 2);
        for name in NAMES {
            let partial = lazy.partial([name]);
            assert_eq!(partial.names(2), [name]);
            assert_eq!(partial.get(name, 2).map(|field| field.sum), Some(100));
        }
        assert!(lazy.partial(["new"]).slots.len() < 50);
    }

    #[test]
    fn a_summary_and_the_view_of_one_path_visit_few_nested_values() {
        let mut entity = Entity::default();
        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
        let map = OrMapView::new(&entity);
        let mut write = map.write(dot, Timestamp::from_unix_ms(1), 1);
        write.create_map().create_object(&"items".into());
        for name in (0..1_000).map(|number| number.to_string()) {
            let path = Path::from("items").join(&name);
            write.create_object(&path).set(path.join("a"), Vec::new());
        }
        let cells = write.finish();
        entity.merge_under(None, cells);
        assert!(LazyOrMap::new(&entity, 1).for_expiry().entries.len() < 50);
        let path = Path::from("items").join("7");
        assert!(LazyOrMap::new(&entity, 1).partial([path]).entries.len() < 5);
    }

    proptest! {
        #[test]
        fn a_partial_view_reads_and_writes_like_the_whole_one(
            steps in prop::collection::vec((0..2_usize, 0..7_u8, 0..NAMES.len()), 1..30),
            starts in prop::sample::select(&[0, 40][..]),
        ) {
            let dot = |replica, seq| Dot::new(ReplicaId::from_bytes([u8::from(replica == 1); 16]), Seq::new(seq));
            let empty = Entity::default();
            let mut first = Entity::default();
            let map = OrMapView::new(&empty);
            let mut filling = map.write(dot(0, 1), Timestamp::from_unix_ms(1), 1);
            for number in 0..LARGE_ENTITY_FIELDS {
                filling.set(&*number.to_string(), Vec::new());
            }
            first.merge_under(None, filling.finish());
            count_in_starts(&mut first, &NAMES[1..], starts);
            let mut entities = [first.clone(), first];
            for (now_ms, (replica, kind, name)) in (2..).zip(steps) {
                let entity = entities[replica].clone();
                let name = NAMES[name];
                let lazy = LazyOrMap::new(&entity, now_ms);
                let whole = OrMapView::from_fields(&entity, entity.fields());
                let root = entity.fields.root().expect("the map has fields");
                prop_assert_eq!(entity.further_slots_bytes(), further_slots_bytes(root));
                let partial = lazy.partial([name]);
                let get = |map: &OrMapView<'_>| {
                    map.get(name, now_ms).map(|value| (value.cell.clone(), value.sum))
                };
                prop_assert_eq!(get(&partial), get(&whole));
                prop_assert_eq!(lazy.deadline(), whole.deadline(now_ms));
                prop_assert_eq!(LazyOrMap::clean_up_times(&entity), whole.clean_up_times());
                prop_assert!(entity.may_need_clean_up() || whole.clean_up_times().is_empty());
                let dots: BTreeSet<_> = entity.cells().map(|(_, cell)| cell.dot).collect();
                prop_assert_eq!(entity.dots(), Vec::from_iter(dots));
                prop_assert!(entity.dots().into_iter().all(|dot| entity.has_dot(dot)));
                let vector = [dot(0, now_ms / 2)].into_iter().map(|dot| (dot.replica, dot.seq)).collect();
                let delta: BTreeSet<_> = entity.delta(&vector).iter().map(|change| change.cell.dot).collect();
                prop_assert_eq!(entity.uncovered_dots(&vector), Vec::from_iter(delta));
                prop_assert!(entity.replaced_dots().eq(entity.cells().flat_map(|(_, cell)| cell.seen.iter())));
                prop_assert_eq!(entity.last_dots(), entity.dots().into_iter().collect::<CausalContext>());
                prop_assert_eq!(entity.fields.totals(), CellTotals::new(&entity.fields.clone().take().collect::<Vec<_>>()));
                for dot in entity.last_dots().iter() {
                    prop_assert_eq!(entity.last_dot(dot.replica), Some(dot));
                }
                let cells = write(&whole, kind, name, dot(replica, now_ms), now_ms);
                if kind < 4 {
                    prop_assert_eq!(&write(&partial, kind, name, dot(replica, now_ms), now_ms), &cells);
                } else {
                    prop_assert_eq!(&write(&lazy.for_expiry(), kind, name, dot(replica, now_ms), now_ms), &cells);
                }
                entities[replica].merge_under(None, cells);
                if kind == 6 {
                    entities[1 - replica].merge(&entity);
                }
            }
        }
    }
}
