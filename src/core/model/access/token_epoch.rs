//! The epoch of the access tokens. A new epoch suspends every token that is not confirmed in it,
//! also tokens that arrive later.
//!
//! One entity has a register with a random name for each epoch. A new epoch deletes the registers
//! that its writer has seen, and the epoch is the hash of those that remain. So nobody can prepare
//! a token for a later epoch, and no clock decides. Two concurrent epochs merge into a third, in
//! which no token is confirmed.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, FieldKey, Timestamp, Value};
use serde::{Deserialize, Serialize};

use crate::{Collection, EntityId, register_cell};

/// This key sorts before every grant id.
const KEY: &str = "!epoch";
const CONTEXT: &str = "grapevine 2026 token epoch";

/// An epoch of the access tokens. The default is the first one, in which no token is suspended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessTokenEpoch(pub(crate) Option<[u8; 32]>);

impl AccessTokenEpoch {
    /// Returns the entity that stores the epoch.
    #[must_use]
    pub fn entity_id() -> EntityId {
        EntityId::new(Collection::Tokens, KEY).expect("a short word is a valid key")
    }

    /// Reads the epoch from its entity.
    #[must_use]
    pub fn read(entity: &Entity) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key(CONTEXT);
        for name in registers(entity) {
            hasher.update(name.as_bytes()).update(b"/");
        }
        Self((hasher.count() > 0).then(|| hasher.finalize().into()))
    }

    /// Returns the cells of the write `dot` at `time` that begins a new epoch. `random` must be
    /// unpredictable.
    #[must_use]
    pub fn begin(entity: &Entity, random: u128, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let cell =
            |name: &str, value| register_cell(FieldKey::Register(name.into()), value, dot, time);
        let ended = registers(entity).map(|name| cell(name, Value::Tombstone));
        let new = cell(&format!("{random:032x}"), Value::Bytes(Vec::new()));
        ended.chain([new]).collect()
    }
}

fn registers(entity: &Entity) -> impl Iterator<Item = &str> {
    entity.fields().filter_map(|(key, field)| {
        let FieldKey::Register(name) = key else {
            return None;
        };
        field.winner().bytes().map(|_| name.as_str())
    })
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq};

    use super::*;
    use crate::merged;

    fn after(entity: &Entity, number: u8) -> Entity {
        let dot = Dot::new(ReplicaId::from_bytes([number; 16]), Seq::new(1));
        let time = Timestamp::from_u64(number.into());
        merged(
            entity,
            &AccessTokenEpoch::begin(entity, number.into(), dot, time),
        )
    }

    #[test]
    fn concurrent_epochs_merge_into_a_third_and_the_next_replaces_both() {
        let first = Entity::default();
        assert_eq!(AccessTokenEpoch::read(&first), AccessTokenEpoch::default());
        let ours = after(&first, 1);
        let theirs = after(&first, 2);
        let mut both = ours.clone();
        both.merge(&theirs);
        let mut next = after(&both, 3);
        let epochs = [&first, &ours, &theirs, &both, &next].map(AccessTokenEpoch::read);
        for (index, epoch) in epochs.iter().enumerate() {
            assert!(!epochs[..index].contains(epoch), "{index}");
        }
        next.merge(&theirs);
        assert_eq!(AccessTokenEpoch::read(&next), epochs[4]);
        assert_eq!(registers(&next).count(), 1);
    }
}
