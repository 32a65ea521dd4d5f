//! The contents of a partition according to its rows, read without the kernel's indexes.

use std::{collections::BTreeMap, ops::ControlFlow};

use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, VersionVector};
use grapevine_model::{Collection, EntityId, GarbageKind, PartitionId, PartitionState, Presence};
use grapevine_store::{MemoryRows, Rows, Table, entity_hash, read_entity};

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionContents {
    pub(crate) entities: BTreeMap<EntityId, Entity>,
    pub(crate) log: BTreeMap<Dot, EntityId>,
}

impl PartitionContents {
    pub(crate) fn from_rows(rows: &MemoryRows, partition: PartitionId) -> Self {
        let mut contents = Self::default();
        for_each_row(rows, Table::Entities, partition, &mut |key, _| {
            let id = entity_id(&key[1..]);
            let entity = read_entity(rows, &id).expect("the row can be decoded");
            contents
                .entities
                .insert(id, entity.expect("the row is there"));
        });
        for_each_row(rows, Table::Log, partition, &mut |key, value| {
            let replica = key[1..17].try_into().expect("a replica id has 16 bytes");
            let seq = key[17..].try_into().expect("a sequence number has 8 bytes");
            let dot = Dot::new(
                ReplicaId::from_bytes(replica),
                Seq::new(u64::from_be_bytes(seq)),
            );
            contents.log.insert(dot, entity_id(&value[1..]));
        });
        contents
    }

    /// The held dots according to the entities, each with its entity.
    pub(crate) fn dots(&self) -> BTreeMap<Dot, EntityId> {
        let dots = self.entities.iter();
        dots.flat_map(|(id, entity)| entity.dots().into_iter().map(|dot| (dot, id.clone())))
            .collect()
    }

    pub(crate) fn digest(&self) -> u128 {
        self.entities
            .iter()
            .map(|(id, entity)| entity_hash(id, entity).expect("an entity can be encoded"))
            .fold(0, u128::wrapping_add)
    }

    pub(crate) fn unclaimed(&self, vector: &VersionVector) -> u64 {
        let unclaimed = self.dots().into_keys().filter(|dot| !vector.covers(*dot));
        u64::try_from(unclaimed.count()).expect("few dots")
    }

    /// Checks that `state` matches these rows.
    pub(crate) fn check_state(&self, state: &PartitionState) -> Result<(), String> {
        if state.presence == Presence::Deleting {
            return Ok(());
        }
        if self.log != self.dots() {
            return Err(format!(
                "the log {:?} differs from the held dots {:?}",
                self.log,
                self.dots()
            ));
        }
        let terms = self.log.keys().map(|dot| state.unclaimed_term(*dot));
        if terms.fold(0, u128::wrapping_add) != state.unclaimed_hash {
            return Err("the hash of the unclaimed dots is wrong".to_owned());
        }
        if self.digest() != state.digest {
            return Err("the digest does not match the held entities".to_owned());
        }
        if self.unclaimed(&state.vector) != state.unclaimed {
            return Err(format!(
                "{} dots are not covered, but the state says {}",
                self.unclaimed(&state.vector),
                state.unclaimed
            ));
        }
        let deleted = self.entities.iter();
        let deleted = deleted.filter_map(|(id, entity)| GarbageKind::new(id, entity));
        let (passing, remembered): (Vec<_>, Vec<_>) =
            deleted.partition(|deleted| *deleted == GarbageKind::Passing);
        if (passing.len() as u64, remembered.len() as u64) != (state.garbage, state.remembered) {
            return Err("the amount of garbage is wrong".to_owned());
        }
        if !state.vector.includes(&state.frontier.vector) {
            return Err("the GC frontier is above the vector".to_owned());
        }
        Ok(())
    }
}

fn for_each_row(
    rows: &MemoryRows,
    table: Table,
    partition: PartitionId,
    visit: &mut dyn FnMut(&[u8], &[u8]),
) {
    let from = [partition.get()];
    let to: Vec<u8> = partition.get().checked_add(1).into_iter().collect();
    rows.scan(table.range(&from, &to), &mut |key, value| {
        visit(key, value);
        ControlFlow::Continue(())
    })
    .expect("rows in memory can be read");
}

fn entity_id(bytes: &[u8]) -> EntityId {
    let collection = Collection::try_from(bytes[0]).expect("a collection");
    let key = core::str::from_utf8(&bytes[1..]).expect("UTF-8");
    EntityId::new(collection, key).expect("a key within bounds")
}
