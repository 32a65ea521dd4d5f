//! Fenced writes: a write that names a lease takes effect only if no later holder has written.
//!
//! The first write that names a lease binds its key to this lease. From then on the key refuses
//! every other write. The merge alone keeps the order, also on nodes that know of no later holder
//! ([`Fence`](grapevine_crdt::raw::Fence)).
//!
//! * `holders` runs before the commit. It asks the voters about a new fencing token.
//! * `checks` runs in the commit, and refuses the writes that would be lost.
//! * `unbind` lets an admin free keys again.
//!
//! Invariant 33: only a token that the voters have given out becomes a fence.

pub(crate) mod checks;
pub(crate) mod holders;
mod unbind;
