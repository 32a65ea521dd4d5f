//! The observed-remove set. Like the sets of `std`, it is a map without values.

use std::{borrow::Borrow, fmt, ops::RangeBounds};

use serde::{Deserialize, Serialize};

use crate::{DocumentWriter, LwwMap, impl_crdt};

/// A set in which an insertion wins over a concurrent removal.
///
/// ```
/// use grapevine_crdt::{Document, OrSet, Replica};
///
/// let mut ann = Replica::new(|| 1_000);
/// let mut bob = Replica::new(|| 2_000);
/// let mut here = Document::<OrSet<&str>>::new();
/// here.edit(&mut ann, |list, writer| list.insert(writer, "milk"));
/// let mut there = here.clone();
/// here.edit(&mut ann, |list, writer| list.insert(writer, "milk"));
/// there.edit(&mut bob, |list, writer| list.remove(writer, "milk"));
/// there.merge(&here);
/// assert!(there.contains("milk"));
/// ```
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
#[serde(bound(serialize = "T: Ord + Clone + Serialize"))]
#[serde(bound(deserialize = "T: Ord + Clone + Deserialize<'de>"))]
pub struct OrSet<T> {
    members: LwwMap<T, ()>,
}

impl_crdt!(OrSet<T> { members } where T: Ord + Clone);

impl<T: Ord + Clone> OrSet<T> {
    /// Adds a member. Returns true if it was not in the set.
    pub fn insert(&mut self, writer: &mut DocumentWriter<'_>, member: T) -> bool {
        self.members.insert(writer, member, ()).is_none()
    }

    /// Adds each of these members.
    pub fn extend(
        &mut self,
        writer: &mut DocumentWriter<'_>,
        members: impl IntoIterator<Item = T>,
    ) {
        for member in members {
            self.insert(writer, member);
        }
    }

    /// Removes a member. Returns true if it was in the set.
    pub fn remove<Q: Ord + ?Sized>(&mut self, writer: &mut DocumentWriter<'_>, member: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.members.remove(writer, member).is_some()
    }

    /// Removes the members for which `keep` returns false.
    pub fn retain(&mut self, writer: &mut DocumentWriter<'_>, mut keep: impl FnMut(&T) -> bool) {
        self.members.retain(writer, |member, ()| keep(member));
    }

    /// Removes all members. Concurrent insertions stay.
    pub fn clear(&mut self, writer: &mut DocumentWriter<'_>) {
        self.members.clear(writer);
    }

    /// Returns true if the set has this member.
    pub fn contains<Q: Ord + ?Sized>(&self, member: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.members.contains_key(member)
    }

    /// Returns true if `other` has all members of this set.
    #[must_use]
    pub fn is_subset(&self, other: &Self) -> bool {
        self.iter().all(|member| other.contains(member))
    }

    /// Returns the members that `other` has too, sorted.
    pub fn intersection(&self, other: &Self) -> impl Iterator<Item = &T> {
        self.iter().filter(|member| other.contains(*member))
    }

    /// Returns the members that `other` lacks, sorted.
    pub fn difference(&self, other: &Self) -> impl Iterator<Item = &T> {
        self.iter().filter(|member| !other.contains(*member))
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns true if the set has no member.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the members, sorted.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.members.keys()
    }

    /// Returns the members in a range, like `BTreeSet::range`.
    pub fn range<Q: Ord + ?Sized>(
        &self,
        range: impl RangeBounds<Q>,
    ) -> impl DoubleEndedIterator<Item = &T>
    where
        T: Borrow<Q>,
    {
        self.members.range(range).map(|(member, ())| member)
    }
}

impl<T> Default for OrSet<T> {
    fn default() -> Self {
        Self {
            members: LwwMap::default(),
        }
    }
}

impl<T: Ord + Clone + fmt::Debug> fmt::Debug for OrSet<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self).finish()
    }
}

impl<T: Ord + Clone> PartialEq for OrSet<T> {
    fn eq(&self, other: &Self) -> bool {
        self.members == other.members
    }
}

impl<T: Ord + Clone> Eq for OrSet<T> {}

impl<'a, T: Ord + Clone> IntoIterator for &'a OrSet<T> {
    type Item = &'a T;
    type IntoIter = Box<dyn DoubleEndedIterator<Item = Self::Item> + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}
