//! The loss count: the number of times that a sharded cluster may have lost writes for good.
//!
//! Positions carry the count. A client with a lower one may have read a lost write, and must read
//! everything again. The count is one entity in the partition of the member list. Each incarnation
//! counts in a register of its own, so concurrent losses add up.

use std::convert::Infallible;

use grapevine_crdt::raw::{Field, FieldKey, Value};
use grapevine_model::{Collection, EntityId, register_cell};
use grapevine_store::{Edit, Snapshot, Store, StoreError, WriteError};

/// The key of the count among the entries of the member list.
pub(crate) const LOSSES_KEY: &str = "losses";

/// Returns the loss count. It is 0 in a cluster without a layout.
pub fn loss_count(snapshot: &Snapshot) -> Result<u64, StoreError> {
    let entity = snapshot.entity(&id())?.unwrap_or_default();
    let counts = entity.fields().map(|(_, field)| count(field));
    Ok(counts.fold(0, u64::saturating_add))
}

/// Raises the loss count by one.
pub(crate) async fn record(store: &Store) -> Result<(), StoreError> {
    let increment = |edit: Edit<'_>| {
        let key = FieldKey::Register(edit.dot.replica.to_string());
        let own = edit.entity.field(&key).map_or(0, count).saturating_add(1);
        let value = Value::Bytes(own.to_be_bytes().to_vec());
        Ok::<_, Infallible>((vec![register_cell(key, value, edit.dot, edit.time)], ()))
    };
    match store.write(id(), increment).await {
        Ok(()) => Ok(()),
        Err(WriteError::Rejected(never)) => match never {},
        Err(WriteError::Store(error)) => Err(error),
    }
}

fn count(field: &Field) -> u64 {
    let bytes = field.winner().bytes().and_then(|it| it.try_into().ok());
    bytes.map_or(0, u64::from_be_bytes)
}

fn id() -> EntityId {
    EntityId::new(Collection::Members, LOSSES_KEY).expect("the key is short")
}
