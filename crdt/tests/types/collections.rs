//! On one copy, maps and sets behave like those of `std`.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::{Document, GCounter, LwwMap, OrMap, OrSet, Replica};

#[test]
fn a_map_has_the_methods_of_a_btree_map() {
    Document::<LwwMap<u8, char>>::new().edit(&mut Replica::new(|| 1), |map, writer| {
        let mut expected: BTreeMap<_, _> = (1..=5).zip('a'..).collect();
        map.extend(writer, expected.clone());
        assert_eq!(map.insert(writer, 1, 'z'), expected.insert(1, 'z'));
        assert_eq!(map.remove(writer, &2), expected.remove(&2));
        assert_eq!(map.remove(writer, &2), None);
        map.retain(writer, |_, value| *value != 'd');
        expected.retain(|_, value| *value != 'd');
        assert_eq!((map.len(), map[&1]), (3, 'z'));
        assert!(map.keys().rev().eq(expected.keys().rev()));
        assert!(map.values().eq(expected.values()));
        assert!(map.range(2..5).eq(expected.range(2..5)));
        assert_eq!(format!("{map:?}"), format!("{expected:?}"));
        map.clear(writer);
        assert!(map.is_empty());
    });
}

#[test]
fn a_set_has_the_methods_of_a_btree_set() {
    Document::<OrSet<u8>>::new().edit(&mut Replica::new(|| 1), |set, writer| {
        set.extend(writer, 1..=4);
        assert!(set.insert(writer, 5) && !set.insert(writer, 5));
        assert!(set.remove(writer, &2) && !set.remove(writer, &2));
        set.retain(writer, |member| *member != 4);
        assert!(set.range(2..).eq(&[3, 5]));
        let mut other = Document::<OrSet<u8>>::new();
        other.edit(&mut Replica::new(|| 1), |other, writer| {
            other.insert(writer, 3)
        });
        assert!(other.is_subset(set) && !set.is_subset(&other));
        assert!(set.intersection(&other).eq(&[3]) && set.difference(&other).eq(&[1, 5]));
        assert_eq!(
            format!("{set:?}"),
            format!("{:?}", BTreeSet::from([1, 3, 5]))
        );
        set.clear(writer);
        assert!(set.is_empty());
    });
}

#[test]
fn a_removed_key_begins_with_an_empty_value() {
    Document::<OrMap<&str, GCounter>>::new().edit(&mut Replica::new(|| 1), |calls, writer| {
        calls.update(writer, "Ada").increment(writer, 5);
        assert_eq!(
            calls.get_mut(writer, "Ada").map(|counter| counter.value()),
            Some(5)
        );
        assert!(calls.remove(writer, "Ada"));
        assert!(calls.get_mut(writer, "Ada").is_none());
        assert_eq!(calls.update(writer, "Ada").value(), 0);
    });
}
