//! The id of an import, and the name of the group that follows from it.

use core::fmt;

use grapevine_crdt::raw::Timestamp;
use grapevine_model::rfc3339;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::fields::rules::parse_day;

const DEFAULT_GROUP_PREFIX: &str = "Imported ";

/// A UUID v7. It begins with the time of the import, and ends with random digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportId([u8; 16]);

impl ImportId {
    /// Returns when the import began (RFC 3339).
    #[must_use]
    pub fn started_at(self) -> String {
        let (high, _) = Uuid::from_bytes(self.0).as_u64_pair();
        // The first 48 bits are milliseconds (RFC 9562, section 5.7).
        rfc3339(Timestamp::from_unix_ms(high >> 16))
    }

    /// Returns the part of an index row that sorts imports by time, the newest first.
    #[must_use]
    pub fn sort_key(self) -> String {
        format!("{:032x}", !u128::from_be_bytes(self.0))
    }

    /// Returns a name such as `Imported 2025-06-01 (3f9c1a)`, with the day in UTC. The last digits
    /// of the id keep the imports of one day apart, also those of different nodes.
    pub(crate) fn default_group(self) -> String {
        let time = self.started_at();
        let day = time.split('T').next().unwrap_or_default();
        let digits = u128::from_be_bytes(self.0) & 0xff_ffff;
        format!("{DEFAULT_GROUP_PREFIX}{day} ({digits:06x})")
    }
}

impl From<Uuid> for ImportId {
    fn from(id: Uuid) -> Self {
        Self(id.into_bytes())
    }
}

impl fmt::Display for ImportId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        Uuid::from_bytes(self.0).fmt(formatter)
    }
}

/// Returns true if `name` has the form of [`ImportId::default_group`].
pub(crate) fn is_default_group(name: &str) -> bool {
    name.strip_prefix(DEFAULT_GROUP_PREFIX)
        .and_then(|rest| rest.strip_suffix(')')?.split_once(" ("))
        .is_some_and(|(day, digits)| {
            parse_day(day).is_some() && u32::from_str_radix(digits, 16).is_ok()
        })
}
