//! Refuses JSON that would change when it is parsed.
//!
//! `serde_json` reads an integer beyond 64 bits as a double, and the result does not show that. So
//! every JSON text from a user passes [`check_exact_json`].

/// `serde_json` replaces an object that begins with this name by the JSON in its value.
pub(crate) const RESERVED_NAME: &str = "$serde_json::private::RawValue";

/// The part of a JSON text that cannot be stored as it is. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} {detail}")]
pub struct InexactJson {
    /// The path of the value, such as `ids[2]`; `body` for the whole text.
    pub field: String,
    detail: &'static str,
}

/// A step of the path to a value.
enum Segment<'a> {
    Index(usize),
    /// With its quotation marks and escapes.
    Name(&'a [u8]),
}

/// Checks a text that `serde_json` has accepted, so its syntax is valid and its depth is bounded.
pub fn check_exact_json(text: &[u8]) -> Result<(), InexactJson> {
    let mut path = Vec::new();
    let mut last_string = text;
    let mut rest = text;
    while let Some(token) = rest.split_off(..token_len(rest)) {
        match (token[0], path.last_mut()) {
            (b'[' | b'{', _) => path.push(Segment::Index(0)),
            (b']' | b'}', _) => _ = path.pop(),
            (b',', Some(Segment::Index(index))) => *index += 1,
            (b'"', _) => last_string = token,
            (b':', Some(segment)) => {
                *segment = Segment::Name(last_string);
                if last_string.len() > RESERVED_NAME.len() && unquote(last_string) == RESERVED_NAME
                {
                    return Err(refusal(&path, "is a reserved name; choose another"));
                }
            }
            (b'-' | b'0'..=b'9', _) if str::from_utf8(token).is_ok_and(is_large_integer) => {
                let detail = "is an integer beyond 64 bits; send it as a string, or as a double such as 1e20";
                return Err(refusal(&path, detail));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns the length of the string or number at the start of `text`, and otherwise 1.
fn token_len(text: &[u8]) -> usize {
    match text.first() {
        Some(b'"') => {
            let mut end = 1;
            while let Some(byte) = text.get(end).filter(|byte| **byte != b'"') {
                end += if *byte == b'\\' { 2 } else { 1 };
            }
            end + 1
        }
        Some(b'-' | b'0'..=b'9') => {
            let is_numeric = |byte: &&u8| b"0123456789+-.eE".contains(byte);
            text.iter().take_while(is_numeric).count()
        }
        _ => 1,
    }
}

fn is_large_integer(text: &str) -> bool {
    text.parse::<i64>().is_err() && text.parse::<u64>().is_err() && !text.contains(['.', 'e', 'E'])
}

fn unquote(string: &[u8]) -> String {
    serde_json::from_slice(string).unwrap_or_default()
}

fn refusal(path: &[Segment<'_>], detail: &'static str) -> InexactJson {
    let segments = path.iter().map(|segment| match segment {
        Segment::Index(index) => format!("[{index}]"),
        Segment::Name(name) => format!(".{}", unquote(name)),
    });
    let path: String = segments.collect();
    let field = path.strip_prefix('.');
    let field = field.map_or_else(|| format!("body{path}"), str::to_owned);
    InexactJson { field, detail }
}
