//! Helpers for the tests of indexes.

use std::{convert::Infallible, path::Path};

use grapevine_contacts::STORE_HOOKS;
use grapevine_model::{Collection, EntityId, RecordSchema, map::Patch};
use grapevine_store::{Store, WriteMode, verify};
use serde_json::{Value, json};

pub(super) type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

pub(super) fn map_id(key: &str) -> EntityId {
    EntityId::new(Collection::Maps, key).expect("a valid key")
}

pub(super) fn patch(json: Value) -> Patch {
    Patch::from_json(serde_json::from_value(json).expect("an object")).expect("a valid patch")
}

/// Stores a schema with these indexes, or deletes it if there are none. This builds nothing.
pub(super) async fn define(store: &Store, prefix: &str, fields: &[&str]) {
    let text = (!fields.is_empty()).then(|| json!({"x-indexes": fields}).to_string());
    let id = RecordSchema::entity_id(prefix).expect("a valid prefix");
    let write = store.write(WriteMode::Queued, id, move |edit| {
        let cells = RecordSchema::write(edit.entity, text.as_deref(), edit.dot, edit.time);
        Ok::<_, Infallible>((cells, ()))
    });
    write.await.expect("the store writes");
}

pub(super) async fn finish_builds(store: &Store) {
    while store.update_indexes().await.expect("the store writes") {}
}

/// Checks that a closed store has no missing and no superfluous row.
pub(super) fn assert_sound(directory: &Path) {
    verify(
        directory,
        &mut |finding| panic!("{finding}"),
        &mut |_| (),
        STORE_HOOKS,
    )
    .expect("the store reads");
}
