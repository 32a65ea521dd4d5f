//! Limits the space under each prefix that a user can write (invariant 39).
//!
//! On the writer thread, each command runs first. Then `check` sees its real effect, and undoes it
//! if that exceeds the `limits`. So all collections and protocols have one rule, and replication
//! has none.
//!
//! An admin's quota for a prefix also holds for tokens without a limit, and its bytes above
//! `user_quota_mib` are added to both allowances. A prefix that takes more than its quota and twice
//! its allowance for deletions is exhausted: the node stores no deletion of data that it does not
//! have, so an offline deletion waits until the node has that data. The members of a shared folder
//! are refused at half of each limit, or earlier if a deletion of all data could fill three
//! quarters of the allowance, so that the owner can still write then.

pub(crate) mod check;
pub(crate) mod limits;
