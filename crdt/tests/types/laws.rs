//! The laws of merging hold for the whole state, with its tombstones, also if copies have gaps.

use grapevine_crdt::{Document, Replica};
use proptest::prelude::*;

use crate::{
    encode,
    sample::{Change, Folder, changes},
};

#[derive(Clone, Debug)]
enum Step {
    /// Any replica changes any copy.
    Edit {
        copy: usize,
        replica: usize,
        change: Change,
    },
    /// The delta may have been made for another copy, so it can leave a gap.
    Send {
        from: usize,
        made_for: usize,
        to: usize,
    },
}

pub(crate) fn three_copies() -> impl Strategy<Value = [Document<Folder>; 3]> {
    let edit = (0..3_usize, 0..3_usize, changes()).prop_map(|(copy, replica, change)| Step::Edit {
        copy,
        replica,
        change,
    });
    let send = prop::array::uniform3(0..3_usize).prop_map(|[from, made_for, to]| Step::Send {
        from,
        made_for,
        to,
    });
    prop::collection::vec(prop_oneof![edit, send], 0..60).prop_map(|history| {
        let mut replicas = [(1, 0), (2, 0), (3, 9_000)]
            .map(|(seed, now_ms)| Replica::with_seed(seed, move || now_ms));
        let mut copies: [Document<Folder>; 3] = Default::default();
        for step in history {
            match step {
                Step::Edit {
                    copy,
                    replica,
                    change,
                } => copies[copy].edit(&mut replicas[replica], |root, writer| {
                    change.apply(root, writer);
                }),
                Step::Send { from, made_for, to } => {
                    let delta = copies[from].delta(copies[made_for].version());
                    copies[to].merge(&delta);
                }
            }
        }
        copies
    })
}

fn merged(one: &Document<Folder>, other: &Document<Folder>) -> Document<Folder> {
    let mut merged = one.clone();
    merged.merge(other);
    merged
}

proptest! {
    #[test]
    fn merging_is_idempotent_commutative_and_associative([a, b, c] in three_copies()) {
        prop_assert_eq!(encode(&merged(&a, &a)), encode(&a));
        prop_assert_eq!(encode(&merged(&a, &b)), encode(&merged(&b, &a)));
        let left_first = merged(&merged(&a, &b), &c);
        prop_assert_eq!(encode(&merged(&a, &merged(&b, &c))), encode(&left_first));
    }

    #[test]
    fn a_delta_has_the_effect_of_the_whole_copy([a, b, c] in three_copies()) {
        prop_assert_eq!(encode(&merged(&a, &b.delta(a.version()))), encode(&merged(&a, &b)));
        let all = merged(&merged(&a, &b), &c);
        prop_assert_eq!(encode(&all.delta(all.version())), encode(&Document::<Folder>::new()));
    }

    #[test]
    fn a_merge_says_whether_it_changed_the_copy([mut a, b, _] in three_copies()) {
        let before = encode(&a);
        let has_changed = a.merge(&b);
        prop_assert_eq!(has_changed, encode(&a) != before);
        prop_assert!(!a.merge(&b));
    }

    #[test]
    fn an_old_copy_catches_up_after_a_compaction([mut old, b, c] in three_copies()) {
        let expected = merged(&merged(&old, &b), &c);
        let mut compacted = expected.clone();
        compacted.compact([])?;
        prop_assert!(!compacted.merge(&old));
        old.merge(&compacted.delta(old.version()));
        prop_assert_eq!([&old, &compacted], [&expected; 2]);
    }
}
