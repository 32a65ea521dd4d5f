//! Connects the leases with the connections of sync, and with the data directory.

use std::sync::Arc;

use grapevine_cluster::{
    MemberList,
    driver::{Driver, LocalPeer},
    transport::Link,
};
use grapevine_config::NodeConfig;
use grapevine_lease::{Dialer, LeaseFileError, LeaseOptions, Leasing};
use grapevine_store::Store;
use grapevine_sync::PeerInfo;
use grapevine_util::clock::WallClock;
use tokio::sync::mpsc;

/// The name of the lease file in the data directory.
const FILE: &str = "lease.redb";

struct OverDriver(Driver);

#[async_trait::async_trait]
impl Dialer for OverDriver {
    async fn dial(&self, address: &str) -> Result<(PeerInfo, Link), String> {
        self.0.dial_for_leases(address).await
    }
}

/// Starts the leases of a node. After an error, the driver is stopped.
pub(super) async fn start(
    config: &NodeConfig,
    local: &LocalPeer,
    store: &Store,
    driver: &Driver,
    clock: &Arc<dyn WallClock>,
) -> Result<Leasing, LeaseFileError> {
    let none = || mpsc::channel(1).1;
    let options = LeaseOptions {
        file: config.data.join(FILE),
        name: local.name.clone(),
        store: store.identity().store_id,
        peer: local.peer.clone(),
        metered: local.metered,
        members: MemberList::new(store.clone()),
        dialer: Arc::new(OverDriver(driver.clone())),
        incoming: driver.lease_links().unwrap_or_else(none),
        clock: clock.clone(),
    };
    let started = Leasing::start(options).await;
    if started.is_err() {
        driver.shutdown().await;
    }
    started
}
