//! The last-writer-wins map.

use std::borrow::Borrow;

use serde::{Deserialize, Serialize};

use crate::{
    Replica,
    raw::OrMapView,
    state::{FIELD, NOW_MS, State},
    traits::forward_to_field,
};

/// A map whose keys merge one by one. Of concurrent values of a key, the later one wins, and the
/// others stay as conflicts. A removal cancels only the values that its copy has.
///
/// ```
/// use grapevine_crdt::{Crdt, LwwMap, Replica};
///
/// let (mut ann, mut bob) = (Replica::new(|| 1), Replica::new(|| 2));
/// let mut here = LwwMap::new();
/// here.insert(&mut ann, "password", "secret");
/// let mut there = here.clone();
/// here.clear(&mut ann);
/// there.insert(&mut bob, "theme", "dark");
/// here.merge(&there);
/// assert!(here.iter().eq([(&"theme", &"dark")]));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(deserialize = "K: Ord + Deserialize<'de>, V: Deserialize<'de>"))]
pub struct LwwMap<K, V>(State<K, V>);

forward_to_field!(LwwMap<K, V>, K: Ord, V);

impl<K: Ord + Clone, V> LwwMap<K, V> {
    /// Sets the value of a key, and settles its conflicts.
    pub fn insert(&mut self, replica: &mut Replica, key: K, value: V) {
        self.0
            .write(replica, key, Some(value), |entity, dot, time| {
                let map = OrMapView::new(entity);
                map.write(dot, time, NOW_MS).set(FIELD, Vec::new()).finish()
            });
    }

    /// Removes a key. Returns true if it had a value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, replica: &mut Replica, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let Some(key) = self.get(key).and(self.0.stored_key(key)).cloned() else {
            return false;
        };
        self.0.write(replica, key, None, |entity, dot, time| {
            OrMapView::new(entity)
                .write(dot, time, NOW_MS)
                .clear()
                .finish()
        });
        true
    }

    /// Removes all keys.
    pub fn clear(&mut self, replica: &mut Replica) {
        for key in self.0.keys().cloned().collect::<Vec<_>>() {
            self.remove(replica, &key);
        }
    }

    /// Returns the value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.values(key).first().copied()
    }

    /// Returns the values of a key that lost to a concurrent one, the latest first.
    pub fn conflicts<Q: Ord + ?Sized>(&self, key: &Q) -> impl Iterator<Item = &V>
    where
        K: Borrow<Q>,
    {
        self.0.values(key).into_iter().skip(1)
    }

    /// Returns the keys with their values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.keys().filter_map(|key| Some((key, self.get(key)?)))
    }
}
