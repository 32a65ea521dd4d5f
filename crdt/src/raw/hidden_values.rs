//! Names the values that were conflicts when a client read an entity.
//!
//! For example, a field shows Ann's text, and Bob's text is a conflict. A reader has observed both
//! writes, but the person saw only one. So the person's edit must not cancel Bob's text.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::raw::{Dot, MAX_CONFLICTS, Origin, Seq};

/// Maximum number of values that a version lists. The conflicts of one path fit.
const MAX_LISTED: usize = 128;
const _: () = assert!(MAX_LISTED >= MAX_CONFLICTS);

/// If two names have the same hash, a value stays without need.
type NameHash = [u8; 2];

/// A hash of each name of a path. In their order, the paths below a path follow it directly.
type PathHash = Vec<NameHash>;

/// The conflicts of one entity, each with its write and its path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HiddenValues {
    values: BTreeSet<(Origin, Seq, PathHash)>,
    is_truncated: bool,
    /// Only the edit that uses a version has these, so they are no part of it.
    #[serde(skip)]
    possible: Option<Box<PossibleDuplicates>>,
}

/// Each of the writes may have a value at each of the paths. A list of the pairs would be long.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PossibleDuplicates {
    writes: BTreeSet<Dot>,
    paths: BTreeSet<PathHash>,
}

impl HiddenValues {
    /// Adds the value that the write `dot` has stored at `path`.
    pub fn insert<'n>(&mut self, dot: Dot, path: impl IntoIterator<Item = &'n str>) {
        self.values
            .insert((dot.replica.into(), dot.seq, hash(path)));
    }

    /// Adds all values of `other`.
    pub fn append(&mut self, mut other: Self) {
        self.values.append(&mut other.values);
    }

    /// Says that the write `duplicate` has stored the same values as `original`.
    pub fn add_duplicate(&mut self, original: Dot, duplicate: Dot) {
        let values: Vec<_> = self
            .paths_from(original, PathHash::new())
            .map(|path| (duplicate.replica.into(), duplicate.seq, path.clone()))
            .collect();
        self.values.extend(values);
        if let Some(possible) = &mut self.possible
            && possible.writes.contains(&original)
        {
            possible.writes.insert(duplicate);
        }
    }

    /// Says that each of these `writes` may be a duplicate of any value that is listed now. It
    /// replaces the writes of an earlier call.
    pub fn add_possible_duplicates(&mut self, writes: BTreeSet<Dot>) {
        let paths = self.values.iter().map(|(.., path)| path.clone()).collect();
        self.possible = Some(Box::new(PossibleDuplicates { writes, paths }));
    }

    /// Returns true if the entity had no conflict.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && !self.is_truncated
    }

    /// Forgets the values beyond a limit, so that the others fit into a token.
    pub fn truncate(&mut self) {
        while self.values.len() > MAX_LISTED {
            self.values.pop_last();
            self.is_truncated = true;
        }
    }

    /// Returns true if the entity had more conflicts than these.
    #[must_use]
    pub const fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// Returns true if the write `dot` has a hidden value at `path`, above it, or below it.
    pub fn contains<'n>(&self, dot: Dot, path: impl IntoIterator<Item = &'n str>) -> bool {
        if self.values.is_empty() {
            return false;
        }
        let path = hash(path);
        has_overlap(&path, |first| self.paths_from(dot, first).next())
            || self.possible.as_ref().is_some_and(|possible| {
                possible.writes.contains(&dot)
                    && has_overlap(&path, |first| possible.paths.range(first..).next())
            })
    }

    /// Like [`Self::contains`], for any write. The empty path is the whole entity.
    ///
    /// It visits each value, so call it only for the short list of a version.
    pub(crate) fn may_overlap<'n>(&self, path: impl IntoIterator<Item = &'n str>) -> bool {
        let path = hash(path);
        let mut values = self.values.iter();
        self.is_truncated || values.any(|(.., hidden)| overlaps(hidden, &path))
    }

    /// Returns the paths of the write `dot` in their order, from `first` on.
    fn paths_from(&self, dot: Dot, first: PathHash) -> impl Iterator<Item = &PathHash> {
        let write = (Origin::from(dot.replica), dot.seq);
        self.values
            .range((write.0, write.1, first)..)
            .take_while(move |(origin, seq, _)| (*origin, *seq) == write)
            .map(|(.., path)| path)
    }
}

/// Returns true if a sorted set has `path`, or a path above or below it. `search` returns the least
/// path of the set that is not less than its argument.
fn has_overlap<'a>(path: &[NameHash], search: impl Fn(PathHash) -> Option<&'a PathHash>) -> bool {
    let mut parents = (0..path.len()).map(|depth| &path[..depth]);
    search(path.to_vec()).is_some_and(|found| found.starts_with(path))
        || parents
            .any(|parent| search(parent.to_vec()).is_some_and(|found| found.as_slice() == parent))
}

fn overlaps(one: &PathHash, other: &PathHash) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// FNV-1a of each name, folded to 16 bits. Clients store the result, so it must never change.
fn hash<'n>(path: impl IntoIterator<Item = &'n str>) -> PathHash {
    let hash_name = |name: &str| {
        let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
            (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
        });
        let bytes = hash.to_be_bytes();
        [bytes[0] ^ bytes[2], bytes[1] ^ bytes[3]]
    };
    path.into_iter().map(hash_name).collect()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::raw::ReplicaId;

    proptest! {
        #[test]
        fn a_search_finds_the_values_that_a_scan_finds(
            values in vec((0..3_u64, vec("[ab]", 0..4)), 0..6),
            possible in 0..4_u64,
            (seq, path) in (0..3_u64, vec("[ab]", 0..4)),
        ) {
            let dot = |seq| Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq));
            let mut hidden = HiddenValues::default();
            for (seq, path) in &values {
                hidden.insert(dot(*seq), path.iter().map(String::as_str));
            }
            hidden.add_possible_duplicates([dot(possible)].into());
            let expected = values.iter().any(|(write, other)| {
                (*write == seq || possible == seq)
                    && (path.starts_with(other) || other.starts_with(&path))
            });
            prop_assert_eq!(hidden.contains(dot(seq), path.iter().map(String::as_str)), expected);
        }
    }
}
