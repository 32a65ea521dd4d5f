//! The file formats of `map import` and `map export`.

use std::{ffi::OsStr, path::Path};

use clap::ValueEnum;
use serde_json::Value;

/// The default column of the key, as in a local copy. It is no field of the record.
pub(super) const KEY_COLUMN: &str = "_id";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// A table with the names of the fields in its first row
    Csv,
    /// One array of objects
    Json,
    /// One object in each line
    Jsonl,
}

impl Format {
    pub(super) fn from_extension(file: &Path) -> Option<Self> {
        match file.extension().map(OsStr::to_ascii_lowercase)?.to_str()? {
            "csv" => Some(Self::Csv),
            "json" => Some(Self::Json),
            "jsonl" | "ndjson" => Some(Self::Jsonl),
            _ => None,
        }
    }
}

/// Returns a value as a cell of a table.
pub(super) fn cell_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        value => value.to_string(),
    }
}
