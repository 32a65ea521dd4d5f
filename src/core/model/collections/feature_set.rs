//! The names of the optional features, and sets of them.
//!
//! The core knows the features only by name, so that nodes can tell each other which ones they
//! have.

use core::fmt;

use serde::{Deserialize, Serialize};

/// An optional part of a node. Each is a Cargo feature of the same name. The order of the
/// variants is part of the stored encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeatureName {
    /// The address book.
    Contacts,
    /// The address book for phones. It needs [`Self::Contacts`].
    CardDav,
    /// The Redis protocol.
    Redis,
    /// Leases, and writes under a lease.
    Lease,
    /// The web page.
    Web,
}

impl FeatureName {
    /// All features.
    pub const ALL: [Self; 5] = [
        Self::Contacts,
        Self::CardDav,
        Self::Redis,
        Self::Lease,
        Self::Web,
    ];

    /// Returns the name of the Cargo feature.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Contacts => "contacts",
            Self::CardDav => "carddav",
            Self::Redis => "redis",
            Self::Lease => "lease",
            Self::Web => "web",
        }
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// A set of features. The default has all of them.
///
/// No feature may take the highest bit, because stored entries of the member list can have it.
///
/// ```
/// use grapevine_model::{FeatureName, FeatureSet};
///
/// let features = FeatureSet::ALL.without(FeatureName::Web).without(FeatureName::Lease);
/// assert_eq!(features.missing().to_string(), "lease, web");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureSet(u8);

impl FeatureSet {
    /// All features.
    pub const ALL: Self = Self((1 << FeatureName::ALL.len()) - 1);
    /// No feature: only the core.
    pub const NONE: Self = Self(0);

    /// Returns true if the set has `feature`.
    #[must_use]
    pub const fn contains(self, feature: FeatureName) -> bool {
        self.0 & feature.bit() != 0
    }

    /// Returns the set with `feature` added.
    #[must_use]
    pub const fn with(self, feature: FeatureName) -> Self {
        Self(self.0 | feature.bit())
    }

    /// Returns the set with `feature` removed.
    #[must_use]
    pub const fn without(self, feature: FeatureName) -> Self {
        Self(self.0 & !feature.bit())
    }

    /// Returns the features that are in both sets.
    #[must_use]
    pub const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns the features that are not in the set.
    #[must_use]
    pub const fn missing(self) -> Self {
        Self(Self::ALL.0 & !self.0)
    }

    /// Returns the features of the set, in the order of [`FeatureName::ALL`].
    pub fn iter(self) -> impl Iterator<Item = FeatureName> {
        FeatureName::ALL
            .into_iter()
            .filter(move |feature| self.contains(*feature))
    }

    /// Returns their names.
    #[must_use]
    pub fn names(self) -> Vec<String> {
        self.iter()
            .map(|feature| feature.as_str().to_owned())
            .collect()
    }
}

impl Default for FeatureSet {
    fn default() -> Self {
        Self::ALL
    }
}

impl FromIterator<FeatureName> for FeatureSet {
    fn from_iter<I: IntoIterator<Item = FeatureName>>(features: I) -> Self {
        features.into_iter().fold(Self::NONE, Self::with)
    }
}

impl fmt::Display for FeatureSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().join(", "))
    }
}

impl fmt::Debug for FeatureSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
