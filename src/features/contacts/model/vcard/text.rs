//! The text of content lines: escaping, folding and line breaks (RFC 6350, sections 3.2 and 3.4;
//! the same in RFC 2426), and quoted-printable values of old cards.

use base64::{
    alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

/// Maximum number of bytes of a line without its line break. Longer lines are folded.
const MAX_LINE_BYTES: usize = 75;

/// Accepts base64 with and without padding, because programs write both.
pub(crate) const TOLERANT_BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Stands for `;ENCODING=` before data that cannot be decoded.
pub(crate) const BROKEN_ENCODING: &str = ";X-GRAPEVINE-ENCODING=";

/// Escapes `text` as the value of a text property, or as a component of one.
pub(crate) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(c) = characters.next() {
        match c {
            '\\' | ',' | ';' => escaped.extend(['\\', c]),
            '\r' if characters.peek() == Some(&'\n') => {}
            // A line break in a value would end the line.
            '\n' | '\r' => escaped.push_str("\\n"),
            _ => escaped.push(c),
        }
    }
    escaped
}

/// Returns the value of a structured property with these parts. Missing parts are empty.
pub(crate) fn structured(parts: &[Option<&str>]) -> String {
    let parts = parts.iter().map(|part| escaped(part.unwrap_or_default()));
    parts.collect::<Vec<_>>().join(";")
}

/// Undoes [`escaped`].
pub(crate) fn unescaped(value: &str) -> String {
    unescape(value, 'r')
}

/// Like [`unescaped`], but `\r` is a carriage return. No standard says so, but programs write it.
pub(crate) fn unescaped_with_returns(value: &str) -> String {
    unescape(value, '\r')
}

fn unescape(value: &str, escaped_r: char) -> String {
    let mut text = String::with_capacity(value.len());
    let mut characters = value.chars();
    while let Some(c) = characters.next() {
        if c != '\\' {
            text.push(c);
            continue;
        }
        match characters.next() {
            Some('n' | 'N') => text.push('\n'),
            Some('r') => text.push(escaped_r),
            Some(c) => text.push(c),
            None => text.push('\\'),
        }
    }
    text
}

/// Splits `value` at each `separator` without a backslash before it.
pub(crate) fn split_escaped(value: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut escape = false;
    value.split(move |c| {
        let is_escaped = escape;
        escape = c == '\\' && !is_escaped;
        c == separator && !is_escaped
    })
}

/// Adds `line` to `text`, folded between characters. It is not folded after a `=`, because a
/// quoted-printable value would lose this character as a soft line break. The exception is a run of
/// `=` that fills a whole line.
pub(crate) fn push_line(text: &mut String, line: &str) {
    let mut free = MAX_LINE_BYTES;
    for (index, c) in line.char_indices() {
        let begins_signs = c == '=' && !line[..index].ends_with('=');
        let needed = if begins_signs {
            unsplittable_bytes(&line[index..])
        } else {
            c.len_utf8()
        };
        if needed > free && (free < c.len_utf8() || needed < MAX_LINE_BYTES) {
            text.push_str("\r\n ");
            free = MAX_LINE_BYTES - 1;
        }
        text.push(c);
        free -= c.len_utf8();
    }
    text.push_str("\r\n");
}

/// Returns the length of the `=` signs at the beginning of `text` and the character after them, in
/// bytes.
fn unsplittable_bytes(text: &str) -> usize {
    let signs = text.len() - text.trim_start_matches('=').len();
    let next = text[signs..].chars().next();
    signs + next.map_or(0, char::len_utf8)
}

/// Splits `text` at each `separator` that is not in quotes.
pub(crate) fn split_unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut quoted = false;
    text.split(move |c| {
        quoted ^= c == '"';
        c == separator && !quoted
    })
}

/// Decodes quoted-printable text; `None` if a `=` is not followed by two hexadecimal digits.
pub(crate) fn from_quoted_printable(text: &str) -> Option<Vec<u8>> {
    let mut pieces = text.split('=');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}

/// Decodes a quoted-printable value. Encoded characters are text, so a `;` among them is escaped. A
/// `;` that was not encoded separates components, and stays.
pub(crate) fn readable(value: &str, charset: Option<&str>) -> String {
    let declared = charset.and_then(|label| Encoding::for_label(label.as_bytes()));
    let wide = declared.is_some_and(|encoding| encoding != UTF_8 && !encoding.is_single_byte());
    let source = value.strip_suffix('=').unwrap_or(value).as_bytes();
    let mut bytes = Vec::with_capacity(source.len());
    let mut index = 0;
    while let Some(byte) = source.get(index) {
        let decoded = (*byte == b'=')
            .then(|| source.get(index + 1..index + 3))
            .flatten()
            .and_then(|digits| core::str::from_utf8(digits).ok())
            .and_then(|digits| u8::from_str_radix(digits, 16).ok());
        let Some(decoded) = decoded else {
            bytes.push(*byte);
            index += 1;
            continue;
        };
        index += 3;
        match decoded {
            b'\r' if source[index..].starts_with(b"=0A") => {}
            b'\n' | b'\r' => bytes.extend_from_slice(b"\\n"),
            // In some charsets this byte is the second half of a character.
            b'\\' if wide => bytes.push(decoded),
            b';' | b',' | b'\\' => bytes.extend([b'\\', decoded]),
            _ => bytes.push(decoded),
        }
    }
    let bytes = match String::from_utf8(bytes) {
        Ok(text) if text.is_ascii() || declared.is_none_or(|encoding| encoding == UTF_8) => {
            return text;
        }
        Ok(text) => text.into_bytes(),
        Err(error) => error.into_bytes(),
    };
    let encoding = declared.unwrap_or(WINDOWS_1252);
    let (text, _) = encoding.decode_without_bom_handling(&bytes);
    text.into_owned()
}

/// Returns true if `text` begins with `start`, in any case.
pub(crate) fn begins(text: &str, start: &str) -> bool {
    let found = text.get(..start.len());
    found.is_some_and(|found| found.eq_ignore_ascii_case(start))
}

/// Returns true if `name` is among `names`, in any case.
pub(crate) fn is_one_of(name: &str, names: &[&str]) -> bool {
    names.iter().any(|other| other.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_folded_at_the_limit_and_between_characters() {
        let mut text = String::new();
        push_line(&mut text, &format!("NOTE:{}", "né\u{1f600}".repeat(100)));
        assert!(text.split("\r\n").all(|line| line.len() <= MAX_LINE_BYTES));
        let unfolded = text.replace("\r\n ", "");
        assert_eq!(unfolded, format!("NOTE:{}\r\n", "né\u{1f600}".repeat(100)));
    }

    #[test]
    fn a_line_is_not_folded_after_an_equals_sign() {
        for before in 0..MAX_LINE_BYTES {
            for signs in [1, 2, 5, 200] {
                let line = format!("X:{}{}é", "a".repeat(before), "=".repeat(signs));
                let mut text = String::new();
                push_line(&mut text, &line);
                assert!(text.split("\r\n").all(|line| line.len() <= MAX_LINE_BYTES));
                assert!(signs > MAX_LINE_BYTES || !text.contains("=\r\n "), "{text}");
                assert_eq!(text.replace("\r\n ", ""), format!("{line}\r\n"));
            }
        }
    }

    #[test]
    fn line_breaks_in_values_are_escaped() {
        assert_eq!(escaped("a\r\nb\rc\nd;e,f\\g"), "a\\nb\\nc\\nd\\;e\\,f\\\\g");
    }

    #[test]
    fn escaped_parts_are_read_back_unchanged() {
        let parts = ["a;  b,c\\", "", "d\ne"];
        let value = structured(&[Some(parts[0]), None, Some(parts[2])]);
        let read: Vec<String> = split_escaped(&value, ';').map(unescaped).collect();
        assert_eq!(read, parts);
    }

    #[test]
    fn separators_in_quotes_are_ignored() {
        let parts: Vec<&str> = split_unquoted("TEL;X=\"a;b\";TYPE=c", ';').collect();
        assert_eq!(parts, ["TEL", "X=\"a;b\"", "TYPE=c"]);
    }
}
