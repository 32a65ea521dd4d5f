//! A read of some members of a guard gives the same roles as a read of all.

use super::{large::padded, *};
use crate::{FolderMembers, MemberRole};

const NAMES: [&str; 3] = ["sub:ann", "sub:bob", "sub:eve"];

#[test]
fn the_role_of_one_member_decodes_no_other_member() {
    let names = ["sub:7".to_owned(), "sub:nobody".to_owned()];
    let roles = |count| -> Value { (0..count).map(|id| (format!("sub:{id}"), "read")).collect() };
    let empty = Entity::default();
    let put = |count| {
        let fields = patch(&json!({"members": {"$replace": roles(count)}}));
        edit(&empty, 0, 1, |map| map.put(&fields, None))
    };
    let patched = apply(&empty, 1, &[json!({"members": roles(300)})]);
    for guard in [put(100), put(4_000), patched] {
        let map = Map::read(&guard, 0).expect("the guard exists");
        let (members, _) = map.with_conflicts("members", Some(&names));
        assert_eq!(members, json!({"sub:7": "read"}));
        assert_eq!(
            FolderMembers::role_of(&guard, &names, 0),
            Some(MemberRole::Read)
        );
    }
}

/// Returns the raised and the lowered members.
fn changes([before, after]: &[FolderMembers; 2]) -> [Vec<String>; 2] {
    [(after, before), (before, after)].map(|(one, other)| one.above(other).cloned().collect())
}

#[test]
fn the_check_of_one_new_member_decodes_no_other_member() {
    let roles: Value = (0..300).map(|id| (format!("sub:{id}"), "read")).collect();
    let added = patch(&json!({"members": {"sub:new": "write"}}));
    for members in [json!({"$replace": roles}), roles] {
        let before = apply(&Entity::default(), 1, &[json!({"members": members})]);
        let cells =
            MapEdit::new(&before, dot(2, 9), Timestamp::from_unix_ms(9), 9).patch_guard(&added);
        let after = merged(&before, &cells);
        let excerpt = Excerpt::from_members("members", [&before, &after], &cells, 9);
        let record = ProposedRecord::new(&after, dot(2, 9), &excerpt, 9);
        assert_eq!(record.json, json!({"members": {"sub:new": "write"}}));
    }
}

#[test]
fn a_write_that_makes_a_guard_large_or_small_changes_no_member() {
    let small = apply(
        &Entity::default(),
        1,
        &[json!({"members": {"sub:bob": "read"}})],
    );
    let write = |guard, now_ms, notes| {
        edit(guard, 2, now_ms, |map| {
            map.patch(&patch(&json!({"notes": notes})))
        })
    };
    let large = write(&small, 8, json!("x".repeat(70_000)));
    let emptied = write(&large, 9, Value::Null);
    assert!(large.is_large() && !small.is_large() && !emptied.is_large());
    for (before, after) in [(&small, &large), (&large, &emptied)] {
        let members = FolderMembers::read_change(before, after, 9);
        assert!(changes(&members).iter().all(Vec::is_empty), "{members:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_member_has_the_same_role_alone_as_among_all_members(
        steps in vec((0..3_u8, 0..14_u8, 0..NAMES.len(), vec(0..4_usize, NAMES.len())), 1..16),
    ) {
        let mut replicas = [Entity::default(), Entity::default(), Entity::default()];
        for (now_ms, (replica, kind, name, roles)) in (1..).zip(steps) {
            let role = |index: usize| [Some("none"), Some("read"), Some("write"), None][roles[index]];
            let all: Value = (0..NAMES.len()).filter_map(|index| Some((NAMES[index], role(index)?))).collect();
            let whole = patch(&json!({"members": {"$replace": all}}));
            let other = replicas[name].clone();
            let guard = &mut replicas[usize::from(replica)];
            let before = guard.clone();
            *guard = edit(guard, replica, now_ms, |map| match kind {
                0 => map.put(&whole, None),
                1 | 2 => map.patch(&whole),
                3 => map.delete(),
                4 => map.expire(Some(now_ms + 4)),
                5 => map.patch(&patch(&json!({"members": role(0)}))),
                6..10 => map.patch_guard(&patch(&json!({"members": {NAMES[name]: role(0)}}))),
                _ => other.delta(&[].into_iter().collect()),
            });
            let members = FolderMembers::read(guard, now_ms);
            if kind < 10 {
                let whole = [FolderMembers::read(&before, now_ms), FolderMembers::read(guard, now_ms)];
                // A write can make a guard large, or small again.
                for [before, after] in [[&before, &*guard], [&padded(&before), guard], [&before, &padded(guard)]] {
                    prop_assert_eq!(changes(&FolderMembers::read_change(before, after, now_ms)), changes(&whole));
                }
            }
            let large = padded(guard);
            for names in NAMES.map(|name| [name.to_owned()]) {
                let expected = members.highest_role(&names);
                prop_assert_eq!(FolderMembers::role_of(guard, &names, now_ms), expected);
                prop_assert_eq!(FolderMembers::role_of(&large, &names, now_ms), expected);
            }
        }
    }
}
