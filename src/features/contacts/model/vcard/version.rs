//! The versions of vCard for exports.

use serde::{Deserialize, Serialize};

/// A version of vCard for exports. Version 2.1 can only be imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CardVersion {
    /// RFC 2426.
    V3,
    /// RFC 6350.
    V4,
}

impl CardVersion {
    /// Reads the value of a `VERSION` property; `None` if it cannot be exported.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::V3, Self::V4]
            .into_iter()
            .find(|version| version.name() == name)
    }

    /// The value of the `VERSION` property.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::V3 => "3.0",
            Self::V4 => "4.0",
        }
    }
}
