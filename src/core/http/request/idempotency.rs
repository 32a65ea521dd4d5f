//! `Idempotency-Key`: a repeated POST with the same key takes effect only once.
//!
//! The id of a new entity is a hash of its collection and the key. So a retry through another node
//! creates the same entity. A request that counts gets a name that is a hash of the key.

use std::fmt::Display;

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue},
    response::Response,
};
use grapevine_api::{ApiDuration, RETRY_KEY_PREFIX, Ttl};
use grapevine_model::{Collection, IdempotencyKey};
use grapevine_service::IDEMPOTENCY_KEY;
use uuid::Uuid;

use super::header_lookup;
use crate::problem::Problem;

const HEADER: HeaderName = HeaderName::from_static("idempotency-key");
/// The maximum number of characters in a key.
const MAX_IDEMPOTENCY_KEY_CHARS: usize = 255;

/// Separates the key of a batch from the index of a write, in the key of that write.
const INDEX_SEPARATOR: char = '#';

/// Separates a limited client from the key that it has sent.
const CLIENT_SEPARATOR: char = '\r';

/// Returns the key that a limited `client` has for itself.
pub(crate) fn key_of_client(client: impl Display, key: &str) -> String {
    format!("{client}{CLIENT_SEPARATOR}{key}")
}

fn is_short_lived(key: &str) -> bool {
    let sent = key
        .rsplit_once(CLIENT_SEPARATOR)
        .map_or(key, |(_, sent)| sent);
    sent.starts_with(RETRY_KEY_PREFIX)
}

/// Returns the key of the write `index` in the batch with `key`.
pub(crate) fn key_in_batch(key: &str, index: usize) -> String {
    format!("{key}{INDEX_SEPARATOR}{index}")
}

/// Returns the key of a request, if it has one. It differs from all results of [`key_in_batch`].
pub(crate) fn key(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let is_valid = |key: &str| (1..=MAX_IDEMPOTENCY_KEY_CHARS).contains(&key.len());
    let key = header_lookup::single(headers, &HEADER).ok();
    let key = key.filter(|key| key.is_none_or(is_valid)).ok_or_else(|| {
        let detail = format!(
            "send the header `{IDEMPOTENCY_KEY}` once, with 1 to {MAX_IDEMPOTENCY_KEY_CHARS} \
             visible ASCII characters"
        );
        Problem::malformed(IDEMPOTENCY_KEY, detail)
    })?;
    // No header contains a line break.
    Ok(key.map(|key| key.replace(INDEX_SEPARATOR, "\n")))
}

/// Sets the header `Idempotent-Replayed` if the request was made before.
pub fn mark_replay(response: &mut Response, is_replay: bool) {
    if is_replay {
        response
            .headers_mut()
            .insert("idempotent-replayed", HeaderValue::from_static("true"));
    }
}

/// Returns the idempotency key of a count with these options. The service compares the
/// amount itself.
pub(crate) fn count_key(
    key: &str,
    ttl: Option<Ttl>,
    initial_ttl: Option<ApiDuration>,
) -> IdempotencyKey {
    let hash = |name, value: String| {
        u64::from_be_bytes(digest("grapevine 2026 lifetime", &[name, &value]))
    };
    let fingerprint = match (ttl, initial_ttl) {
        (None, None) => 0,
        (Some(ttl), _) => hash("ttl", ttl.to_string()),
        (None, Some(ttl)) => hash("initial_ttl", ttl.to_string()),
    };
    IdempotencyKey {
        digest: digest("grapevine 2026 counted request", &[key]),
        fingerprint,
        is_short_lived: is_short_lived(key),
    }
}

/// Returns the idempotency key of the batch whose writes have the JSON text `writes`.
pub(crate) fn batch_key(key: &str, writes: &str) -> IdempotencyKey {
    IdempotencyKey {
        digest: digest("grapevine 2026 batch key", &[key]),
        fingerprint: u64::from_be_bytes(digest("grapevine 2026 batch", &[writes])),
        is_short_lived: is_short_lived(key),
    }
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
