//! The last-writer-wins map: a register for each key.
//!
//! A merge takes each key on its own, so edits of different keys never meet. Within one key:
//!
//! 1. A write or a removal cancels the values that its writer had seen.
//! 2. Of the values that remain, the one with the greatest `(timestamp, dot)` is visible. The
//!    others are conflicts.
//!
//! | key | Ann's copy | Bob's copy | merged |
//! |---|---|---|---|
//! | font | serif (9:00) | | serif |
//! | theme | light (9:05) | dark (9:10) | dark, with the conflict light |
//!
//! Neither rule depends on the order in which writes arrive, so all copies end the same.
//!
//! Source: Shapiro, Preguiça, Baquero, Zawirski, "A comprehensive study of Convergent and
//! Commutative Replicated Data Types" (INRIA RR-7506, 2011). The first rule is that of its
//! multi-value register (section 3.2.2), and the second that of its LWW register (section 3.2.1).

use std::{borrow::Borrow, collections::BTreeMap};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    Crdt, DocumentWriter, LwwRegister, Version,
    indexed_map::{IndexedMap, MapEntry},
    lww_register::Write,
    map_methods::impl_map,
    primitives::{Dot, ReplicaId, Seq, Timestamp},
    tombstones::Tombstones,
};

/// A map of plain values. Of concurrent values of a key, the later one wins, and the others stay as
/// conflicts. A removal cancels only the values that its copy has.
///
/// ```
/// use grapevine_crdt::{Document, LwwMap, Replica};
///
/// let mut ann = Replica::new(|| 1_000);
/// let mut bob = Replica::new(|| 2_000);
/// let mut here = Document::<LwwMap<&str, &str>>::new();
/// here.edit(&mut ann, |map, writer| map.insert(writer, "font", "serif"));
/// let mut there = here.clone();
/// here.edit(&mut ann, |map, writer| map.clear(writer));
/// there.edit(&mut bob, |map, writer| map.insert(writer, "theme", "dark"));
/// here.merge(&there);
/// assert!(here.iter().eq([(&"theme", &"dark")]));
///
/// // Both set the same key. Bob's clock is later.
/// here.edit(&mut ann, |map, writer| map.insert(writer, "size", "small"));
/// there.edit(&mut bob, |map, writer| map.insert(writer, "size", "large"));
/// here.merge(&there);
/// assert_eq!(here["size"], "large");
/// assert!(here.conflicts("size").eq([&"small"]));
/// ```
///
/// A counter as a value would lose concurrent counts, so that does not compile. Take an
/// [`OrMap`](crate::OrMap) for values that merge.
///
/// ```compile_fail,E0599
/// # use grapevine_crdt::{Document, GCounter, LwwMap};
/// let calls = Document::<LwwMap<String, GCounter>>::new();
/// ```
pub struct LwwMap<K, V> {
    entries: IndexedMap<K, LwwRegister<V>>,
}

impl<V: Clone> MapEntry for LwwRegister<V> {
    type Value = V;

    fn value(&self) -> Option<&V> {
        self.get()
    }
}

impl<K: Ord + Clone, V: Clone> LwwMap<K, V> {
    /// Sets the value of a key, and settles its conflicts. Returns the old value.
    pub fn insert(&mut self, writer: &mut DocumentWriter<'_>, key: K, value: V) -> Option<V> {
        let (_, old) = self
            .entries
            .edit(writer, key, |register, writer| register.set(writer, value));
        old
    }

    /// Inserts each key with its value.
    pub fn extend(
        &mut self,
        writer: &mut DocumentWriter<'_>,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) {
        for (key, value) in pairs {
            self.insert(writer, key, value);
        }
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, writer: &mut DocumentWriter<'_>, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let key = self.entries.live_key(key)?;
        let (_, old) = self.entries.edit(writer, key, LwwRegister::take);
        old
    }

    /// Returns the values of a key that lost to a concurrent one, the latest first.
    pub fn conflicts<'a, Q: Ord + ?Sized>(
        &'a self,
        key: &Q,
    ) -> impl Iterator<Item = &'a V> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        self.entries
            .entry(key)
            .into_iter()
            .flat_map(LwwRegister::conflicts)
    }
}

impl<K: Ord + Clone, V: Clone> Crdt for LwwMap<K, V> {
    /// Merges the two registers of each key.
    fn merge(&mut self, other: Self) -> bool {
        let mut has_changed = false;
        for (key, register) in other.entries.into_entries() {
            // `LwwRegister::merge` drops the values that either copy has cancelled (rule 1), and
            // orders the rest by `RegisterWrite::beats` (rule 2).
            has_changed |= self.entries.merge_entry(key, register);
        }
        has_changed
    }

    fn delta(&self, since: &Version) -> Self {
        let entries = self.entries.delta(since);
        Self { entries }
    }

    fn clear(&mut self, writer: &mut DocumentWriter<'_>) {
        self.entries.clear(writer);
    }

    fn is_cleared(&self) -> bool {
        self.entries.is_cleared()
    }

    fn compact(&mut self, stable: &Version) {
        self.entries.compact(stable);
    }

    fn dots(&self) -> impl Iterator<Item = Dot> {
        self.entries.dots()
    }
}

// The methods that every map has, such as `get` and `iter`.
impl_map!(LwwMap, Clone);

/// The saved values of one replica. An id and a full time for each would be larger than most data.
#[derive(Serialize, Deserialize)]
struct SavedWrites<K, V> {
    replica: ReplicaId,
    base_time: u64,
    /// The last number is the write's time minus `base_time`.
    writes: Vec<(K, V, Seq, i64)>,
}

impl<K: Ord + Clone + Serialize, V: Clone + Serialize> Serialize for LwwMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut by_replica = BTreeMap::new();
        let mut tombstones = Vec::new();
        for (key, register) in self.entries.entries() {
            for Write { dot, time, value } in register.writes() {
                let saved = by_replica
                    .entry(dot.replica)
                    .or_insert_with(|| SavedWrites {
                        replica: dot.replica,
                        base_time: time.as_u64(),
                        writes: Vec::new(),
                    });
                let offset = time.as_u64().wrapping_sub(saved.base_time).cast_signed();
                saved.writes.push((key, value, dot.seq, offset));
            }
            if !register.tombstones().is_empty() {
                tombstones.push((key, register.tombstones()));
            }
        }
        (by_replica.values().collect::<Vec<_>>(), tombstones).serialize(serializer)
    }
}

impl<'de, K, V> Deserialize<'de> for LwwMap<K, V>
where
    K: Ord + Clone + Deserialize<'de>,
    V: Clone + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (by_replica, tombstones): (Vec<SavedWrites<K, V>>, Vec<_>) =
            Deserialize::deserialize(deserializer)?;
        let mut entries = IndexedMap::default();
        for saved in by_replica {
            for (key, value, seq, offset) in saved.writes {
                let write = Write {
                    dot: Dot::new(saved.replica, seq),
                    time: Timestamp::from_u64(saved.base_time.wrapping_add_signed(offset)),
                    value,
                };
                entries.merge_entry(key, LwwRegister::from_parts([write], Tombstones::default()));
            }
        }
        for (key, tombstones) in tombstones {
            entries.merge_entry(key, LwwRegister::from_parts([], tombstones));
        }
        Ok(Self { entries })
    }
}
