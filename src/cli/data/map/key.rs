//! How a file carries the key of a record, beside its fields.
//!
//! Invariant: in an export, the key column has the key and nothing else. A field with the name of
//! that column is written as `$field:NAME`, so no user can choose the key of an imported record.

use std::collections::HashMap;

use anyhow::{bail, ensure};
use grapevine_client::Fields;
use grapevine_model::{Collection, EntityId, short_hash};
use serde_json::Value;

use super::cell::cell_text;

/// The default column of the key, as in a local copy. It is no field of the record.
pub(super) const KEY_COLUMN: &str = grapevine_table::EXPORT_KEY;
/// An export adds this text before some names, and an import removes it once.
const FIELD_MARK: &str = "$field:";

/// Returns a record as a file has it, with `id` in `column`.
pub(super) fn to_file(column: &str, id: &str, mut fields: Fields) -> Fields {
    let mut marked = Vec::new();
    fields.retain(|name, value| {
        let needs_mark = if name == KEY_COLUMN {
            // Also with another key column, because the import may have no `--key`.
            true
        } else if name == column {
            id_text(value).as_deref() != Some(id)
        } else {
            name.starts_with(FIELD_MARK)
        };
        if needs_mark {
            marked.push((format!("{FIELD_MARK}{name}"), value.take()));
        }
        !needs_mark
    });
    fields.extend(marked);
    fields.entry(column).or_insert_with(|| id.into());
    fields
}

/// Returns the fields of a record that [`to_file`] made.
pub(super) fn from_file(column: &str, mut record: Fields) -> Fields {
    if column == KEY_COLUMN {
        record.remove(column);
    }
    let mut marked = Vec::new();
    record.retain(|name, value| {
        let field = name.strip_prefix(FIELD_MARK);
        marked.extend(field.map(|field| (field.to_owned(), value.take())));
        field.is_none()
    });
    // A marked field replaces the key in its column.
    record.extend(marked);
    record
}

/// Returns the name of the field in a column.
pub(super) fn field_name(column: &str) -> &str {
    column.strip_prefix(FIELD_MARK).unwrap_or(column)
}

fn id_text(value: &Value) -> Option<String> {
    (value.is_string() || value.is_number()).then(|| cell_text(value).into_owned())
}

/// The part of a key that comes from the file.
pub(super) enum RowId {
    /// The text in the key column.
    Text(String),
    /// The hash of a row without a key.
    Hash(u128),
}

impl RowId {
    /// `column` is the value of `--key`. Without it, a record may have no key.
    pub(super) fn new(column: Option<&str>, record: &Fields) -> anyhow::Result<Self> {
        let name = column.unwrap_or(KEY_COLUMN);
        let value = record.get(name);
        if value.is_none() && column.is_none() {
            let texts: Vec<_> = record
                .iter()
                .map(|(name, value)| (name, cell_text(value)))
                .collect();
            return Ok(Self::Hash(short_hash(&serde_json::to_vec(&texts)?)));
        }
        match value.and_then(id_text) {
            // An export has an empty `_id` for the record whose whole key is the prefix.
            Some(id) if !id.is_empty() || name == KEY_COLUMN => Ok(Self::Text(id)),
            _ => bail!("the key {name} must be a text or a number, and not empty"),
        }
    }
}

/// Gives each record a key that no other record of the file has.
pub(super) struct KeyAssigner {
    prefix: String,
    /// The number of rows with each key, by its hash.
    uses: HashMap<u128, u64>,
}

impl KeyAssigner {
    pub(super) fn new(prefix: String) -> Self {
        Self {
            prefix,
            uses: HashMap::new(),
        }
    }

    pub(super) fn assign(&mut self, id: RowId) -> anyhow::Result<String> {
        let id = match id {
            RowId::Text(text) => text,
            // Equal rows are different records, such as two sales of the same thing.
            RowId::Hash(hash) => format!("{hash:032x}-{}", self.count_use(hash)),
        };
        let key = format!("{}{id}", self.prefix);
        EntityId::new(Collection::Maps, key.as_str())?;
        ensure!(
            self.count_use(short_hash(key.as_bytes())) == 1,
            "an earlier row has the key {key}"
        );
        Ok(key)
    }

    pub(super) fn has_assigned(&self, key: &str) -> bool {
        self.uses.contains_key(&short_hash(key.as_bytes()))
    }

    fn count_use(&mut self, hash: u128) -> u64 {
        let uses = self.uses.entry(hash).or_default();
        *uses += 1;
        *uses
    }
}
