//! Connects the leases with the connections of sync, and with the data directory.

use std::sync::Arc;

use grapevine_cluster::{MemberList, driver::Driver};
use grapevine_config::NodeConfig;
use grapevine_lease_consensus::{LeaseFileError, LeaseOptions, Leasing};
use grapevine_store::Store;
use grapevine_util::clock::WallClock;

/// The name of the lease file in the data directory.
const FILE: &str = "lease.redb";

/// Starts the leases of a node. After an error, the driver is stopped.
pub async fn start(
    config: &NodeConfig,
    store: &Store,
    driver: &Driver,
    clock: &Arc<dyn WallClock>,
) -> Result<Leasing, LeaseFileError> {
    let options = LeaseOptions {
        file: config.data.join(FILE),
        name: config.name.clone(),
        store: store.identity().store_id,
        peer: driver.local().peer.clone(),
        members: MemberList::new(store.clone()),
        driver: driver.clone(),
        // The operator has said that the seeds have no cluster. With discovery, they may be old
        // addresses, and the node has founded no cluster by itself.
        seeds: if config.new_cluster || config.discover {
            Vec::new()
        } else {
            config.seeds.clone()
        },
        clock: clock.clone(),
    };
    let started = Leasing::start(options).await;
    if started.is_err() {
        driver.shutdown().await;
    }
    started
}
