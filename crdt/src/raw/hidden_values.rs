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

/// A hash of each name of a path. If two names have the same hash, a value stays without need.
type PathHash = Vec<[u8; 2]>;

/// The conflicts of one entity, each with its write and its path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HiddenValues {
    values: BTreeSet<(Origin, Seq, PathHash)>,
    is_truncated: bool,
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
            .paths_of(original)
            .map(|path| (duplicate.replica.into(), duplicate.seq, path.clone()))
            .collect();
        self.values.extend(values);
    }

    /// Says that each of these `writes` may be a duplicate of any value.
    pub fn add_possible_duplicates(&mut self, writes: &BTreeSet<Dot>) {
        let paths: BTreeSet<_> = self.values.iter().map(|(.., path)| path.clone()).collect();
        for dot in writes {
            let values = paths
                .iter()
                .map(|path| (dot.replica.into(), dot.seq, path.clone()));
            self.values.extend(values);
        }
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
        self.paths_of(dot).any(|hidden| overlaps(hidden, &path))
    }

    /// Like [`Self::contains`], for any write. The empty path is the whole entity.
    pub(crate) fn may_overlap<'n>(&self, path: impl IntoIterator<Item = &'n str>) -> bool {
        let path = hash(path);
        let mut values = self.values.iter();
        self.is_truncated || values.any(|(.., hidden)| overlaps(hidden, &path))
    }

    fn paths_of(&self, dot: Dot) -> impl Iterator<Item = &PathHash> {
        let write = (Origin::from(dot.replica), dot.seq);
        self.values
            .range((write.0, write.1, PathHash::new())..)
            .take_while(move |(origin, seq, _)| (*origin, *seq) == write)
            .map(|(.., path)| path)
    }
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
