//! The file formats of `map import` and `map export`.

use std::path::Path;

use clap::ValueEnum;

use crate::table_file::extension;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// A table with the names of the fields in its header
    Csv,
    /// One array of objects
    Json,
    /// One object in each line
    Jsonl,
}

impl Format {
    pub(super) fn of_extension(file: &Path) -> Option<Self> {
        match &*extension(file) {
            "csv" | "tsv" => Some(Self::Csv),
            "json" => Some(Self::Json),
            "jsonl" | "ndjson" => Some(Self::Jsonl),
            _ => None,
        }
    }
}

/// Returns the delimiter that the extension of `file` names.
pub(super) fn likely_delimiter(file: &Path) -> Option<char> {
    (extension(file) == "tsv").then_some('\t')
}
