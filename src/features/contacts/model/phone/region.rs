//! Regions: countries and territories with their own phone numbers.

use core::fmt;

use phonenumber::{
    country,
    metadata::{DATABASE, Metadata},
};

/// A country or territory with its own phone numbers, by its ISO 3166-1 code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Region(pub(crate) country::Id);

impl Region {
    /// Returns the region with this two-letter code, in upper or lower case; `None` if there is
    /// none.
    #[must_use]
    pub fn from_name(code: &str) -> Option<Self> {
        let region = Self(code.to_ascii_uppercase().parse().ok()?);
        region.metadata().map(|_| region)
    }

    /// The two-letter code, in upper case.
    #[must_use]
    pub fn code(&self) -> &str {
        self.0.as_ref()
    }

    /// Returns the rules for its phone numbers.
    pub fn metadata(self) -> Option<&'static Metadata> {
        DATABASE.by_id(self.code())
    }
}

impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}
