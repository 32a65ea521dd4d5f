//! The loss count: the number of times that a sharded cluster may have lost writes for good.
//!
//! Positions carry the count. A client with a lower one may have read a lost write, and must read
//! everything again. The count is one entity in the partition of the member list. Each incarnation
//! counts in a register of its own, so concurrent losses add up.

use grapevine_crdt::raw::{Field, FieldKey, Value};
use grapevine_store::{Edit, Snapshot, Store, StoreError};

use crate::entries::{cell, entry_id, write_entry};

/// The key of the count among the entries of the member list.
pub(crate) const LOSSES_KEY: &str = "losses";

/// Returns the loss count. It is 0 in a cluster without a layout.
pub fn loss_count(snapshot: &Snapshot) -> Result<u64, StoreError> {
    let entity = snapshot.entity(&entry_id(LOSSES_KEY))?.unwrap_or_default();
    let counts = entity.fields().map(|(_, field)| count(field));
    Ok(counts.fold(0, u64::saturating_add))
}

/// Raises the loss count by one.
pub(crate) async fn record(store: &Store) -> Result<(), StoreError> {
    let increment = |edit: &Edit<'_>| {
        let key = FieldKey::Register(edit.dot.replica.to_string().into());
        let own = edit.entity.field(&key).map_or(0, count).saturating_add(1);
        let value = Value::Bytes(own.to_be_bytes().to_vec());
        vec![cell(edit, key, value)]
    };
    write_entry(store, entry_id(LOSSES_KEY), increment).await?;
    Ok(())
}

fn count(field: &Field) -> u64 {
    let bytes = field
        .winner()
        .bytes()
        .and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(0, u64::from_be_bytes)
}
