//! The address book as a collection: what the store has to know of it.

use grapevine_crdt::raw::Entity;
use grapevine_model::{Hooks, IndexRules, ItemSummary, StoreHooks};
use grapevine_util::codec::{self, CodecError};
use serde_json::json;

use crate::{
    contact::read_contact,
    editing::conflicts::conflicts,
    search::{
        fold,
        index::{IndexRow, contact_rows, has_same_rows},
        order::OrderRow,
    },
    undo::history::ContactVersion,
};

/// The hooks of the store: those of the model, and those of the address book.
pub const STORE_HOOKS: &StoreHooks = &StoreHooks {
    contacts: Hooks {
        index: Some(IndexRules {
            version: index_version,
            rows: contact_rows,
            key: indexed_contact,
        }),
        has_same_rows: Some(has_same_rows),
        history: Some(replaced),
        summary,
    },
};

/// The version of the rules for index rows. Increase it with every change of the rules.
const INDEX_RULES: u8 = 16;

/// The version of `icu_collator_data`. A test compares it with `Cargo.lock`.
const COLLATION: &str = "2.4.0";

fn index_version() -> Vec<u8> {
    let tables = fold::TABLES.map(|(major, minor, patch)| [major, minor, patch]);
    let rules = [INDEX_RULES].into_iter().chain(tables.concat());
    // The sort keys depend on the data of the collation library.
    rules.chain(COLLATION.bytes()).collect()
}

fn indexed_contact(row: &[u8]) -> Option<&str> {
    let ordered = OrderRow::read(row).map(|row| row.id);
    ordered.or_else(|| IndexRow::read(row).map(|row| row.id))
}

fn replaced(before: &Entity, after: &Entity) -> Result<Option<Vec<u8>>, CodecError> {
    let version = ContactVersion::between(before, after);
    version.as_ref().map(codec::encode).transpose()
}

fn summary(id: &str, entity: &Entity, _now_ms: u64) -> Option<ItemSummary> {
    let mut contact = read_contact(id, entity)?;
    // These differ also after an edit that has lost, or that repeats a value.
    contact.created_at.clear();
    contact.updated_at.clear();
    contact.version.clear();
    let conflict_count = std::mem::take(&mut contact.conflicts);
    let mut summary = ItemSummary::new("contacts", &json!(contact));
    if conflict_count > 0 {
        summary.conflicts = conflicts(entity)
            .into_iter()
            .map(|conflict| conflict.position.id())
            .collect();
    }
    Some(summary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_version_names_the_collation_data_in_use() {
        let lock = include_str!("../../../../Cargo.lock");
        let named = format!("name = \"icu_collator_data\"\nversion = \"{COLLATION}\"\n");
        assert!(lock.contains(&named));
    }
}
