//! The state behind every type: an [`Entity`] for each key.
//!
//! The entities decide every merge. Their cells hold no bytes: the typed values lie beside them,
//! under the dots of their writes.

use std::{borrow::Borrow, collections::BTreeMap};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::{
    Crdt, Replica, Version,
    raw::{Dot, Entity, FieldCell, OrMapView, Timestamp, VersionVector},
};

/// The name of the only field of each entity.
pub(crate) const FIELD: &str = "";
/// Nothing expires, so the time of a reading does not matter.
pub(crate) const NOW_MS: u64 = 0;
/// The maximum size of the encoded cells of one key.
const MAX_CELLS_BYTES: usize = 256 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct State<K, V> {
    version: Version,
    entries: BTreeMap<K, Entry<V>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry<V> {
    entity: Entity,
    values: BTreeMap<Dot, V>,
}

impl<K, V> Default for State<K, V> {
    fn default() -> Self {
        Self {
            version: Version::default(),
            entries: BTreeMap::new(),
        }
    }
}

impl<K: Ord, V> State<K, V> {
    /// Makes one write. `edit` gets its dot and its time, and returns its cells.
    pub(crate) fn write(
        &mut self,
        replica: &mut Replica,
        key: K,
        value: Option<V>,
        edit: impl FnOnce(&Entity, Dot, Timestamp) -> Vec<FieldCell>,
    ) {
        let entity = self.entity(&key);
        let dot = replica.next_dot(&self.version);
        let seen = entity.cells().map(|(_, cell)| cell.rank.time()).max();
        let cells = edit(&entity, dot, replica.next_time(seen.unwrap_or_default()));
        self.version.advance(dot);
        self.merge_entry(key, cells, value.map(|value| (dot, value)));
    }

    pub(crate) fn entity(&self, key: &K) -> Entity {
        self.entries
            .get(key)
            .map(|entry| entry.entity.clone())
            .unwrap_or_default()
    }

    /// Returns the visible value of a key, and then its conflicts.
    pub(crate) fn values<Q: Ord + ?Sized>(&self, key: &Q) -> Vec<&V>
    where
        K: Borrow<Q>,
    {
        let Some(Entry { entity, values }) = self.entries.get(key) else {
            return Vec::new();
        };
        let map = OrMapView::new(entity);
        map.values(FIELD, NOW_MS)
            .filter_map(|value| values.get(&value.cell.dot))
            .collect()
    }

    /// Returns all keys, also the removed ones.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.entries.keys()
    }

    pub(crate) fn stored_key<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&K>
    where
        K: Borrow<Q>,
    {
        self.entries.get_key_value(key).map(|(key, _)| key)
    }

    fn merge_entry(
        &mut self,
        key: K,
        cells: Vec<FieldCell>,
        values: impl IntoIterator<Item = (Dot, V)>,
    ) {
        if cells.is_empty() {
            return;
        }
        let entry = self.entries.entry(key).or_insert_with(|| Entry {
            entity: Entity::default(),
            values: BTreeMap::new(),
        });
        entry.entity.merge_under(None, cells);
        entry.values.extend(values);
        entry.values.retain(|dot, _| entry.entity.has_dot(*dot));
    }

    /// Merges the writes of `other` that `known` does not cover.
    fn merge_above(&mut self, other: &Self, known: &VersionVector)
    where
        K: Clone,
        V: Clone,
    {
        self.version.join(&other.version.above(known));
        for (key, Entry { entity, values }) in &other.entries {
            let values = values.iter().map(|(dot, value)| (*dot, value.clone()));
            self.merge_entry(key.clone(), entity.delta(known), values);
        }
    }
}

impl<K: Ord + Clone, V: Clone> Crdt for State<K, V> {
    fn merge(&mut self, other: &Self) {
        self.merge_above(other, &VersionVector::default());
    }

    fn version(&self) -> Version {
        self.version.clone()
    }

    fn delta(&self, since: &Version) -> Self {
        let mut delta = Self::default();
        delta.merge_above(self, &since.vector());
        delta
    }
}

/// An entry in a form that every format of serde has. Cells have maps whose keys are not texts, and
/// numbers of 128 bits, so they are encoded as bytes.
#[derive(Serialize, Deserialize)]
struct EncodedEntry<K, V> {
    key: K,
    values: Vec<(Dot, V)>,
    cells: Vec<u8>,
}

fn encoding() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<MAX_CELLS_BYTES>()
}

impl<K: Serialize, V: Serialize> Serialize for State<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut entries = Vec::new();
        for (key, Entry { entity, values }) in &self.entries {
            let cells = entity.delta(&VersionVector::default());
            let cells =
                bincode::serde::encode_to_vec(cells, encoding()).map_err(ser::Error::custom)?;
            let values = values.iter().map(|(dot, value)| (*dot, value)).collect();
            entries.push(EncodedEntry { key, values, cells });
        }
        (&self.version, entries).serialize(serializer)
    }
}

impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for State<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (version, entries): (Version, Vec<_>) = Deserialize::deserialize(deserializer)?;
        let mut state = Self::default();
        state.version.join(&version);
        for EncodedEntry { key, values, cells } in entries {
            let decoded = bincode::serde::decode_from_slice(&cells, encoding());
            let (cells, _): (Vec<FieldCell>, _) = decoded.map_err(de::Error::custom)?;
            cells
                .iter()
                .try_for_each(FieldCell::check)
                .map_err(de::Error::custom)?;
            state.merge_entry(key, cells, values);
        }
        Ok(state)
    }
}
