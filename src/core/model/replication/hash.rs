//! Short hashes, by which peers compare their data.

/// Returns the first 16 bytes of the BLAKE3 hash as a number.
#[must_use]
pub fn short_hash(bytes: &[u8]) -> u128 {
    shorten(&blake3::hash(bytes))
}

/// Returns the first 16 bytes of a hash as a number.
#[must_use]
pub fn shorten(hash: &blake3::Hash) -> u128 {
    let head = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
    u128::from_be_bytes(*head)
}
