//! The laws of merging hold for the whole state, with its tombstones, also if copies have gaps.

use grapevine_crdt::{Crdt, Document, Replica};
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
    fn nothing_hidden_outlives_a_clearing([a, b, c] in three_copies()) {
        let mut all = merged(&merged(&a, &b), &c);
        all.edit(&mut Replica::new(|| 1), Crdt::clear);
        all.compact([])?;
        prop_assert_eq!(all.dots().count(), 0);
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

#[test]
fn a_removal_keeps_an_earlier_change_whose_delta_is_late() {
    let mut ann = Replica::new(|| 1);
    let mut here = Document::<Folder>::new();
    let mut there = here.clone();
    here.edit(&mut ann, |root, writer| {
        root.children.update(writer, true).name.set(writer, 7)
    });
    let late = here.clone();
    here.edit(&mut ann, |root, writer| {
        root.children.update(writer, true).tags.insert(writer, true)
    });
    there.merge(&here.delta(late.version()));
    there.edit(&mut Replica::new(|| 2), |root, writer| {
        root.children.remove(writer, &true)
    });
    there.merge(&late);
    assert_eq!(there.children[&true].name.get(), Some(&7));
    assert!(there.children[&true].tags.is_empty());
}

#[test]
fn a_wrong_clock_does_not_spread_to_other_values() {
    let mut ann = Replica::new(|| 1_000);
    let mut here = Document::<Folder>::new();
    let mut there = here.clone();
    here.edit(&mut Replica::new(|| 1 << 45), |root, writer| {
        root.tags.insert(writer, true)
    });
    here.edit(&mut ann, |root, writer| root.tags.insert(writer, true));
    here.edit(&mut ann, |root, writer| root.name.set(writer, 1));
    there.edit(&mut Replica::new(|| 2_000), |root, writer| {
        root.name.set(writer, 2)
    });
    assert_eq!(merged(&here, &there).name.get(), Some(&2));
}
