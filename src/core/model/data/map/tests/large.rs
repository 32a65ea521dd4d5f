//! The short cuts for large maps give the same results as the code for small ones.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    CausalContext, FieldKey, LARGE_ENTITY_FIELDS, LazyOrMap, OrMapView, VersionVector,
};
use uuid::Uuid;

use super::*;
use crate::{
    Collection, EditOutcome, EntityId, EntityVersion, Frontier, MergeContext, OfflineEdit,
    collections::expiry_index, data::register::marker, map, offline_edit::without_duplicates,
};

const NAMES: [&str; 8] = ["a", "a", "a.x", "a.y", "a.x.x", "a.y.y", "b", "c.x"];

/// Returns `entity` with tombstones between its fields, so that it is large and shows the same.
pub(super) fn padded(entity: &Entity) -> Entity {
    let prefixes = [
        "+b", "/1:a1:z", "/1:b1:z", "/1:c1:z", "=a", "=b", "=c", "~b",
    ];
    let tombstones: Vec<_> = (0..LARGE_ENTITY_FIELDS)
        .zip(prefixes.iter().cycle())
        .map(|(number, prefix)| {
            let key = FieldKey::Attribute(format!("{prefix}={number}").into());
            marker(key, dot(0, 1), CausalContext::default())
        })
        .collect();
    merged(entity, &tombstones)
}

/// Returns a patch of `path`, which has a dot before each member.
fn change(kind: u8, path: &str) -> Value {
    let leaf = match kind % 5 {
        0 => json!(kind),
        1 => json!(null),
        2 => json!({}),
        3 => json!({"x": null, "y": {"y": kind}}),
        _ => json!({"$replace": {"x": {"x": 1, "y": 2}, "y": 2}}),
    };
    path.rsplit('.')
        .fold(leaf, |value, name| json!({name: value}))
}

fn online_cells(map: &MapEdit<'_>, kind: u8, name: &str, now_ms: u64) -> Vec<FieldCell> {
    match kind {
        5 => map.add(name, 1).unwrap_or_default().0,
        6 => map.expire(Some(now_ms + 9)),
        7 => map.delete(),
        _ => map.patch(&patch(&change(kind, name))),
    }
}

fn edit_id(number: u64) -> Uuid {
    Uuid::from_u64_pair(0x8000, (1 << 63) + number)
}

/// Returns an edit of one client. Its `number` can repeat, which makes retries and duplicates.
fn offline_edit(number: u64, kind: u8, name: &str, version: &EntityVersion) -> OfflineEdit {
    let read = |json| Patch::from_json(serde_json::from_value(json).expect("an object"));
    let one = read(json!({name: 1})).expect("a valid patch");
    let patch = || read(json!(change(kind, name))).expect("a valid patch");
    let operation = match kind {
        8 => map::offline_deletion(),
        9 => map::offline_put(one),
        10 => map::offline_patch(one, Some(vec![vec![]])),
        13 => map::offline_patch(patch(), Some(vec![vec!["a".into(), "y".into()]])),
        11..13 | 14..16 => map::offline_patch(patch(), Some(vec![])),
        _ => map::offline_patch(patch(), None),
    };
    let target = EntityId::new(Collection::Maps, "k").expect("a valid key");
    let mut edit = OfflineEdit::without_version(edit_id(number), target, 0, operation);
    edit.version = version.clone();
    edit
}

fn apply(
    edit: &OfflineEdit,
    entity: &Entity,
    vector: &VersionVector,
    dot: Dot,
) -> (Vec<FieldCell>, EditOutcome, EntityVersion) {
    let time = Timestamp::from_unix_ms(dot.seq.get());
    let (cells, outcome) = edit.apply(MergeContext {
        entity,
        frontier: &Frontier::default(),
        vector,
        dot,
        time,
        own: &BTreeSet::new(),
        forgotten: &Frontier::default(),
        edit_time: time,
        region: None,
        protected: None,
    });
    let version = edit.version_after(&merged(entity, &cells), &[dot].into(), vector, &outcome);
    (cells.into_cells(), outcome, version)
}

/// A replica that has one map twice.
#[derive(Clone)]
struct Twins {
    small: Entity,
    large: Entity,
    vector: VersionVector,
}

impl Twins {
    fn merge(&mut self, cells: &[FieldCell]) {
        let before = self.large.clone();
        let had_conflicts = has_conflicts(&self.small);
        self.small = merged(&self.small, cells);
        self.large = merged(&self.large, cells);
        for FieldCell { cell, .. } in cells {
            self.vector.advance(cell.dot.replica, cell.dot.seq);
        }
        let Self { small, large, .. } = &*self;
        let keys = cells.iter().map(|cell| cell.field.clone()).collect();
        assert_eq!(
            has_conflicts_after(&before, had_conflicts, &keys, large),
            has_conflicts(small)
        );
        assert_eq!(
            EntityVersion::from_entity(large),
            EntityVersion::from_entity(small)
        );
        assert_eq!(
            LazyOrMap::clean_up_times(large),
            LazyOrMap::clean_up_times(small)
        );
        assert_eq!(large.concurrent_fields(), small.concurrent_fields());
        assert_eq!(fields(large), fields(small));
    }
}

/// An excerpt of a local write has all that the write changes, as the whole map has it.
fn check_excerpts(before: &Entity, cells: &[FieldCell], dot: Dot, now_ms: u64) {
    let after = merged(before, cells);
    let read =
        |entity, excerpt: &Excerpt| Map::read(entity, now_ms).map(|map| map.excerpt(excerpt));
    let split = |mut record: Value, excerpt: &Excerpt| {
        let names: Vec<_> = match excerpt {
            Excerpt::Whole => return (record, Value::Null),
            Excerpt::Fields(names) => names.iter().collect(),
            Excerpt::Members(field, names) => {
                record = record[field].take();
                names.iter().collect()
            }
        };
        let take = |name: &String| Some((name.clone(), record.as_object_mut()?.remove(name)?));
        (names.into_iter().filter_map(take).collect(), record)
    };
    for excerpt in [
        Excerpt::from_fields(before, cells, [].into_iter(), now_ms),
        Excerpt::from_members("a", [before, &after], cells, now_ms),
    ] {
        let [old, new] = [before, &after].map(|entity| {
            let (part, rest) = split(read(entity, &Excerpt::Whole)?, &excerpt);
            assert_eq!(split(read(entity, &excerpt)?, &excerpt).0, part);
            Some(rest)
        });
        assert!(old.is_none() || new.is_none() || old == new, "{excerpt:?}");
        let [whole, part] = [&Excerpt::Whole, &excerpt]
            .map(|excerpt| ProposedRecord::new(&after, dot, excerpt, now_ms));
        for path in NAMES.map(|name| format!("/{}", name.replace('.', "/"))) {
            let is_inside = path.starts_with("/a") || matches!(excerpt, Excerpt::Fields(_));
            assert!(
                !is_inside || whole.names(&path) == part.names(&path),
                "{path}"
            );
        }
        assert_eq!(split(part.json, &excerpt).0, split(whole.json, &excerpt).0);
    }
}

/// A count relies on this: a visible entity without a row in the expiry index is always a map.
fn check_expiry_rows(entity: &Entity) {
    let rows = (expiry_index::rules::<{ Collection::Maps as u8 }>().rows)("k", entity);
    if entity.is_visible() && rows.is_empty() {
        assert!(Map::read(entity, u64::MAX - 1).is_some(), "{entity:?}");
    }
}

#[test]
fn a_put_or_a_delete_frees_a_map_that_is_full_of_tombstones() {
    let key = FieldKey::Attribute("=".repeat(9 * 1_024 * 1_024).into());
    let full = merged(
        &Entity::default(),
        &[marker(key, dot(0, 1), CausalContext::default())],
    );
    assert_eq!(edit(&full, 0, 2, |map| map.delete()).tombstone_bytes(), 0);
    let replaced = edit(&full, 0, 2, |map| map.put(&patch(&json!({"a": 1})), None));
    assert_eq!(
        (replaced.tombstone_bytes(), fields(&replaced)),
        (0, json!({"a": 1}))
    );
}

#[test]
fn a_repeated_offline_edit_does_not_bring_back_a_compacted_map() {
    let put = offline_edit(1, 9, "a", &EntityVersion::default());
    let vector = VersionVector::default();
    let empty = Entity::default();
    let [first, duplicate] = [1, 2].map(|replica| apply(&put, &empty, &vector, dot(replica, 1)).0);
    let stored = merged(&empty, &first);
    let deleted = edit(&stored, 1, 2, |map| map.delete());
    let cells = OrMapView::new(&deleted).compacted_write(dot(1, 2));
    let compacted = merged(&stored, &cells.expect("no value is left"));

    let (cells, outcome, _) = apply(&put, &compacted, &vector, dot(1, 3));
    assert_eq!((cells, outcome), (Vec::new(), EditOutcome::AlreadyThere));
    let both = merged(&compacted, &duplicate);
    assert!(!without_duplicates(Collection::Maps, &both).is_visible());
}

proptest! {
    #[test]
    fn a_large_map_gets_the_cells_results_and_versions_of_a_small_one(
        steps in vec((0..2_u8, 0..25_u8, 0..NAMES.len(), 0..8_usize), 1..30),
    ) {
        let small = edit(&Entity::default(), 0, 1, |map| map.put(&patch(&change(4, "a")), None));
        let vector = [(dot(0, 1).replica, Seq::new(1))].into_iter().collect();
        let first = Twins { large: padded(&small), small, vector };
        let mut replicas = [first.clone(), first];
        let mut versions = Vec::new();
        for (now_ms, (replica, kind, name, age)) in (2..).zip(steps) {
            let index = usize::from(replica);
            let Twins { small, large, vector } = &replicas[index];
            let dot = dot(replica, now_ms);
            versions.push(EntityVersion::from_entity(small));
            let cells = match kind {
                ..8 => {
                    let [expected, cells] = [small, large].map(|entity| {
                        let map = MapEdit::new(entity, dot, Timestamp::from_unix_ms(now_ms), now_ms);
                        online_cells(&map, kind, NAMES[name], now_ms)
                    });
                    prop_assert_eq!(&cells, &expected);
                    cells
                }
                8..21 => {
                    let version = versions.iter().nth_back(age).cloned().unwrap_or_default();
                    let mut edit = offline_edit(now_ms / 2, kind, NAMES[name], &version);
                    edit.own_since = (age % 3 == 2).then(|| edit_id(name as u64));
                    let result = apply(&edit, large, vector, dot);
                    prop_assert_eq!(&result, &apply(&edit, small, vector, dot));
                    versions.push(result.2);
                    result.0
                }
                _ => replicas[1 - index].small.delta(vector),
            };
            if kind < 21 {
                check_excerpts(large, &cells, dot, now_ms);
            }
            replicas[index].merge(&cells);
            check_expiry_rows(&replicas[index].small);
        }
    }

    #[test]
    fn a_compacted_write_merges_like_the_one_with_tombstones(
        steps in vec((0..2_u8, 0..10_u8, 0..NAMES.len()), 1..30),
        is_put: bool,
    ) {
        let mut replicas = [Entity::default(), Entity::default()];
        let end_ms = steps.len() as u64 + 1;
        for (now_ms, (replica, kind, name)) in (1..).zip(steps) {
            let index = usize::from(replica);
            if kind < 8 {
                let cells = |map: MapEdit<'_>| online_cells(&map, kind, NAMES[name], now_ms);
                replicas[index] = edit(&replicas[index], replica, now_ms, cells);
            } else {
                let other = replicas[1 - index].clone();
                replicas[index].merge(&other);
            }
        }
        let [here, there] = replicas;
        let mut plain = edit(&here, 0, end_ms, |map| {
            if is_put { map.put(&patch(&change(4, "a")), None) } else { map.delete() }
        });
        let Some(cells) = OrMapView::new(&plain).compacted_write(dot(0, end_ms)) else {
            // A put leaves only conflicts.
            prop_assert!(!is_put || MapConflicts::new(&plain, end_ms).count() > 0);
            return Ok(());
        };
        prop_assert!(cells.iter().all(|cell| cell.check().is_ok()));
        let mut compacted = merged(&here, &cells);
        plain.merge(&there);
        compacted.merge(&there);
        for now_ms in [end_ms, end_ms + 9] {
            let read = |entity| {
                let map = Map::read(entity, now_ms).map(|map| (map.to_json(), map.expires_ms));
                (map, MapConflicts::new(entity, now_ms).count())
            };
            prop_assert_eq!(read(&compacted), read(&plain));
        }
    }
}
