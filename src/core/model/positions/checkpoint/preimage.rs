//! A preimage: the writes that one hash in a checkpoint stands for.
//!
//! A node cannot know that it has the last writes of an ended incarnation. If more of them arrive
//! later, its hash matches on no node. So the cluster stores the writes behind each hash once, as a
//! checkpoint that lists only that incarnation. The horizon replaces it when it covers the writes.

use grapevine_crdt::raw::ReplicaId;

use super::{Checkpoint, Horizon, StoredWrites, hash, id, writes_of};
use crate::{EntityId, Origin};

impl Checkpoint {
    /// The bounds of the keys of all preimages. They sort before all hexadecimal digits.
    pub const PREIMAGE_KEYS: [&str; 2] = ["#", "$"];

    /// Returns the entity in which the incarnation `writer` stores the preimage of `hash`.
    #[must_use]
    pub fn preimage_id(hash: u64, writer: ReplicaId) -> EntityId {
        id(&format!("#{hash:016x}+{}", Origin::from(writer)))
    }

    /// Returns the hash in the key of a preimage; `None` for any other key.
    #[must_use]
    pub fn read_preimage_key(key: &str) -> Option<u64> {
        let (digits, _writer) = key.strip_prefix('#')?.split_once('+')?;
        u64::from_str_radix(digits, 16).ok()
    }

    /// Returns the hashes of the incarnations that are not listed in full, sorted.
    #[must_use]
    pub fn hashes(&self) -> &[u64] {
        &self.others
    }

    /// Replaces hashes by the writes that `preimages` lists. Ignores writes with other hashes.
    pub fn expand(&mut self, preimages: Self) {
        for (replica, writes) in preimages.active {
            if let Ok(index) = self.others.binary_search(&hash(replica, &writes)) {
                self.others.remove(index);
                self.active.push((replica, writes));
            }
        }
    }
}

impl StoredWrites {
    /// Returns true if the writes of some incarnation have this hash.
    #[must_use]
    pub fn has_hash(&self, hash: u64) -> bool {
        self.by_hash.contains_key(&hash)
    }

    /// Returns the writes that have this hash.
    #[must_use]
    pub fn preimage(&self, hash: u64) -> Option<Checkpoint> {
        let replica = *self.by_hash.get(&hash)?;
        Some(Checkpoint {
            active: vec![(replica, writes_of(&self.cut, replica))],
            others: Vec::new(),
        })
    }
}

impl Horizon {
    /// Returns true if the horizon covers all writes that `preimage` lists.
    #[must_use]
    pub fn covers(&self, preimage: &Checkpoint) -> bool {
        preimage.active.iter().all(|(replica, writes)| {
            let limits = writes_of(&self.cut, *replica);
            writes.iter().zip(limits).all(|(seq, limit)| *seq <= limit)
        })
    }

    /// Lists the covered writes of each incarnation for which `ours` has another hash.
    #[must_use]
    pub fn preimages(&self, ours: &StoredWrites) -> Checkpoint {
        let replicas = self.cut.differing_replicas(&ours.cut).into_iter();
        let active = replicas.map(|replica| (replica, writes_of(&self.cut, replica)));
        Checkpoint {
            active: active.collect(),
            others: Vec::new(),
        }
    }
}
