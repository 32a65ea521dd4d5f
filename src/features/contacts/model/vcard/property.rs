//! One property of a card, as `calcard` reads it.
//!
//! calcard decodes quoted-printable only from few charsets, and uses ISO-8859-1 if none is
//! declared. So this module gives it an unknown charset. Then calcard returns the bytes, and this
//! module decodes them: from the declared charset, else as UTF-8 if they are valid, else as
//! Windows-1252, which programs that declare nothing use.

use calcard::{
    Entry, Parser,
    vcard::{VCardEntry, VCardParameterName, VCardProperty, VCardValue},
};
use encoding_rs::{Encoding, WINDOWS_1252};

use super::{
    lines::{Head, head},
    text::{readable, split_escaped, unescaped},
};

/// A charset that calcard does not know.
const RAW_CHARSET: &str = "X-RAW";

/// A property of a card.
#[derive(Clone, Debug)]
pub(crate) struct Property {
    entry: VCardEntry,
    head: Head,
    /// The text after the colon; empty if the property is not structured.
    pub(crate) value: String,
    /// Whether the part before the colon is only the name.
    pub(crate) plain: bool,
    /// Whether there are quotes before the colon. calcard drops unknown types in quotes.
    quoted: bool,
}

impl Property {
    /// Reads an unfolded line of a card of `version`.
    pub(crate) fn read(line: &str, version: &str) -> Option<Self> {
        let head_text = core::str::from_utf8(head(line.as_bytes())?).ok()?;
        let value = &line[head_text.len() + 1..];
        let raw = value;
        let head = Head::read(head_text.as_bytes());
        let line = if head.quoted_printable {
            let parameters = head_text.split(';').filter(|parameter| {
                let upper = parameter.trim().to_ascii_uppercase();
                upper != "QUOTED-PRINTABLE"
                    && !upper.starts_with("CHARSET=")
                    && !upper.starts_with("ENCODING=")
            });
            // A soft line break at the end would join the next line of the card.
            let value = value.strip_suffix('=').unwrap_or(value);
            let rest = parameters.collect::<Vec<_>>().join(";");
            format!("{rest};CHARSET={RAW_CHARSET};ENCODING=QUOTED-PRINTABLE:{value}")
        } else {
            line.to_owned()
        };
        let card = format!("BEGIN:VCARD\nVERSION:{version}\n{line}\nEND:VCARD\n");
        let Entry::VCard(card) = Parser::new(&card).entry() else {
            return None;
        };
        let mut entries = card.entries.into_iter().skip(1);
        let entry = entries.next()?;
        let is_structured = matches!(entry.name, VCardProperty::N | VCardProperty::Adr);
        Some(Self {
            entry,
            head,
            value: if is_structured { raw } else { "" }.to_owned(),
            plain: !head_text.contains([';', '.']),
            quoted: head_text.contains('"'),
        })
    }

    pub(crate) const fn name(&self) -> &VCardProperty {
        &self.entry.name
    }

    pub(crate) fn group(&self) -> Option<&str> {
        self.entry.group.as_deref()
    }

    /// The parts of a structured property as trimmed texts. If a part has several values, they are
    /// joined by commas. calcard is not used for this, because it removes spaces from such values.
    pub(crate) fn parts(&self) -> Vec<String> {
        // Decode the value as an export writes it, because both must give the same result.
        let value = if self.head.quoted_printable {
            readable(&self.value, self.head.charset.as_deref())
        } else {
            self.value.clone()
        };
        split_escaped(&value, ';')
            .map(|part| {
                let values = split_escaped(part, ',').map(|value| unescaped(value.trim()));
                let values: Vec<String> = values.collect();
                values.join(", ").trim().to_owned()
            })
            .collect()
    }

    /// The values as trimmed texts, one for each component.
    pub(crate) fn components(&self) -> Vec<String> {
        self.entry
            .values
            .iter()
            .map(|value| self.text(value).trim().to_owned())
            .collect()
    }

    /// Whether the value is binary data.
    pub(crate) fn is_binary(&self) -> bool {
        matches!(self.entry.values.first(), Some(VCardValue::Binary(_)))
    }

    /// Whether all parts of a structured property are empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.parts().iter().all(String::is_empty)
    }

    /// The first value as a trimmed text, if it is not empty.
    pub(crate) fn first(&self) -> Option<String> {
        self.components()
            .into_iter()
            .next()
            .filter(|text| !text.is_empty())
    }

    /// The types in lower case, and whether the parameters contain nothing else.
    pub(crate) fn types(&self) -> (Vec<String>, bool) {
        let mut types = Vec::new();
        let mut all = self.group().is_none() && !self.quoted && self.head == Head::default();
        for parameter in &self.entry.params {
            match (&parameter.name, parameter.value.as_text()) {
                (VCardParameterName::Type, Some(text)) => {
                    let text = text.to_lowercase();
                    // Some programs write `TYPE=HOME,TYPE=VOICE`, with a comma instead of a
                    // semicolon.
                    let bare = text.strip_prefix("type=");
                    all &= bare.is_none();
                    types.push(bare.unwrap_or(&text).to_owned());
                }
                _ => all = false,
            }
        }
        (types, all)
    }

    /// The text of a value, with `\n` as line breaks.
    fn text(&self, value: &VCardValue) -> String {
        match value {
            VCardValue::Text(text) => self.decode(text.as_bytes()),
            VCardValue::Binary(data) => self.decode(&data.data),
            VCardValue::Component(parts) => {
                let parts = parts.iter().map(|part| self.decode(part.as_bytes()));
                parts.collect::<Vec<_>>().join(", ")
            }
            VCardValue::Integer(_)
            | VCardValue::Float(_)
            | VCardValue::Boolean(_)
            | VCardValue::PartialDateTime(_)
            | VCardValue::Sex(_)
            | VCardValue::GramGender(_)
            | VCardValue::Kind(_) => String::new(),
        }
    }

    fn decode(&self, bytes: &[u8]) -> String {
        let declared = self
            .head
            .charset
            .as_deref()
            .filter(|_| self.head.quoted_printable);
        let declared = declared.and_then(|label| Encoding::for_label(label.as_bytes()));
        let text = match (declared, core::str::from_utf8(bytes)) {
            (Some(encoding), _) => encoding.decode_without_bom_handling(bytes).0.into_owned(),
            (None, Ok(text)) => text.to_owned(),
            (None, Err(_)) => WINDOWS_1252
                .decode_without_bom_handling(bytes)
                .0
                .into_owned(),
        };
        text.replace("\r\n", "\n").replace('\r', "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(line: &str) -> Option<String> {
        Property::read(line, "2.1").and_then(|property| property.first())
    }

    #[test]
    fn quoted_printable_is_decoded_from_any_charset() {
        let utf8 = "NOTE;CHARSET=UTF-8;ENCODING=QUOTED-PRINTABLE:=C3=91a=0D=0Ab";
        assert_eq!(first(utf8).as_deref(), Some("\u{d1}a\nb"));
        let latin = "FN;CHARSET=ISO-8859-1;ENCODING=QUOTED-PRINTABLE:Andr=E9";
        assert_eq!(first(latin).as_deref(), Some("Andr\u{e9}"));
        let euro = "FN;CHARSET=windows-1252;QUOTED-PRINTABLE:=80";
        assert_eq!(first(euro).as_deref(), Some("\u{20ac}"));
        let japanese = "FN;ENCODING=QUOTED-PRINTABLE;CHARSET=SHIFT_JIS:=8E=52=93=63";
        assert_eq!(first(japanese).as_deref(), Some("\u{5c71}\u{7530}"));
    }

    #[test]
    fn a_soft_line_break_at_the_end_is_ignored() {
        let unfinished = "NOTE;ENCODING=QUOTED-PRINTABLE:ab=";
        assert_eq!(first(unfinished).as_deref(), Some("ab"));
    }

    #[test]
    fn text_without_a_charset_is_utf8_or_else_windows_1252() {
        assert_eq!(
            first("FN;QUOTED-PRINTABLE:=C3=91").as_deref(),
            Some("\u{d1}")
        );
        assert_eq!(first("FN;QUOTED-PRINTABLE:=D1").as_deref(), Some("\u{d1}"));
    }

    #[test]
    fn components_keep_their_positions() {
        let line = "N;ENCODING=QUOTED-PRINTABLE;CHARSET=ISO-8859-1:N=FA=F1ez;Ana;;;";
        let property = Property::read(line, "2.1").expect("the line is a property");
        assert_eq!(property.components()[..2], ["N\u{fa}\u{f1}ez", "Ana"]);
    }

    #[test]
    fn lines_without_a_colon_are_not_properties() {
        assert!(Property::read("hello", "3.0").is_none());
        assert!(Property::read("", "3.0").is_none());
    }
}
