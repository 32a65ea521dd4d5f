//! Nodes in the test's own process. `process` starts real processes.
//!
//! Every `start` function returns a [`NodeBuilder`]. Change its settings, and await it to get a
//! [`TestNode`]. The [`Kind`] says which parts of the node are real.
//!
//! ```ignore
//! let server = TestNode::start_api().limits(|limits| limits.max_body_bytes = 100).await;
//!
//! let cluster = TestCluster::new();
//! let ann = cluster.start("ann", &[]).secret().await;
//! let bob = cluster.start("bob", &[&ann]).secret().await;
//!
//! let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob"]).await;
//! cluster.isolate(0);
//! ```

mod builder;
mod cluster;
mod fakes;
mod http;
mod memory;
mod network;
mod node;
mod store;

pub use builder::{
    Kind, MAX_BODY_BYTES, NodeBuilder, TOKEN_WAIT, secrets, service_options, with_secret_file,
};
pub use cluster::TestCluster;
pub use fakes::{FakeCluster, ShiftedClock, UnresponsiveServer, nobody};
pub use memory::MemoryNetwork;
pub use node::{TestNode, all_equal, close, cluster_of, root, sees_alive, url};
pub use store::{get, invented_session, pull, put, put_many};
