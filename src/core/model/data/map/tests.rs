mod large;
mod members;

use grapevine_crdt::raw::{Dot, Entity, FieldCell, ReplicaId, Seq, Timestamp};
use proptest::{
    collection::{btree_map, vec},
    prelude::*,
};
use serde_json::{Value, json};

use super::*;
use crate::{
    data::conflict::{Conflict, Settlement},
    merged,
};

#[test]
fn any_bytes_are_kept_and_shown_in_json() {
    for (bytes, expected) in [
        (&b"text"[..], json!("text")),
        (b"5", json!("5")),
        (&[0xff, 0], json!({"$base64": "/wA="})),
    ] {
        let value = FieldValue::Bytes(bytes.to_vec());
        assert_eq!(value.to_json(), expected);
        assert_eq!(FieldValue::from_json(expected), Ok(value.clone()));
        assert_eq!(FieldValue::decode(&value.encode()), Some(value.clone()));
        assert_eq!(value.into_bytes(), bytes);
    }
    assert_eq!(
        FieldValue::from_json(json!({"$base64": 7})),
        Err(InvalidMap::Base64)
    );
    assert_eq!(
        FieldValue::from_json(Value::Null),
        Ok(FieldValue::Json(Value::Null))
    );
    assert_eq!(
        FieldValue::Json(json!({"a": [1]})).into_bytes(),
        br#"{"a":[1]}"#
    );
}

fn dot(replica: u8, seq: u64) -> Dot {
    Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq))
}

/// Returns `entity` after a write of `replica` at `now_ms`.
fn edit(
    entity: &Entity,
    replica: u8,
    now_ms: u64,
    cells: impl FnOnce(MapEdit<'_>) -> Vec<FieldCell>,
) -> Entity {
    let time = Timestamp::from_unix_ms(now_ms);
    merged(
        entity,
        &cells(MapEdit::new(entity, dot(replica, now_ms), time, now_ms)),
    )
}

fn patch(json: &Value) -> Patch {
    Patch::from_json(json.as_object().cloned().expect("an object")).expect("a valid patch")
}

fn fields(entity: &Entity) -> Value {
    let Some(map) = Map::read(entity, 0) else {
        return json!({});
    };
    let fields = map.to_json().into();
    assert_eq!(json!(map.to_response()), fields);
    fields
}

fn conflicts(entity: &Entity) -> Vec<Conflict> {
    MapConflicts::new(entity, 0)
        .iter()
        .map(|lost| lost.describe())
        .collect()
}

/// Returns `entity` after some patches of `replica`. Those of a greater replica are later.
fn apply(entity: &Entity, replica: u8, patches: &[Value]) -> Entity {
    let patches = (u64::from(replica) * 10..).zip(patches);
    patches.fold(entity.clone(), |entity, (now_ms, json)| {
        edit(&entity, replica, now_ms, |map| map.patch(&patch(json)))
    })
}

/// RFC 7396, with `$replace`.
fn patched(mut json: Value, patch: &Value) -> Value {
    let Value::Object(members) = patch else {
        return patch.clone();
    };
    if let Some(value) = members.get("$replace") {
        return value.clone();
    }
    let mut object = json.as_object_mut().map_or_default(std::mem::take);
    for (name, change) in members {
        let old = object.remove(name).unwrap_or_default();
        if !change.is_null() {
            object.insert(name.clone(), patched(old, change));
        }
    }
    object.into()
}

fn any_patch() -> impl Strategy<Value = Value> {
    let object = |member| btree_map("[1:]?", member, 0..3).prop_map(|members| json!(members));
    // With few values, replicas often write equal ones.
    let leaf = prop_oneof![Just(Value::Null), (0..3_u8).prop_map(Value::from)];
    let change = leaf.prop_recursive(3, 16, 2, move |inner| {
        let replacement = object(inner.clone()).prop_map(|value| json!({"$replace": value}));
        prop_oneof![2 => object(inner), 1 => replacement]
    });
    object(change.boxed())
}

/// Returns a map that three replicas have patched and deleted.
fn any_merged_map() -> impl Strategy<Value = Entity> {
    let step = (
        0..3_u8,
        0..9_usize,
        prop::option::weighted(0.85, any_patch()),
    );
    vec(step, 0..14).prop_map(|steps| {
        let mut entities: [Entity; 3] = Default::default();
        for (now_ms, (replica, peer, json)) in (1..).zip(steps) {
            let mut entity = entities.get(peer).cloned().unwrap_or_default();
            entity.merge(&entities[usize::from(replica)]);
            entities[usize::from(replica)] = edit(&entity, replica, now_ms, |map| {
                json.map_or_else(|| map.delete(), |json| map.patch(&patch(&json)))
            });
        }
        let [mut entity, second, third] = entities;
        entity.merge(&second);
        entity.merge(&third);
        entity
    })
}

proptest! {
    #[test]
    fn a_patch_does_to_a_merged_map_what_it_does_to_plain_json(
        entity in any_merged_map(),
        json in any_patch(),
    ) {
        let after = edit(&entity, 0, 99, |map| map.patch(&patch(&json)));
        prop_assert_eq!(fields(&after), patched(fields(&entity), &json));
    }

    #[test]
    fn choosing_shows_the_lost_value_and_dismissing_changes_no_field(entity in any_merged_map()) {
        let conflicts = conflicts(&entity);
        for conflict in &conflicts {
            let settle = |settlement| {
                edit(&entity, 0, 99, |map| map.settle(&conflict.id, settlement).expect("it exists"))
            };
            let chosen = fields(&settle(Settlement::Choose));
            let value = conflict.members.iter().try_fold(&chosen[&conflict.field], Value::get);
            // The hidden edits inside a chosen object are not settled. They can become visible.
            let has_inner_edits = conflict.lost.value.is_object() && conflicts.iter().any(|other| {
                other.field == conflict.field
                    && other.members.len() > conflict.members.len()
                    && other.members.starts_with(&conflict.members)
            });
            if has_inner_edits {
                prop_assert!(value.is_some_and(Value::is_object));
            } else {
                prop_assert_eq!(value, Some(&conflict.lost.value));
            }
            let dismissed = settle(Settlement::Dismiss);
            prop_assert_eq!(fields(&dismissed), fields(&entity));
            prop_assert!(MapConflicts::new(&dismissed, 0).count() < conflicts.len());
        }
    }

    #[test]
    fn a_map_that_is_stored_again_keeps_its_fields_and_has_conflicts_as_before(
        entity in any_merged_map(),
    ) {
        if let Some(map) = Map::read(&entity, 0) {
            let stored = edit(&entity, 0, 99, |edit| edit.put(&map.fields().collect(), None));
            prop_assert_eq!(fields(&stored), fields(&entity));
            let has_value = |entity| {
                let conflicts = MapConflicts::new(entity, 0);
                conflicts.iter().any(|lost| !lost.describe().lost.value.is_object())
            };
            prop_assert!(!has_value(&entity) || MapConflicts::new(&stored, 0).count() > 0);
        }
    }

    #[test]
    fn a_field_that_was_read_can_be_stored_again(json in any_patch()) {
        for json in [json[""].clone(), json!({"$base64": json})] {
            let stored = FieldValue::from_json(FieldValue::escape(json.clone()));
            prop_assert_eq!(stored.map(FieldValue::into_json), Ok(json));
        }
    }
}

#[test]
fn a_record_does_not_grow_with_its_puts_and_patches() {
    let record = patch(&json!({"c": {"$replace": {"a": 0, "b": 0}}}));
    let tick = patch(&json!({"c": {"a": 1, "d": {"e": 1}}}));
    let mut entity = Entity::default();
    let mut sizes = Vec::new();
    for round in 1..50 {
        entity = edit(&entity, 1, 2 * round, |map| map.put(&record, None));
        entity = edit(&entity, 2, 2 * round + 1, |map| map.patch(&tick));
        sizes.push(
            grapevine_util::codec::encode(&entity)
                .expect("a small entity")
                .len(),
        );
    }
    assert_eq!(sizes[2], sizes[48]);
}

#[test]
fn a_small_patch_cannot_make_huge_paths() {
    let members: serde_json::Map<_, _> =
        (0..999).map(|name| (name.to_string(), json!(1))).collect();
    let fields = [("a".to_owned(), json!({"b".repeat(9_999): members}))];
    let refused = Patch::from_json(fields.into_iter().collect());
    assert_eq!(refused.err(), Some(InvalidMap::LongPaths));
}

#[test]
fn a_conflict_offers_a_replacement_with_its_own_patches_and_no_others() {
    let base = apply(&Entity::default(), 1, &[json!({"s": 0})]);
    let side = |replica, name: &str| {
        let replacement = json!({"s": {"$replace": {name: 1, "by": replica}}});
        apply(&base, replica, &[replacement, json!({"s": {name: 2}})])
    };
    let mut entity = side(2, "street");
    entity.merge(&side(3, "box"));
    assert_eq!(
        conflicts(&entity)[0].lost.value,
        json!({"street": 2, "by": 2})
    );
}

#[test]
fn choosing_a_value_does_not_create_the_visible_objects_above_it() {
    let base = apply(
        &Entity::default(),
        1,
        &[json!({"t": 1, "c": {"i": {"d": 0}}})],
    );
    let mut entity = apply(&base, 2, &[json!({"c": {"i": null}})]);
    entity.merge(&apply(&base, 3, &[json!({"c": {"i": {"d": 1}}})]));
    let id = &conflicts(&entity)[0].id;
    let mut chosen = edit(&entity, 4, 40, |map| {
        map.settle(id, Settlement::Choose).expect("it exists")
    });
    chosen.merge(&apply(&entity, 5, &[json!({"c": null})]));
    assert_eq!(fields(&chosen), json!({"t": 1}));
}

#[test]
fn dismissing_a_member_of_two_equal_objects_makes_no_new_conflict() {
    let side = |replica, json| apply(&Entity::default(), replica, &[json]);
    let object = json!({"s": {"$replace": {"a": 1, "b": 1}}});
    let mut entity = side(1, object.clone());
    entity.merge(&side(2, object));
    entity.merge(&side(3, json!({"s": {"a": 2}})));
    let id = &conflicts(&entity)[0].id;
    let dismissed = edit(&entity, 4, 40, |map| {
        map.settle(id, Settlement::Dismiss).expect("it exists")
    });
    assert_eq!(fields(&dismissed), json!({"s": {"a": 2, "b": 1}}));
    assert_eq!(conflicts(&dismissed).len(), 0);
}
