//! The operator's requests for the layout of a cluster. No read or write of a client comes here.
//!
//! A change has three steps: `survey` asks the members, `plan` computes and checks the new layout,
//! and `change` stores it. The sync engines of the members then move the partitions. `status` shows
//! how far they are.

pub(crate) mod change;
pub(crate) mod plan;
pub(crate) mod status;
pub(crate) mod survey;

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_requests::LocalNode;
use grapevine_sharding::{Capacities, Router};

use crate::ClusterAdmin;

/// Shows and changes where the partitions are.
#[derive(Constructor)]
pub struct Layouts {
    local: Arc<LocalNode>,
    router: Arc<Router>,
    capacities: Arc<Capacities>,
    cluster: Arc<ClusterAdmin>,
}
