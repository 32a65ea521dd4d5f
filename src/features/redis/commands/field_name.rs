//! The names of the fields of a hash, which can be any bytes.
//!
//! A name that is not UTF-8 is stored in unpadded base64url, so it has at most 752 bytes.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

use crate::protocol::reply::{RedisError, Reply};

/// The names in a map are texts. A name that is not UTF-8 is stored in base64 after this prefix.
const BINARY_PREFIX: &str = "$grapevine-base64url:";

/// Returns the stored name of a field. No two fields have the same.
pub(crate) fn name(field: &[u8]) -> Result<String, RedisError> {
    match str::from_utf8(field) {
        Ok(text) if binary_name(text).is_some() => Err(RedisError::refusal(
            "ERR this name of a field stands for a binary name; send its bytes",
        )),
        Ok(text) => Ok(text.to_owned()),
        Err(_) => Ok(format!("{BINARY_PREFIX}{}", URL_SAFE_NO_PAD.encode(field))),
    }
}

/// Returns the bytes that a stored name stands for; `None` if it stands for itself.
fn binary_name(stored: &str) -> Option<Vec<u8>> {
    let bytes = URL_SAFE_NO_PAD.decode(stored.strip_prefix(BINARY_PREFIX)?);
    bytes.ok().filter(|bytes| str::from_utf8(bytes).is_err())
}

/// The inverse of [`name`].
pub(crate) fn name_reply(stored: String) -> Reply {
    binary_name(&stored).map_or_else(|| stored.into(), |bytes| Reply::Bytes(bytes.into()))
}
