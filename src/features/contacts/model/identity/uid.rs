//! Derives the id of a contact or a group from the `UID` of its card, or from a hash.

use uuid::Uuid;

pub(crate) const SUM_BYTES: usize = 16;

/// The id of the contact that a card with this `UID` belongs to.
#[must_use]
pub fn id_of_uid(uid: &str) -> String {
    parse_uuid(uid).unwrap_or_else(|| derived(sum_of(&[b"uid", uid.as_bytes()])))
}

pub(crate) fn parse_uuid(uid: &str) -> Option<String> {
    let parsed = Uuid::try_parse(uid).ok()?;
    Some(parsed.hyphenated().to_string())
}

pub(crate) fn derived(sum: u128) -> String {
    Uuid::new_v8(sum.to_be_bytes()).hyphenated().to_string()
}

pub(crate) fn sum_of(parts: &[&[u8]]) -> u128 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    u128::from_be_bytes(first(&hasher.finalize()))
}

pub(crate) fn first(hash: &blake3::Hash) -> [u8; SUM_BYTES] {
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}
