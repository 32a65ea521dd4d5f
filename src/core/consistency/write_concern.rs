//! The write concern: the number of replicas that make a write durable before the response.

use core::{fmt, num::NonZeroU16, str::FromStr};

use serde::{Serialize, Serializer};

/// The number of replicas that make a write durable before the response.
///
/// ```
/// use grapevine_consistency::WriteConcern;
///
/// assert_eq!("majority".parse(), Ok(WriteConcern::Majority));
/// assert_eq!("2".parse::<WriteConcern>()?.required(3), 2);
/// # Ok::<(), grapevine_consistency::InvalidWriteConcern>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteConcern {
    /// One replica. If none can be reached, the node may store the write as a hint. No read sees a
    /// hint before it has reached a replica.
    Any,
    /// This number of replicas.
    Replicas(NonZeroU16),
    /// More than half of the replicas.
    Majority,
    /// All replicas.
    All,
}

/// The text is not a write concern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a write concern must be a number from 1 to 65535, `majority`, `all` or `any`")]
pub struct InvalidWriteConcern;

impl WriteConcern {
    /// The name of the HTTP header.
    pub const HEADER: &str = "Grapevine-Write-Concern";
    /// One replica: the default.
    pub const ONE: Self = Self::Replicas(NonZeroU16::MIN);

    /// Returns the number of replicas that must confirm a write, if the data has `replicas`.
    #[must_use]
    pub fn required(self, replicas: usize) -> usize {
        match self {
            Self::Any => 1,
            Self::Replicas(count) => count.get().into(),
            Self::Majority => replicas / 2 + 1,
            Self::All => replicas.max(1),
        }
    }
}

impl FromStr for WriteConcern {
    type Err = InvalidWriteConcern;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "any" => Ok(Self::Any),
            "majority" => Ok(Self::Majority),
            "all" => Ok(Self::All),
            _ if text.starts_with('+') => Err(InvalidWriteConcern),
            _ => (text.parse().map(Self::Replicas)).map_err(|_| InvalidWriteConcern),
        }
    }
}

impl fmt::Display for WriteConcern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("any"),
            Self::Replicas(count) => count.fmt(f),
            Self::Majority => f.write_str("majority"),
            Self::All => f.write_str("all"),
        }
    }
}

impl Serialize for WriteConcern {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_positive_numbers_and_three_words_are_write_concerns() {
        for text in ["1", "65535", "any", "majority", "all"] {
            let concern = text
                .parse::<WriteConcern>()
                .map(|concern| concern.to_string());
            assert_eq!(concern.as_deref(), Ok(text));
        }
        for text in ["", "0", "-1", "+2", "65536", "2.0", "ALL", "quorum"] {
            assert!(text.parse::<WriteConcern>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_majority_is_more_than_half() {
        let required = [1, 2, 3, 4, 5].map(|replicas| WriteConcern::Majority.required(replicas));
        assert_eq!(required, [1, 2, 2, 3, 3]);
    }
}
