//! Garbage collection: decides when deleted data can go for good, and which members block that.
//!
//! A removal, a tombstone or a hidden entity is collected once no edit can arrive any more whose
//! writer had not seen it. Each member's newest [`Report`](crate::Report) says what it had, whether
//! it came directly, through other members or in a bundle. Its age does not matter. Two conditions
//! must hold:
//!
//! - The report of *every* member covers the deletion. So whatever a member writes after its report
//!   has seen it.
//! - Our vector includes *every one of these reports in full*. So whatever a member wrote before
//!   its report is here.
//!
//! "Every member has it" is not enough: a member may have an older edit of a third node that we
//! lack.
//!
//! Three more rules make this safe:
//!
//! - **The member list must be complete.** Our vector must also include what every member reported
//!   of the member list's partition. Otherwise a member may receive data from a node that we do not
//!   know. The engine reads the member list some time after it arrives. So a cycle collects only
//!   what this node had when the cycle began, and waits until the member list of that moment is
//!   read.
//! - **Evicted members must be kept out.** Collection does not wait for them, so the other members
//!   must refuse their old data. After an eviction, a report counts only if its origin had the
//!   eviction and was *settled*: it had read its member list, and all data that it had accepted
//!   before was stored. So the report covers all that the origin will ever get from the evicted
//!   store. No timeout is involved.
//! - **Reports must be complete.** If its sender had cells that its vector did not cover, a report
//!   counts only if we have the same ones. The store collects no entity with such a cell.
//!
//! With a layout, only owners collect user data, and "every member" means every replica. Each
//! report must be under our layout, and no owner may lack the partition (invariant 19).
//!
//! A leaf has no reports of other members. Its hub applies these rules for it (`leaves`).
//!
//! The last report of an absent member stays valid, but newer deletions wait for the member. So the
//! status shows it as blocking. It also shows a reachable member that has lacked our writes for a
//! while.
//!
//! `cycle` visits the partitions, and `stability` applies these rules to each. `obsolete_records`
//! uses similar rules to leave expired idempotency records out of a pull.

pub(super) mod cycle;
pub(super) mod leaves;
pub(super) mod obsolete_records;
pub(super) mod stability;
