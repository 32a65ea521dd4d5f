//! Deltas have the size of their changes, and compacted documents the size of their content.

use std::{cell::Cell, cmp::Ordering};

use grapevine_crdt::{Document, LwwMap, OrSet, Replica};

use crate::{encode, sample::Folder};

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_delta_after_a_thousand_starts_is_as_small_as_after_two() {
    let mut document = Document::<Folder>::new();
    let mut sizes = Vec::new();
    for seed in 0..1_000 {
        let before = document.version().clone();
        document.edit(&mut Replica::with_seed(seed, || 1), |root, writer| {
            let folder = root.children.update(writer, true);
            folder.settings.insert(writer, true, 7);
            folder.visits.increment(writer, 1);
            folder.balance.reset(writer);
            folder.balance.add(writer, 1);
        });
        sizes.push(encode(&document.delta(&before)).len());
    }
    assert_eq!(sizes[999], sizes[1]);
}

#[test]
fn a_compacted_document_keeps_nothing_of_what_was_removed() {
    let mut document = Document::<Folder>::new();
    document.edit(&mut Replica::new(|| 1), |root, writer| {
        let folder = root.children.update(writer, true);
        folder.visits.increment(writer, 1);
        folder.tags.insert(writer, true);
    });
    document.edit(&mut Replica::new(|| 1), |root, writer| {
        root.children.remove(writer, &true)
    });
    let other = document.clone();
    document.compact([other.version()]).expect("both are equal");
    assert_eq!(encode(&*document), encode(&Folder::default()));
}

#[test]
fn a_set_is_small_after_many_additions_and_removals() {
    let mut replica = Replica::new(|| 1);
    let mut set = Document::<OrSet<u32>>::new();
    for member in 0..10_000 {
        set.edit(&mut replica, |set, writer| set.insert(writer, member));
        set.edit(&mut replica, |set, writer| set.remove(writer, &member));
    }
    set.compact([]).expect("there is no other copy");
    assert!(encode(&set).len() < 50);
}

thread_local! {
    static KEY_OPERATIONS: Cell<usize> = const { Cell::new(0) };
}

/// A key that counts its comparisons.
#[derive(Clone, PartialEq, Eq)]
struct Key(u32);

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        KEY_OPERATIONS.set(KEY_OPERATIONS.get() + 1);
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[test]
fn one_change_is_sent_and_merged_without_looking_up_the_other_keys() {
    let mut replica = Replica::new(|| 1);
    let mut here = Document::<LwwMap<Key, u32>>::new();
    here.edit(&mut replica, |map, writer| {
        map.extend(writer, (0..10_000).map(|key| (Key(key), 0)));
    });
    let mut there = here.clone();
    here.edit(&mut replica, |map, writer| map.insert(writer, Key(7), 1));
    KEY_OPERATIONS.set(0);
    assert!(there.merge(&here.delta(there.version())));
    assert!(KEY_OPERATIONS.get() < 100);
}
