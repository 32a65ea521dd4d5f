//! A postal address in the parts of vCard's `ADR`.
//!
//! An element stores the address as one text: the parts in the order of `ADR`, with a separator
//! between them that no part may contain. So equal addresses are equal texts, and can be compared
//! like phone numbers.

use super::rules::{InvalidField, MAX_ADDRESS_PART_CHARS, TextRule, checked};

/// Separates the parts in the stored text: a control character, which no part may contain.
const SEPARATOR: char = '\u{1f}';

/// The parts of an address, in the order of [`AddressParts::PARTS`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AddressParts([Option<String>; AddressParts::COUNT]);

impl AddressParts {
    pub(crate) const COUNT: usize = 7;
    /// The names of the parts, in the order of vCard's `ADR` (RFC 6350, section 6.3.1).
    pub(crate) const PARTS: [&'static str; Self::COUNT] = [
        "po_box",
        "extended",
        "street",
        "locality",
        "region",
        "postal_code",
        "country",
    ];
    /// The index of the street in [`Self::PARTS`].
    pub(crate) const STREET: usize = 2;

    /// Makes an address of parts in the order of [`Self::PARTS`]; `None` if all of them are empty.
    pub(crate) fn from_parts(parts: [Option<String>; Self::COUNT]) -> Option<Self> {
        let parts = parts.map(|part| part.filter(|part| !part.is_empty()));
        parts.iter().any(Option::is_some).then_some(Self(parts))
    }

    /// The parts, in the order of [`Self::PARTS`].
    pub(crate) fn parts(&self) -> [Option<&str>; Self::COUNT] {
        self.0.each_ref().map(Option::as_deref)
    }

    /// The parts, in the order of [`Self::PARTS`].
    pub(crate) fn into_parts(self) -> [Option<String>; Self::COUNT] {
        self.0
    }

    /// Checks the parts that a client sent.
    pub(crate) fn checked(mut parts: [Option<String>; Self::COUNT]) -> Result<Self, InvalidField> {
        let rule = TextRule::lines(MAX_ADDRESS_PART_CHARS);
        for (name, part) in Self::PARTS.into_iter().zip(&mut parts) {
            *part = checked(part.take(), name, |text| rule.check_not_blank(text))?;
        }
        Self::from_parts(parts).ok_or_else(|| {
            let names = Self::PARTS.join(", ");
            let detail = format!("is missing: give at least one of {names}");
            InvalidField::new(Self::PARTS[Self::STREET], detail)
        })
    }

    /// The address as one text, as an element stores it.
    pub(crate) fn content(&self) -> String {
        let parts = self.parts().map(Option::unwrap_or_default);
        parts.join(&SEPARATOR.to_string())
    }

    /// Reads the text that [`Self::content`] made. Missing parts are `None`.
    pub(crate) fn from_content(content: &str) -> Self {
        let mut parts = content.split(SEPARATOR);
        let part = |_| {
            let part = parts.next().filter(|part| !part.is_empty());
            part.map(str::to_owned)
        };
        Self(core::array::from_fn(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_bounded_and_come_back_from_a_content() {
        let read = |given: &[(&str, &str)]| {
            let part = |name: &str| given.iter().find(|(part, _)| *part == name);
            let parts =
                AddressParts::PARTS.map(|name| part(name).map(|(_, text)| (*text).to_owned()));
            AddressParts::checked(parts)
        };
        let parts = read(&[
            ("street", "St James's Square 12\n2nd floor"),
            ("country", "UK"),
        ]);
        let parts = parts.expect("the address is valid");
        assert_eq!(AddressParts::from_content(&parts.content()), parts);
        for (part, text, field) in [
            ("street", "", "street"),
            ("country", &*"x".repeat(513), "country"),
            ("region", "a\u{1f}b", "region"),
            ("region", " ", "region"),
        ] {
            let error = read(&[(part, text)]).expect_err("the address is invalid");
            assert_eq!(error.field, field);
        }
    }

    #[test]
    fn any_content_from_a_peer_can_be_read() {
        for content in ["", "a", &"\u{1f}b".repeat(20)] {
            let parts = AddressParts::from_content(content);
            assert_eq!(AddressParts::from_content(&parts.content()), parts);
        }
    }
}
