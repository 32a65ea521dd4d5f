//! A fence: the lease under which an entity is written.
//!
//! The holder of a lease names it, and its fencing token, with each write. An entity shows only
//! what was written under its greatest fence: a greater one replaces the whole entity, and what
//! comes under a lesser one is ignored. So no clock and no order of delivery can bring back the
//! write of an earlier holder. This is the lexicographic product of a total order and the entity,
//! which keeps the laws of merging.
//!
//! An epoch ranks above the token. So an admin can *unbind* an entity from any token: the entity is
//! written again in a later epoch, without a lease.
//!
//! Source: Baquero, Almeida, Cunha, Ferreira, "Composition in State-based Replicated Data Types"
//! (2017).
//!
//! Any two fences must be comparable, so all leases share one sequence of fencing tokens. The first
//! write of a new holder writes all fields again. A deleted key keeps one small cell for ever, to
//! remember its fence.

use serde::{Deserialize, Serialize};

use crate::raw::Malformed;

/// Maximum number of bytes of the name of a lease.
pub const MAX_LEASE_BYTES: usize = 256;

/// A fencing token, and the lease that it belongs to. An entity without a fence is below all
/// fences.
///
/// ```
/// use grapevine_crdt::raw::Fence;
///
/// let fence = |token| Some(Fence::new("report", token));
/// assert!(fence(18) > fence(17));
/// assert!(fence(17) > None);
/// assert!(Some(Fence::unbound(1)) > fence(u64::MAX));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fence {
    /// 0 until the entity is unbound for the first time.
    pub epoch: u64,
    /// The fencing token: greater for every new holder.
    pub token: u64,
    /// The name of the lease; empty if the entity was unbound.
    pub lease: String,
}

impl Fence {
    /// The fence of a holder, in the first epoch.
    #[must_use]
    pub fn new(lease: impl Into<String>, token: u64) -> Self {
        let epoch = 0;
        let lease = lease.into();
        Self {
            epoch,
            token,
            lease,
        }
    }

    /// The least fence of `epoch`. It belongs to no lease.
    #[must_use]
    pub fn unbound(epoch: u64) -> Self {
        Self::new("", 0).in_epoch(epoch)
    }

    /// Returns the fence of the same holder in `epoch`.
    #[must_use]
    pub fn in_epoch(&self, epoch: u64) -> Self {
        Self {
            epoch,
            ..self.clone()
        }
    }

    /// Checks that the fence has an allowed size.
    ///
    /// # Errors
    /// [`Malformed`] if it has not.
    pub const fn check(&self) -> Result<(), Malformed> {
        if self.lease.len() > MAX_LEASE_BYTES {
            return Err(Malformed::LongLease);
        }
        Ok(())
    }
}
