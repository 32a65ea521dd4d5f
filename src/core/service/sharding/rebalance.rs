//! The operator's requests for the layout of a cluster. No read or write of a client comes here.
//!
//! A change has three steps: `survey` asks the members, `plan` computes and checks the new layout,
//! and `change` stores it. The sync engines of the members then move the partitions. `status` shows
//! how far they are.

mod change;
mod plan;
mod status;
mod survey;

pub use change::{leave_cluster, rebalance};
pub use status::{cluster_layout, locate};
