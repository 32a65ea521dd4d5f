//! Stores which members have proposed voters. The records are one entity beside the fences, so every
//! node has them. Each member writes the register that is named after its store.

use std::convert::Infallible;

use grapevine_crdt::{FieldKey, Value};
use grapevine_lease_consensus::ProposalRecords;
use grapevine_model::{Collection, EntityId, register_cell};
use grapevine_store::{Edit, Store, StoreError, WriteError};

/// No lease has this name, because it has a control character.
const KEY: &str = "\tproposals";

fn id() -> EntityId {
    EntityId::new(Collection::Fences, KEY).expect("the key is short")
}

pub(crate) fn read(store: &Store) -> Result<ProposalRecords, StoreError> {
    let entity = store.snapshot().entity(&id())?.unwrap_or_default();
    let records = entity.fields().filter_map(|(key, field)| {
        let FieldKey::Register(member) = key else {
            return None;
        };
        Some((member.parse().ok()?, field.winner().bytes()?.to_vec()))
    });
    Ok(records.collect())
}

/// Replaces the record of this node.
pub(crate) async fn write(store: &Store, record: Vec<u8>) -> Result<(), WriteError<Infallible>> {
    let field = FieldKey::Register(store.identity().store_id.to_string());
    let put = move |edit: Edit<'_>| {
        let cell = register_cell(field, Value::Bytes(record), edit.dot, edit.time);
        Ok((vec![cell], ()))
    };
    store.write(id(), put).await
}
