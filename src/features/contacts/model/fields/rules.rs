//! The limits of a contact, and the rules for its texts.

use time::{Date, macros::format_description};

pub(crate) use grapevine_api::InvalidField;

/// Maximum number of characters of an id that a client chooses.
pub(crate) const MAX_CONTACT_ID_CHARS: usize = 128;
/// Maximum number of characters of a name.
pub(crate) const MAX_NAME_CHARS: usize = 256;
/// Maximum number of characters of an organization, a department or a title.
pub(crate) const MAX_LINE_CHARS: usize = 256;
/// Maximum number of characters of an address.
pub(crate) const MAX_ADDRESS_CHARS: usize = 1_024;
/// Maximum number of characters of one part of a postal address.
pub(crate) const MAX_ADDRESS_PART_CHARS: usize = 512;
/// Maximum number of characters of a note.
pub(crate) const MAX_NOTE_CHARS: usize = 65_536;
/// Maximum number of phones, e-mail, web and postal addresses and groups of a contact, for each
/// kind.
pub(crate) const MAX_ELEMENTS: usize = 100;
/// Maximum number of characters of a phone number.
pub(crate) const MAX_NUMBER_CHARS: usize = 128;
/// Maximum number of characters of an e-mail address.
pub(crate) const MAX_EMAIL_CHARS: usize = 320;
/// Maximum number of characters of a web address.
pub(crate) const MAX_URL_CHARS: usize = 2_048;
/// Maximum number of characters of a label.
pub(crate) const MAX_LABEL_CHARS: usize = 64;
/// Maximum number of characters of the name of a group.
pub(crate) const MAX_GROUP_CHARS: usize = 128;
/// Maximum number of characters of the id of an element, such as a phone.
pub(crate) const MAX_ELEMENT_ID_CHARS: usize = 64;

/// Paths below `/v1/contacts/` that are not contacts.
const RESERVED_IDS: [&str; 4] = ["import", "export", "duplicates", "summary"];

/// Returns the key under which the contact `id` is stored. A UUID becomes lower case with hyphens,
/// in whatever form it was written. Other ids may have letters, digits and `-`, `_`, `.`, `~`, `@`,
/// and stay as they are.
pub fn contact_key(id: &str) -> Result<String, InvalidField> {
    if let Ok(uuid) = uuid::Uuid::try_parse(id) {
        return Ok(uuid.hyphenated().to_string());
    }
    let dots = id.bytes().all(|byte| byte == b'.');
    let plain = id
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.~@".contains(&byte));
    if dots || !plain || id.len() > MAX_CONTACT_ID_CHARS {
        return Err(InvalidField::new(
            "id",
            format!(
                "must be a UUID, or have 1 to {MAX_CONTACT_ID_CHARS} characters, only a-z, A-Z, 0-9, -, _, ., ~ and @"
            ),
        ));
    }
    if RESERVED_IDS.contains(&id) {
        return Err(InvalidField::new("id", "is reserved: choose another id"));
    }
    Ok(id.to_owned())
}

/// The maximum length of a text, and whether it may have several lines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TextRule {
    pub(crate) max_chars: usize,
    pub(crate) lines: bool,
}

impl TextRule {
    pub(crate) const fn line(max_chars: usize) -> Self {
        Self {
            max_chars,
            lines: false,
        }
    }

    pub(crate) const fn lines(max_chars: usize) -> Self {
        Self {
            max_chars,
            lines: true,
        }
    }

    /// Changes `text` so that it follows the rule: removes spaces around it, replaces forbidden
    /// control characters by spaces, and cuts it to the maximum length. Returns `None` if nothing
    /// is left.
    pub(crate) fn fit(self, text: &str) -> Option<String> {
        let fitted = if self.check(text).is_ok() {
            text.trim().to_owned()
        } else {
            let is_forbidden =
                |c: char| c.is_control() && !(self.lines && matches!(c, '\n' | '\r' | '\t'));
            let pieces = text.split(is_forbidden).map(str::trim);
            let pieces: Vec<&str> = pieces.filter(|piece| !piece.is_empty()).collect();
            let text: String = pieces.join(" ").chars().take(self.max_chars).collect();
            text.trim().to_owned()
        };
        (!fitted.is_empty()).then_some(fitted)
    }

    /// Like [`Self::check`], but a blank text is not valid.
    pub(crate) fn check_not_blank(self, text: &str) -> Result<(), String> {
        if text.trim().is_empty() {
            return Err("must not be blank".to_owned());
        }
        self.check(text)
    }

    /// Checks `text`; the error says what is wrong with it. An empty text is valid here.
    pub(crate) fn check(self, text: &str) -> Result<(), String> {
        // `nth` stops at the limit, so a very long text costs no more.
        if text.chars().nth(self.max_chars).is_some() {
            return Err(format!("has more than {} characters", self.max_chars));
        }
        let allowed = |c: char| !c.is_control() || (self.lines && matches!(c, '\n' | '\r' | '\t'));
        if !text.chars().all(allowed) {
            return Err("must not have control characters".to_owned());
        }
        Ok(())
    }
}

/// Returns the rule for a scalar field.
pub(crate) fn scalar_rule(field: &str) -> TextRule {
    match field {
        "name" => TextRule::line(MAX_NAME_CHARS),
        "address" => TextRule::lines(MAX_ADDRESS_CHARS),
        "note" => TextRule::lines(MAX_NOTE_CHARS),
        _ => TextRule::line(MAX_LINE_CHARS),
    }
}

/// Checks that `text` is a date: `YYYY-MM-DD`, or `--MM-DD` without the year.
pub(crate) fn check_birthday(text: &str) -> Result<(), String> {
    let day = match text.strip_prefix("--") {
        // February 29 is a valid birthday, so use a leap year.
        Some(rest) => parse_day(&format!("2000-{rest}")),
        None => parse_day(text),
    };
    day.map(|_| ())
        .ok_or_else(|| "must be a date such as 1975-03-14, or --03-14 without the year".to_owned())
}

pub(crate) fn parse_day(text: &str) -> Option<Date> {
    // A year with a sign would be longer.
    let is_plain = text.len() == "YYYY-MM-DD".len();
    let format = format_description!("[year]-[month]-[day]");
    is_plain.then(|| Date::parse(text, format).ok())?
}

/// Checks the text of `field`. An empty text is a missing one.
pub(crate) fn checked(
    text: Option<String>,
    field: impl Into<String>,
    check: impl Fn(&str) -> Result<(), String>,
) -> Result<Option<String>, InvalidField> {
    let text = text.filter(|text| !text.is_empty());
    match text.as_deref().map_or(Ok(()), check) {
        Ok(()) => Ok(text),
        Err(detail) => Err(InvalidField::new(field, detail)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_a_uuid_have_the_same_key() {
        let key = "9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84";
        for id in [
            key,
            "9D2B61F04A7C3E58B1C6D0937F5E2A84",
            "urn:uuid:9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84",
        ] {
            assert_eq!(contact_key(id).as_deref(), Ok(key));
        }
        assert_eq!(contact_key("ada").as_deref(), Ok("ada"));
    }

    #[test]
    fn ids_that_do_not_fit_into_a_path_are_refused() {
        for id in ["", ".", "..", "a b", "a/b", "é", "import", &"x".repeat(129)] {
            assert!(contact_key(id).is_err(), "{id}");
        }
    }

    #[test]
    fn only_existing_dates_are_valid_birthdays() {
        for day in ["1815-12-10", "2000-02-29", "--02-29"] {
            assert_eq!(check_birthday(day), Ok(()));
        }
        for day in [
            "1815-13-10",
            "1999-02-29",
            "10.12.1815",
            "18151210",
            "--13-01",
            "1815-1é-1",
        ] {
            assert!(check_birthday(day).is_err(), "{day}");
        }
    }
}
