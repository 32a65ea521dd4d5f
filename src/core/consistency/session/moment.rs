//! Moments: the commits that session tokens and positions name.

use grapevine_crdt::raw::Origin;
use serde::{Deserialize, Serialize};

/// One commit of an incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The incarnation that made the commit, as the last 48 bits of its replica id.
    pub origin: Origin,
    /// The number of the commit.
    #[serde(with = "six_bytes")]
    pub commit: u64,
}

/// Encodes numbers below 2^48 in 6 bytes, so that the length is constant. A node would need
/// thousands of years for 2^48 commits.
pub mod six_bytes {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// Writes 6 bytes.
    #[allow(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde requires this signature"
    )]
    pub fn serialize<S: Serializer>(number: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = number.to_be_bytes();
        let six: &[u8; 6] = bytes.last_chunk().expect("the array has 8 bytes");
        six.serialize(serializer)
    }

    /// Reads 6 bytes.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        let six = <[u8; 6]>::deserialize(deserializer)?;
        Ok(six
            .iter()
            .fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }
}
