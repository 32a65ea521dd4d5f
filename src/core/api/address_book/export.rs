//! The formats of exported contacts.

/// The format of an export of contacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportFormat {
    /// vCard 3.0 (RFC 2426), which most programs can read.
    VCard3,
    /// vCard 4.0 (RFC 6350).
    VCard4,
    /// CSV (RFC 4180), which has fewer fields than a vCard.
    Csv,
}

impl ExportFormat {
    /// All formats.
    pub const ALL: [Self; 3] = [Self::VCard3, Self::VCard4, Self::Csv];

    /// Returns the name of the format in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::VCard3 => "vcard3",
            Self::VCard4 => "vcard4",
            Self::Csv => "csv",
        }
    }
}
