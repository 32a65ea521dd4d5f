//! Reads the `PHOTO` property of a card, in the forms that different programs write.
//!
//! Reading does not change the raw line. This module must not know which of several photos is
//! shown.

use std::borrow::Cow;

use base64::Engine as _;

use super::image_type::{image_type, sniffed};
use crate::{
    fields::{raw_property::RawProperty, rules::MAX_URL_CHARS},
    vcard::{
        head::{Head, split_line},
        media_types::media_type_named,
        text::{
            BROKEN_ENCODING, TOLERANT_BASE64, begins, is_one_of, readable, split_unquoted,
            unescaped,
        },
    },
};

/// The media type of data that is not a known image.
const UNKNOWN_TYPE: &str = "application/octet-stream";
/// How many base64 characters are decoded to recognize the type of an image.
const SNIFFED_CHARS: usize = 24;
/// How many base64 characters are checked at once. A multiple of 4.
const CHECKED_CHARS: usize = 4_096;

/// The problem of invalid base64 data.
pub(crate) const BROKEN: &str = "the base64 data is invalid";

/// A parsed `PHOTO`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PhotoSource<'a> {
    /// The image is in the card, as `base64`. `bytes` is its decoded size.
    Inline {
        media_type: String,
        base64: Cow<'a, str>,
        bytes: usize,
    },
    Elsewhere(String),
    Unreadable(&'static str),
}

impl<'a> PhotoSource<'a> {
    pub(crate) fn parse(raw: &'a RawProperty) -> Self {
        let Some((head_text, value)) = split_line(&raw.line) else {
            return Self::Unreadable("the property has no value");
        };
        let value = value.trim();
        let encoded = Head::read(head_text.as_bytes());
        let value = if encoded.quoted_printable {
            let text = readable(value, encoded.charset.as_deref());
            Cow::Owned(unescaped(&text))
        } else {
            Cow::Borrowed(value)
        };
        let declared = split_unquoted(head_text, ';').skip(1).find_map(declared);
        if value.is_empty() {
            Self::Unreadable("the photo is empty")
        } else if begins(&value, "data:") {
            Self::data(value, declared)
        } else if begins(&value, "http://") || begins(&value, "https://") {
            Self::elsewhere(unescaped(&value))
        } else if encoded.base64
            || head_text.contains(BROKEN_ENCODING)
            || sniffed_base64(&value).is_some()
        {
            // Some programs do not declare the encoding.
            Self::inline(value, declared)
        } else {
            Self::Unreadable(
                "the photo is neither base64 data nor a URI with the scheme data, http or https",
            )
        }
    }

    fn elsewhere(uri: String) -> Self {
        if uri.len() > MAX_URL_CHARS {
            Self::Unreadable("the URI is too long")
        } else if uri.contains(|c: char| c.is_control() || c.is_whitespace()) {
            Self::Unreadable("the URI has spaces or control characters")
        } else {
            Self::Elsewhere(uri)
        }
    }

    /// Reads a `data:` URI (RFC 2397).
    fn data(value: Cow<'a, str>, declared: Option<String>) -> Self {
        let Some((meta, _)) = value.split_once(',') else {
            return Self::Unreadable("the data: URI has no comma");
        };
        let start = meta.len() + 1;
        // Some programs escape characters without need.
        let meta = meta["data:".len()..].replace('\\', "");
        let mut parts = meta.split(';');
        let media_type = parts.next().and_then(image_type);
        if !parts.any(|part| part.trim().eq_ignore_ascii_case("base64")) {
            return Self::Unreadable("the data: URI is not base64");
        }
        let base64 = match value {
            Cow::Borrowed(value) => Cow::Borrowed(&value[start..]),
            Cow::Owned(value) => Cow::Owned(value[start..].to_owned()),
        };
        Self::inline(base64, media_type.or(declared))
    }

    fn inline(base64: Cow<'a, str>, declared: Option<String>) -> Self {
        let bytes = match decoded_len(&base64) {
            None if base64.bytes().any(|byte| byte.is_ascii_whitespace()) => {
                return Self::inline(base64.split_ascii_whitespace().collect(), declared);
            }
            None => return Self::Unreadable(BROKEN),
            Some(0) => return Self::Unreadable("the photo is empty"),
            Some(bytes) => bytes,
        };
        let sniffed = || sniffed_base64(&base64).unwrap_or(UNKNOWN_TYPE).to_owned();
        let media_type = declared.unwrap_or_else(sniffed);
        Self::Inline {
            media_type,
            base64,
            bytes,
        }
    }
}

/// Returns the image type that a parameter names: `TYPE=JPEG`, `TYPE="image/jpeg,pref"`,
/// `MEDIATYPE=image/avif`, `JPEG`.
fn declared(parameter: &str) -> Option<String> {
    let (name, values) = parameter.split_once('=').unwrap_or(("TYPE", parameter));
    let name = name.trim();
    if !is_one_of(name, &["TYPE", "MEDIATYPE"]) {
        return None;
    }
    values
        .split(',')
        .map(|value| value.trim_matches([' ', '"']))
        .find_map(|value| image_type(media_type_named(value).unwrap_or(value)))
}

/// Recognizes the type of an image by its first bytes.
fn sniffed_base64(base64: &str) -> Option<&'static str> {
    let start = base64.get(..base64.len().min(SNIFFED_CHARS))?;
    sniffed(&TOLERANT_BASE64.decode(start).ok()?)
}

/// Returns the decoded size of `base64`; `None` if it is invalid. Law: the result agrees with
/// [`TOLERANT_BASE64`].
fn decoded_len(base64: &str) -> Option<usize> {
    let digits = base64.trim_end_matches('=');
    let max_padding = match digits.len() % 4 {
        0 => 0,
        1 => return None,
        rest => 4 - rest,
    };
    // The decoder checks digits faster than a loop. Padding in the middle gives too few bytes.
    let mut buffer = [0; CHECKED_CHARS];
    let is_valid =
        |chunk: &[u8]| TOLERANT_BASE64.decode_slice(chunk, &mut buffer) == Ok(chunk.len() * 3 / 4);
    let mut chunks = digits.as_bytes().chunks(CHECKED_CHARS);
    let is_padded = base64.len() - digits.len() <= max_padding;
    (is_padded && chunks.all(is_valid)).then_some(digits.len() * 3 / 4)
}

/// Decodes `base64`; `None` if it is invalid.
pub(crate) fn decode(base64: &str) -> Option<Vec<u8>> {
    TOLERANT_BASE64.decode(base64).ok()
}

#[cfg(test)]
mod tests {
    use base64::prelude::BASE64_STANDARD;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn long_data_is_valid_unless_it_has_padding_in_the_middle() {
        let start = "A".repeat(CHECKED_CHARS - 1);
        let bytes = CHECKED_CHARS / 4 * 3 + 1;
        assert_eq!(decoded_len(&format!("{start}AAA==")), Some(bytes));
        assert_eq!(decoded_len(&format!("{start}=AA==")), None);
    }

    proptest! {
        #[test]
        fn the_computed_size_is_that_of_the_decoded_data(text in "[A-Za-z0-9+/]{0,9}={0,3}[A*]?", bytes in any::<Vec<u8>>()) {
            let decoded = TOLERANT_BASE64.decode(&text).ok().map(|bytes| bytes.len());
            prop_assert_eq!(decoded_len(&text), decoded, "{}", text);
            let encoded = BASE64_STANDARD.encode(&bytes);
            prop_assert_eq!(decoded_len(&encoded), Some(bytes.len()));
        }
    }
}
