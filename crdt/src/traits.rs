//! The trait that all types share.

use crate::{DocumentWriter, Dot, Version};

/// A conflict-free replicated data type with deltas.
///
/// It can be the value of a [`Document`](crate::Document) or of an [`OrMap`](crate::OrMap). The
/// document calls these methods for you. For a struct of CRDTs, [`impl_crdt!`](crate::impl_crdt)
/// writes them.
///
/// Source: Almeida, Shoker, Baquero, "Delta State Replicated Data Types" (2018).
pub trait Crdt: Default {
    /// Adds the changes of another copy of this value. Returns true if anything was new.
    ///
    /// Merging is commutative, associative and idempotent. So copies that have merged the same
    /// changes are equal, in whatever order and however often the changes came.
    fn merge(&mut self, other: Self) -> bool;

    /// Returns the parts of this value that have a dot which `since` lacks.
    #[must_use]
    fn delta(&self, since: &Version) -> Self;

    /// Cancels all changes that this copy has. Concurrent changes stay.
    fn clear(&mut self, writer: &mut DocumentWriter<'_>);

    /// Returns true if this value has no change that [`Self::clear`] would cancel.
    fn is_cleared(&self) -> bool;

    /// Drops the tombstones that all copies have. `stable` names the changes that all copies have.
    fn compact(&mut self, stable: &Version);

    /// Returns the dots of all parts of this value, in any order.
    fn dots(&self) -> impl Iterator<Item = Dot>;
}

/// Implements [`Crdt`] for a struct whose fields are CRDTs. Each field merges by its own rule.
///
/// ```
/// use grapevine_crdt::{Crdt, GCounter, LwwRegister, impl_crdt};
///
/// #[derive(Default)]
/// struct Contact {
///     name: LwwRegister<String>,
///     calls: GCounter,
/// }
/// impl_crdt!(Contact { name, calls });
///
/// #[derive(Default)]
/// struct Rated<T> {
///     item: T,
///     likes: GCounter,
/// }
/// impl_crdt!(Rated<T> { item, likes } where T: Crdt);
/// ```
///
/// A forgotten field does not compile:
///
/// ```compile_fail,E0063
/// # use grapevine_crdt::{GCounter, impl_crdt};
/// #[derive(Default)]
/// struct Votes {
///     yes: GCounter,
///     no: GCounter,
/// }
/// impl_crdt!(Votes { yes });
/// ```
#[macro_export]
macro_rules! impl_crdt {
    ($name:ident $(<$($parameter:ident),+>)? { $($field:tt),+ $(,)? } $(where $($bounds:tt)+)?) => {
        impl $(<$($parameter),+>)? $crate::Crdt for $name $(<$($parameter),+>)?
        $(where $($bounds)+)?
        {
            fn merge(&mut self, other: Self) -> bool {
                $($crate::Crdt::merge(&mut self.$field, other.$field))|+
            }

            fn delta(&self, since: &$crate::Version) -> Self {
                Self { $($field: $crate::Crdt::delta(&self.$field, since)),+ }
            }

            fn clear(&mut self, writer: &mut $crate::DocumentWriter<'_>) {
                $($crate::Crdt::clear(&mut self.$field, writer);)+
            }

            fn is_cleared(&self) -> bool {
                $($crate::Crdt::is_cleared(&self.$field))&&+
            }

            fn compact(&mut self, stable: &$crate::Version) {
                $($crate::Crdt::compact(&mut self.$field, stable);)+
            }

            fn dots(&self) -> impl ::core::iter::Iterator<Item = $crate::Dot> {
                ::core::iter::empty()$(.chain($crate::Crdt::dots(&self.$field)))+
            }
        }
    };
}
