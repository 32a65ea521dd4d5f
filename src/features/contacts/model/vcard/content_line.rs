//! One line of a vCard, after it was unfolded and decoded.

/// An unfolded content line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    /// The text in UTF-8, with replacement characters for bytes that could not be decoded.
    pub(crate) text: String,
    /// The original bytes, if the line was decoded from another charset.
    pub(crate) bytes: Option<Vec<u8>>,
    /// The reason why the line is rejected.
    pub(crate) problem: Option<String>,
}

impl Line {
    /// A line that needs no decoding.
    pub(crate) const fn new(text: String) -> Self {
        Self {
            text,
            bytes: None,
            problem: None,
        }
    }
}
