//! `Idempotency-Key`: a repeated POST with the same key takes effect only once.
//!
//! The id of a new entity is a hash of its collection and the key. So a retry through another node
//! creates the same entity. A request that counts gets a name that is a hash of the key.

use axum::http::{HeaderMap, HeaderName};
use grapevine_model::{Collection, CountKey};
use uuid::Uuid;

use super::header_lookup;
use crate::problem::Problem;

const HEADER: HeaderName = HeaderName::from_static("idempotency-key");
/// The name of the header in problems.
pub(crate) const FIELD: &str = "Idempotency-Key";
/// What a client is told that sends a key with a count of a number.
pub(crate) const NO_KEYS_OF_NUMBERS: &str = "a number knows no idempotency keys: count with a counter, or guard the request with `If-Match`";
/// The maximum number of characters in a key.
const MAX_IDEMPOTENCY_KEY_CHARS: usize = 255;

/// The key of a request, if it has one.
pub(crate) fn key(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    let is_valid = |key: &str| (1..=MAX_IDEMPOTENCY_KEY_CHARS).contains(&key.len());
    let key = header_lookup::single(headers, &HEADER).ok();
    key.filter(|key| key.is_none_or(is_valid)).ok_or_else(|| {
        let detail = format!("send the header `{FIELD}` once, with 1 to {MAX_IDEMPOTENCY_KEY_CHARS} visible ASCII characters");
        Problem::malformed(FIELD, detail)
    })
}

/// Refuses an idempotency key for an operation that does not support one. A client that sends a key
/// relies on it.
pub(crate) fn refuse(headers: &HeaderMap, detail: &str) -> Result<(), Problem> {
    if headers.contains_key(HEADER) {
        return Err(Problem::invalid(FIELD, detail));
    }
    Ok(())
}

/// Returns the digest of the idempotency key of a count.
pub(crate) fn count_key(key: &str) -> CountKey {
    digest("grapevine 2026 counted request", &[key])
}

/// Returns the digest of a request that posts to `topic` with the idempotency key `key`.
pub(crate) fn message_request(topic: &str, key: &str) -> [u8; 16] {
    digest("grapevine 2026 posted message key", &[topic, key])
}

/// Returns the id of the entity that a request with the idempotency key `key` creates in
/// `collection`.
#[must_use]
pub fn derived_id(collection: Collection, key: &str) -> Uuid {
    Uuid::new_v8(digest(
        "grapevine 2025 idempotency key",
        &[collection.name(), key],
    ))
}

/// The digest of `parts`, separated by zeros, for one purpose.
#[must_use]
pub fn digest<const BYTES: usize>(purpose: &str, parts: &[&str]) -> [u8; BYTES] {
    let mut hasher = blake3::Hasher::new_derive_key(purpose);
    for (index, part) in parts.iter().enumerate() {
        if index > 0 {
            hasher.update(&[0]);
        }
        hasher.update(part.as_bytes());
    }
    let mut bytes = [0; BYTES];
    hasher.finalize_xof().fill(&mut bytes);
    bytes
}
