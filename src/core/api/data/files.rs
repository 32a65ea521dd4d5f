//! Files: their descriptions in records, and the deletion of unused ones.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::duration::{self, DurationSchema};

/// The default for [`PruneFilesBody::older_than`]: 30 days.
const DEFAULT_MIN_AGE_S: u64 = 30 * 24 * 60 * 60;

/// The object with which a record names a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileInfo {
    /// The key of the file: `<record key>/~files/<id>`.
    pub file: String,
    /// The size in bytes.
    pub size: u64,
    /// The media type; empty if it is unknown.
    #[serde(rename = "type", default)]
    pub media_type: String,
    /// The SHA-256 hash of the content, in lower-case hexadecimal digits.
    pub sha256: String,
    /// A name for people, such as `front.jpg`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

impl FileInfo {
    /// Finds the description of the file `key` at any depth of a record.
    #[must_use]
    pub fn find(record: &Value, key: &str) -> Option<Self> {
        if record["file"] == key {
            return Self::deserialize(record).ok();
        }
        match record {
            Value::Object(members) => members.values().find_map(|member| Self::find(member, key)),
            Value::Array(items) => items.iter().find_map(|item| Self::find(item, key)),
            _ => None,
        }
    }

    /// Returns a hash in the form of [`Self::sha256`].
    #[must_use]
    pub fn hash_text(hash: &[u8]) -> String {
        let digits = hash.iter().flat_map(|byte| [byte >> 4, byte & 0xF]);
        digits
            .filter_map(|digit| char::from_digit(digit.into(), 16))
            .collect()
    }
}

/// The unused files to delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PruneFilesBody {
    /// Only files whose keys begin with this text. Records under all prefixes can name them.
    pub prefix: String,
    /// Only files that were neither written nor named by a map for this long, in seconds; 30 days
    /// by default.
    #[serde(deserialize_with = "duration::seconds")]
    #[schema(value_type = DurationSchema)]
    pub older_than: u64,
    /// Counts the files, and deletes nothing.
    pub dry_run: bool,
}

impl Default for PruneFilesBody {
    fn default() -> Self {
        Self {
            prefix: String::new(),
            older_than: DEFAULT_MIN_AGE_S,
            dry_run: false,
        }
    }
}

/// The files that were deleted, or that a dry run has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PruneFilesReport {
    /// The number of files, including incomplete ones.
    pub files: u64,
    /// Their total size.
    pub bytes: u64,
}
