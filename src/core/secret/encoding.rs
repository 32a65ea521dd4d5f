//! The text form of invitations and key files: a prefix, then the value and a checksum in base64.

use std::{io, path::Path};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use grapevine_util::codec;
use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use zeroize::Zeroizing;

use crate::file::{read_bounded, write_private};

const CHECKSUM_BYTES: usize = 4;
const MAX_FILE_BYTES: u64 = 64 * 1024;

pub(crate) fn encode(prefix: &str, value: &impl Serialize) -> Zeroizing<String> {
    let bytes = Zeroizing::new(codec::encode(value).expect("texts and bytes can be encoded"));
    let bytes = Zeroizing::new([&bytes[..], &checksum(&bytes)].concat());
    let mut text = Zeroizing::new(prefix.to_owned());
    URL_SAFE_NO_PAD.encode_string(&*bytes, &mut text);
    text
}

/// Ignores white space, because mail programs and terminals break long lines.
pub(crate) fn decode<T: DeserializeOwned>(prefix: &str, text: &str) -> Option<T> {
    let text = Zeroizing::new(text.split_whitespace().collect::<String>());
    let bytes = Zeroizing::new(URL_SAFE_NO_PAD.decode(text.strip_prefix(prefix)?).ok()?);
    let (value, expected) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
    if checksum(value) != *expected {
        return None;
    }
    codec::decode(value).ok()
}

/// Reads one of the last fields. An invitation or a stored credential of 0.7.0 or earlier ends
/// before those that it does not need.
#[expect(clippy::unnecessary_wraps, reason = "serde needs this signature")]
pub(crate) fn last_field<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(deserializer).unwrap_or_default())
}

/// Returns `None` if the file does not exist.
pub(crate) fn read<T: DeserializeOwned>(prefix: &str, path: &Path) -> io::Result<Option<T>> {
    let text = match read_bounded(path, MAX_FILE_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result?,
    };
    decode(prefix, &text).map(Some).ok_or_else(|| {
        let path = path.display();
        let message = format!("{path} is damaged; remove it, and join with a new invitation");
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

pub(crate) fn write(prefix: &str, path: &Path, value: &impl Serialize) -> io::Result<()> {
    write_private(path, encode(prefix, value).as_bytes())
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let hash = blake3::derive_key("grapevine 2026 text checksum", bytes);
    [hash[0], hash[1], hash[2], hash[3]]
}
