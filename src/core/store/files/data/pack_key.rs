//! The keys in `data.redb`. They let a look-up find its pack with one read of a leaf.
//!
//! A pack fills a leaf, and has the key of its first row. Between two leaves, redb stores a
//! *separator*, which is often the key of the left one. Then the search for each further row of
//! that pack first reads the right leaf. This type puts the separator just below the right key.
//! For redb it is the same type as `&[u8]`, so files with either kind of separator work.

use std::{borrow::Cow, cmp::Ordering};

use redb::{Key, TypeName, Value};

/// The number of bytes that a separator has at most after the common beginning of its two keys.
const MAX_DISTINCT_BYTES: usize = 4;

/// Bytes in their natural order.
#[derive(Debug)]
pub(crate) struct PackKey;

impl Value for PackKey {
    type SelfType<'a> = &'a [u8];
    type AsBytes<'a> = &'a [u8];

    fn fixed_width() -> Option<usize> {
        None
    }

    fn from_bytes<'a>(data: &'a [u8]) -> &'a [u8]
    where
        Self: 'a,
    {
        data
    }

    fn as_bytes<'a, 'b: 'a>(value: &'a &'b [u8]) -> &'a [u8]
    where
        Self: 'b,
    {
        value
    }

    fn type_name() -> TypeName {
        <&[u8]>::type_name()
    }
}

impl Key for PackKey {
    fn compare(one: &[u8], other: &[u8]) -> Ordering {
        // The partition often decides, which saves a call of `memcmp`.
        one.first().cmp(&other.first()).then_with(|| one.cmp(other))
    }

    fn separator<'a>(left: &'a [u8], right: &'a [u8]) -> Cow<'a, [u8]> {
        let length = common_length(left, right) + MAX_DISTINCT_BYTES;
        let below = match right {
            _ if length < right.len() => right[..length].to_vec(),
            [start @ .., 0] | start @ [] => start.to_vec(),
            [start @ .., last] => [start, &[last - 1, u8::MAX]].concat(),
        };
        Cow::Borrowed(left).max(below.into())
    }
}

/// Returns the number of bytes with which both begin.
pub(crate) fn common_length(one: &[u8], other: &[u8]) -> usize {
    let pairs = one.iter().zip(other);
    pairs.take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop::sample::select(&[0, 1, 2, u8::MAX][..]), 0..8)
    }

    proptest! {
        #[test]
        fn a_separator_is_between_its_keys(keys in prop::collection::btree_set(key(), 2..20)) {
            for (left, right) in keys.iter().zip(keys.iter().skip(1)) {
                let separator = PackKey::separator(left, right);
                prop_assert!((&left[..]..&right[..]).contains(&&*separator));
            }
        }
    }

    #[test]
    fn the_last_row_of_a_pack_is_not_above_the_separator() {
        for [first, last, next] in [["k10", "k18", "k19"], ["k1aaaaaa", "k2bazzzz", "k2bbbbbb"]] {
            assert!(last.as_bytes() <= &*PackKey::separator(first.as_bytes(), next.as_bytes()));
        }
    }
}
