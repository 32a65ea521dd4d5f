//! The trait that all types share.

use crate::Version;

/// A conflict-free replicated data type with deltas.
///
/// Merging is commutative, associative and idempotent. So copies that have merged the same changes
/// are equal, in whatever order and however often the changes came.
///
/// Source: Almeida, Shoker, Baquero, "Delta State Replicated Data Types" (2018).
pub trait Crdt {
    /// Adds the changes of `other`, which is another copy or a delta.
    fn merge(&mut self, other: &Self);

    /// Names the changes that this copy has.
    fn version(&self) -> Version;

    /// Returns the changes that a copy with the version `since` lacks.
    #[must_use]
    fn delta(&self, since: &Version) -> Self;
}

/// Implements [`Crdt`], [`Default`] and `new` for a type whose only field does the work.
macro_rules! forward_to_field {
    ($type:ty $(, $parameter:ident $(: $bound:ident)?)*) => {
        impl<$($parameter),*> $type {
            /// Returns a value that nobody has changed.
            #[must_use]
            pub fn new() -> Self {
                Self(Default::default())
            }
        }

        impl<$($parameter),*> Default for $type {
            fn default() -> Self {
                Self::new()
            }
        }

        impl<$($parameter: Clone $(+ $bound)?),*> $crate::Crdt for $type {
            fn merge(&mut self, other: &Self) {
                self.0.merge(&other.0);
            }

            fn version(&self) -> $crate::Version {
                self.0.version()
            }

            fn delta(&self, since: &$crate::Version) -> Self {
                Self(self.0.delta(since))
            }
        }
    };
}

pub(crate) use forward_to_field;
