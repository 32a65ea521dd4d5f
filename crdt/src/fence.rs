//! A fence: the lease under which an entity is written.
//!
//! The holder of a lease names it, and its fencing token, with each write. An entity shows only
//! what was written under its greatest fence: a greater one replaces the whole entity, and what
//! comes under a lesser one is ignored. So no clock and no order of delivery can bring back the
//! write of an earlier holder. This is the lexicographic product of a total order and the entity,
//! which keeps the laws of merging.
//!
//! Source: Baquero, Almeida, Cunha, Ferreira, "Composition in State-based Replicated Data Types"
//! (2017).

use serde::{Deserialize, Serialize};

use crate::Malformed;

/// Maximum number of bytes of the name of a lease.
pub const MAX_LEASE_BYTES: usize = 256;

/// A fencing token, and the lease that it belongs to. An entity without a fence is below all
/// fences.
///
/// ```
/// use grapevine_crdt::Fence;
///
/// let fence = |token| Some(Fence { token, lease: "report".to_owned() });
/// assert!(fence(18) > fence(17));
/// assert!(fence(17) > None);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fence {
    /// The fencing token: greater for every new holder.
    pub token: u64,
    /// The name of the lease.
    pub lease: String,
}

impl Fence {
    /// Checks that the fence has an allowed size.
    pub const fn check(&self) -> Result<(), Malformed> {
        if self.lease.len() > MAX_LEASE_BYTES {
            return Err(Malformed::LongLease);
        }
        Ok(())
    }
}
