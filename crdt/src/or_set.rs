//! The observed-remove set.

use std::borrow::Borrow;

use serde::{Deserialize, Serialize};

use crate::{LwwMap, Replica, traits::forward_to_field};

/// A set in which an insertion wins over a concurrent removal.
///
/// ```
/// use grapevine_crdt::{Crdt, OrSet, Replica};
///
/// let (mut ann, mut bob) = (Replica::new(|| 1), Replica::new(|| 2));
/// let mut here = OrSet::new();
/// here.insert(&mut ann, "milk");
/// let mut there = here.clone();
/// here.insert(&mut ann, "milk");
/// there.remove(&mut bob, "milk");
/// there.merge(&here);
/// assert!(there.contains("milk"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(deserialize = "T: Ord + Deserialize<'de>"))]
pub struct OrSet<T>(LwwMap<T, ()>);

forward_to_field!(OrSet<T>, T: Ord);

impl<T: Ord + Clone> OrSet<T> {
    /// Adds a member.
    pub fn insert(&mut self, replica: &mut Replica, member: T) {
        self.0.insert(replica, member, ());
    }

    /// Removes a member. Returns true if it was in the set.
    pub fn remove<Q: Ord + ?Sized>(&mut self, replica: &mut Replica, member: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.0.remove(replica, member)
    }

    /// Returns true if the set has this member.
    pub fn contains<Q: Ord + ?Sized>(&self, member: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.0.get(member).is_some()
    }

    /// Returns the members, sorted.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(member, ())| member)
    }
}
