//! The part of a content line before its colon: the name and the parameters.

/// The colon after the name and the parameters must be within this many bytes.
const MAX_HEAD_BYTES: usize = 8 * 1_024;

/// Returns the part before the colon; `None` if there is no colon.
pub(crate) fn head(line: &[u8]) -> Option<&[u8]> {
    let mut quoted = false;
    let end = line.iter().take(MAX_HEAD_BYTES).position(|byte| {
        quoted ^= *byte == b'"';
        *byte == b':' && !quoted
    })?;
    Some(&line[..end])
}

/// Splits a line into its [`head`] and its value.
pub(crate) fn split_line(line: &str) -> Option<(&str, &str)> {
    let end = head(line.as_bytes())?.len();
    Some((&line[..end], &line[end + 1..]))
}

/// The parameters of a line that describe the encoding of its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) quoted_printable: bool,
    pub(crate) base64: bool,
    pub(crate) charset: Option<String>,
}

impl Head {
    pub(crate) fn read(head: &[u8]) -> Self {
        let mut read = Self::default();
        for parameter in head.split(|byte| *byte == b';').skip(1) {
            let text = String::from_utf8_lossy(parameter)
                .trim()
                .to_ascii_uppercase();
            match text.as_str() {
                "QUOTED-PRINTABLE" | "ENCODING=QUOTED-PRINTABLE" => read.quoted_printable = true,
                "BASE64" | "ENCODING=BASE64" | "ENCODING=B" => read.base64 = true,
                _ => {}
            }
            if let Some(charset) = text.strip_prefix("CHARSET=") {
                read.charset = Some(charset.trim_matches('"').to_owned());
            }
        }
        read
    }
}
