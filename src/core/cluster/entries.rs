//! The entities in the partition of the member list: those of members, and a few with fixed keys.

use std::convert::Infallible;

use grapevine_crdt::raw::{FieldCell, FieldKey, ReplicaId, Value};
use grapevine_model::{Collection, EntityId, register_cell};
use grapevine_store::{Edit, Store, StoreError, WriteError, WriteMode};

pub(crate) fn entry_id(key: impl std::fmt::Display) -> EntityId {
    EntityId::new(Collection::Members, key.to_string()).expect("the key is short")
}

/// Returns the cell with which `edit` writes a register.
pub(crate) fn cell(edit: &Edit<'_>, field: FieldKey, value: Value) -> FieldCell {
    register_cell(field, value, edit.dot, edit.time)
}

/// Writes the cells that `cells` returns, if there are any. Returns the incarnation that wrote.
pub(crate) async fn write_entry(
    store: &Store,
    id: EntityId,
    cells: impl FnOnce(&Edit<'_>) -> Vec<FieldCell> + Send + 'static,
) -> Result<ReplicaId, StoreError> {
    let write = |edit: Edit<'_>| Ok::<_, Infallible>((cells(&edit), edit.dot.replica));
    let written = store.write(WriteMode::Background, id, write).await;
    written.map_err(|WriteError::Store(error)| error)
}
