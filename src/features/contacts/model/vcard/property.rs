//! One property of a card: `group.NAME;PARAMETER=value:text` (RFC 6350, section 3.3).
//!
//! Encoded text is read in its declared charset, else as UTF-8 if it is valid, else as
//! Windows-1252, which programs that declare nothing use.

use base64::Engine as _;
use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

use super::{
    head::{Head, split_line},
    text::{
        TOLERANT_BASE64, from_quoted_printable, is_one_of, readable, split_escaped, split_unquoted,
        unescaped, unescaped_with_returns,
    },
};

/// The values of `TYPE` that RFC 6350, RFC 7852 and RFC 9554 register.
const STANDARD_TYPES: &str = "acquaintance agent billing cell child co-resident co-worker \
    colleague contact crush date delivery emergency fax friend home kin main-number me met muse \
    neighbor pager parent sibling spouse sweetheart text textphone video voice work";

/// Types that do not say what a number or an address is for.
pub(super) const NOT_LABELS: [&str; 7] = [
    "pref", "internet", "voice", "dom", "intl", "postal", "parcel",
];

/// Parameters of vCard 2.1 that are written without a name and are not types.
pub(super) const BARE_VALUES: [&str; 4] = ["INLINE", "URL", "CID", "CONTENT-ID"];
pub(super) const BARE_ENCODINGS: [&str; 4] = ["QUOTED-PRINTABLE", "BASE64", "8BIT", "7BIT"];

/// Decodes a label as some Android phones write it, such as
/// `X-CUSTOM(CHARSET=UTF-8,ENCODING=QUOTED-PRINTABLE,=42=6F=61=74)`, to the type `X-Boat`.
pub(super) fn decode_custom_type(parameter: &str) -> Option<String> {
    let arguments = parameter.strip_prefix("X-CUSTOM(")?.strip_suffix(')')?;
    let bytes = from_quoted_printable(arguments.rsplit(',').next()?)?;
    let is_syntax = |c: char| c.is_control() || ";:,=\"\\".contains(c);
    let label = String::from_utf8_lossy(&bytes).replace(is_syntax, " ");
    Some(format!("X-{}", label.trim()))
}

/// A property of a card.
#[derive(Clone, Debug)]
pub(crate) struct Property<'a> {
    /// The whole unfolded line.
    pub(crate) line: &'a str,
    /// The name in upper case, without the group.
    pub(crate) name: String,
    /// Lines of one group belong together, such as `item1.TEL` and `item1.X-ABLabel`.
    pub(crate) group: Option<String>,
    parameters: &'a str,
    head: Head,
    /// The text after the colon.
    pub(crate) value: &'a str,
    /// Whether the part before the colon is only the name.
    pub(crate) plain: bool,
}

impl<'a> Property<'a> {
    /// Reads an unfolded line.
    pub(crate) fn read(line: &'a str) -> Option<Self> {
        let (head_text, value) = split_line(line)?;
        let (name, parameters) = head_text.split_once(';').unwrap_or((head_text, ""));
        let (group, name) = match name.split_once('.') {
            Some((group, name)) => (Some(group.trim().to_owned()), name),
            None => (None, name),
        };
        let name = name.trim().to_ascii_uppercase();
        let is_property = !matches!(name.as_str(), "" | "BEGIN" | "END");
        is_property.then(|| Self {
            line,
            name,
            group,
            parameters,
            head: Head::read(head_text.as_bytes()),
            value,
            plain: !head_text.contains([';', '.']),
        })
    }

    /// The parts of a structured property as trimmed texts. If a part has several values, they are
    /// joined by commas.
    pub(crate) fn parts(&self) -> Vec<String> {
        // Decode the value as an export writes it, because both must give the same result.
        let value = if self.head.quoted_printable {
            readable(self.value, self.head.charset.as_deref())
        } else {
            self.value.to_owned()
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
        let split = |separator| split_escaped(self.encoded_value(), separator);
        let texts = match self.name.as_str() {
            _ if self.head.base64 => vec![self.text(self.encoded_value())],
            "NICKNAME" | "CATEGORIES" => split(',').map(|piece| self.text(piece)).collect(),
            "ORG" => split(';').map(|piece| self.text(piece)).collect(),
            "N" | "ADR" => split(';')
                .map(|part| split_escaped(part, ',').map(|piece| self.text(piece)))
                .map(|values| values.collect::<Vec<_>>().join(", "))
                .collect(),
            _ => vec![self.text(self.encoded_value())],
        };
        texts.iter().map(|text| text.trim().to_owned()).collect()
    }

    /// Whether the value is a `data:` URI, or encoded bytes that are not text.
    pub(crate) fn is_binary(&self) -> bool {
        let bytes = self.bytes(self.encoded_value());
        let scheme = bytes.get(..5).unwrap_or_default();
        scheme.eq_ignore_ascii_case(b"data:") || str::from_utf8(&bytes).is_err()
    }

    /// Whether all parts of a structured property are empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.parts().iter().all(String::is_empty)
    }

    /// The first value as a trimmed text, if it is not empty.
    pub(crate) fn first(&self) -> Option<String> {
        let first = self.components().into_iter().next();
        first.filter(|text| !text.is_empty())
    }

    /// The types, and whether the parameters contain nothing else. A type is in lower case, unless
    /// a person has typed it.
    pub(crate) fn types(&self) -> (Vec<String>, bool) {
        let decoded = split_unquoted(self.parameters, ';')
            .map(|parameter| decode_custom_type(parameter).unwrap_or_else(|| parameter.to_owned()));
        let decoded = decoded.collect::<Vec<_>>().join(";");
        // Some programs escape the commas between types.
        let parameters = decoded.to_lowercase().replace("\\,", ",");
        let is_standard = |word: &&str| STANDARD_TYPES.split(' ').any(|standard| standard == *word);
        let mut types = Vec::new();
        let mut all =
            self.group.is_none() && !parameters.contains('"') && self.head == Head::default();
        for parameter in split_unquoted(&parameters, ';') {
            let (name, values) = parameter.split_once('=').unwrap_or((parameter, ""));
            let values = split_unquoted(values, ',').map(|value| value.trim().trim_matches('"'));
            match (name.trim(), &values.collect::<Vec<_>>()[..]) {
                ("" | "encoding", _) => {}
                // vCard 2.1 writes `TEL;HOME` and `TEL;X-Boat`.
                (words, [""]) if !parameter.contains('=') => {
                    all &= is_standard(&words);
                    types.extend(words.split(',').map(str::trim).filter(|word| {
                        !is_one_of(word, &BARE_ENCODINGS) && !is_one_of(word, &BARE_VALUES)
                    }));
                }
                (_, [""]) => all = false,
                ("type", [list]) if list.contains(',') => {
                    let is_type = |word: &&str| is_standard(word) || word.starts_with("x-");
                    types.extend(list.split(',').filter(is_type));
                }
                ("type", words) => types.extend(words),
                _ => all = false,
            }
        }
        // Some programs write `TYPE=HOME,TYPE=VOICE`, with a comma instead of a semicolon.
        all &= !types.iter().any(|word| word.starts_with("type="));
        // A label lacks the prefix of an extension.
        all &= !types.iter().any(|word| word.starts_with("x-"));
        let types = types.iter().map(|word| word.trim_start_matches("type="));
        let types = types.map(|word| {
            let mut spellings = decoded.split([';', ',', '=', '"']).map(str::trim);
            let original = spellings.find(|spelling| spelling.to_lowercase() == word);
            let is_custom = !is_standard(&word) && !NOT_LABELS.contains(&word);
            let original = original.filter(|_| is_custom).unwrap_or(word);
            all &= original == word && word.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
            // Programs write their own words in capitals, such as `IPHONE`.
            if original == original.to_uppercase() {
                word
            } else {
                original
            }
        });
        (types.map(str::to_owned).collect(), all)
    }

    /// The value without a soft line break at its end.
    fn encoded_value(&self) -> &str {
        let unfinished = self.value.strip_suffix('=');
        unfinished
            .filter(|_| self.head.quoted_printable)
            .unwrap_or(self.value)
    }

    /// Decodes one component. It stays as it is if it is not encoded as declared.
    fn bytes(&self, component: &str) -> Vec<u8> {
        let text = unescaped_with_returns(component);
        let decoded = if self.head.quoted_printable {
            from_quoted_printable(&text)
        } else if self.head.base64 {
            TOLERANT_BASE64.decode(text.replace([' ', '\t'], "")).ok()
        } else {
            None
        };
        decoded.unwrap_or_else(|| text.into_bytes())
    }

    /// The text of one component, with `\n` as line breaks.
    fn text(&self, component: &str) -> String {
        let bytes = self.bytes(component);
        let is_encoded = self.head.quoted_printable || self.head.base64;
        let declared = self.head.charset.as_deref().filter(|_| is_encoded);
        let declared = declared.and_then(|label| Encoding::for_label(label.as_bytes()));
        let guessed = str::from_utf8(&bytes).map_or(WINDOWS_1252, |_| UTF_8);
        let encoding = declared.unwrap_or(guessed);
        let (text, _) = encoding.decode_without_bom_handling(&bytes);
        text.replace("\r\n", "\n").replace('\r', "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(line: &str) -> Option<String> {
        Property::read(line).and_then(|property| property.first())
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
        let property = Property::read(line).expect("the line is a property");
        assert_eq!(property.components()[..2], ["N\u{fa}\u{f1}ez", "Ana"]);
    }

    #[test]
    fn text_that_is_not_encoded_as_declared_stays_as_it_is() {
        assert_eq!(first("NOTE;ENCODING=b:w5E").as_deref(), Some("\u{d1}"));
        assert_eq!(first("NOTE;ENCODING=b:a-b").as_deref(), Some("a-b"));
        let sum = first("NOTE;QUOTED-PRINTABLE:1+1=2, =41");
        assert_eq!(sum.as_deref(), Some("1+1=2, =41"));
    }

    #[test]
    fn types_count_with_and_without_the_name_of_their_parameter() {
        for (head, types, is_all) in [
            ("TEL;HOME;type=Boat,cell", "home Boat cell", false),
            ("TEL;HOME;type=boat,cell", "home boat cell", true),
            ("TEL;HOME;BOAT", "home boat", false),
            ("TEL;TYPE=\"boat,cell\"", "cell", false),
            ("TEL;TYPE=HOME,TYPE=VOICE", "home voice", false),
        ] {
            let line = format!("{head}:1");
            let property = Property::read(&line).expect("the line is a property");
            let (found, all) = property.types();
            assert_eq!((found.join(" ").as_str(), all), (types, is_all), "{head}");
        }
    }

    #[test]
    fn lines_without_a_colon_are_not_properties() {
        assert!(Property::read("hello").is_none());
        assert!(Property::read("").is_none());
    }
}
