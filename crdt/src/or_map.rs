//! The observed-remove map, whose values are CRDTs.

use std::borrow::Borrow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    Crdt, DocumentWriter, LwwRegister, impl_crdt,
    indexed_map::{IndexedMap, MapEntry},
    map_methods::impl_map,
};

/// A map whose values merge. They can be counters, other maps, or your own structs of CRDTs.
///
/// A removal cancels only the changes that its copy has. If another copy changes the value at the
/// same time, the key stays, and its value has only that change.
///
/// ```
/// use grapevine_crdt::{Document, GCounter, OrMap, Replica};
///
/// let mut ann = Replica::new(|| 1_000);
/// let mut bob = Replica::new(|| 2_000);
/// let mut here = Document::<OrMap<&str, GCounter>>::new();
/// here.edit(&mut ann, |calls, writer| calls.update(writer, "Ada").increment(writer, 5));
/// let mut there = here.clone();
/// here.edit(&mut ann, |calls, writer| calls.update(writer, "Ada").increment(writer, 3));
/// there.edit(&mut bob, |calls, writer| calls.update(writer, "Ada").increment(writer, 2));
/// here.merge(&there);
/// assert_eq!(here["Ada"].value(), 10);
/// ```
pub struct OrMap<K, V> {
    entries: IndexedMap<K, NestedEntry<V>>,
}

#[derive(Default, Serialize, Deserialize)]
struct NestedEntry<V> {
    /// Each update sets this register. So the key exists even while its value is empty.
    presence: LwwRegister<()>,
    value: V,
}

impl_crdt!(NestedEntry<V> { presence, value } where V: Crdt);

impl<V: Crdt> MapEntry for NestedEntry<V> {
    type Value = V;

    fn value(&self) -> Option<&V> {
        (!self.is_cleared()).then_some(&self.value)
    }
}

impl<K: Ord + Clone, V: Crdt> OrMap<K, V> {
    /// Returns the value of a key for a change. A missing key is added with an empty value.
    ///
    /// The call itself is a change, which keeps the key against a concurrent removal.
    pub fn update(&mut self, writer: &mut DocumentWriter<'_>, key: K) -> &mut V {
        let (entry, _) = self
            .entries
            .edit(writer, key, |entry, writer| entry.presence.set(writer, ()));
        &mut entry.value
    }

    /// Like [`Self::update`], but returns `None` for a missing key.
    pub fn get_mut<Q: Ord + ?Sized>(
        &mut self,
        writer: &mut DocumentWriter<'_>,
        key: &Q,
    ) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let key = self.entries.live_key(key)?;
        Some(self.update(writer, key))
    }

    /// Removes a key. Returns true if it had a value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, writer: &mut DocumentWriter<'_>, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let Some(key) = self.entries.live_key(key) else {
            return false;
        };
        self.entries.edit(writer, key, NestedEntry::clear);
        true
    }
}

impl_crdt!(OrMap<K, V> { entries } where K: Ord + Clone, V: Crdt);
impl_map!(OrMap, Crdt);

impl<K: Ord + Clone + Serialize, V: Crdt + Serialize> Serialize for OrMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.entries.entries())
    }
}

impl<'de, K, V> Deserialize<'de> for OrMap<K, V>
where
    K: Ord + Clone + Deserialize<'de>,
    V: Crdt + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut entries = IndexedMap::default();
        for (key, entry) in Vec::deserialize(deserializer)? {
            entries.merge_entry(key, entry);
        }
        Ok(Self { entries })
    }
}
