//! Stores with drivers over a network in memory, whose links the test can cut.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use grapevine_cluster::{
    Member, MemberList,
    driver::{Driver, DriverConfig, LocalPeer},
    transport::{Connection, Connector, MemoryNetwork},
};
use grapevine_contacts::SCHEMA;
use grapevine_model::{FeatureSet, Root};
use grapevine_store::{Store, StoreOptions};
use grapevine_util::clock::SystemClock;
use tokio::io::{copy_bidirectional, duplex, join, split};
use tokio_util::sync::CancellationToken;

use super::wait::eventually;

/// A store and its driver. The store is on its own member list.
pub(crate) struct Peer {
    pub(crate) store: Store,
    pub(crate) driver: Driver,
}

impl Peer {
    /// Starts a peer that listens in `network` under `name` and redials at once. `tune` changes the
    /// rest of its configuration.
    pub(crate) async fn start(
        data: PathBuf,
        network: &MemoryNetwork,
        name: &str,
        connector: impl Connector,
        tune: impl FnOnce(&mut DriverConfig),
    ) -> Self {
        let options = StoreOptions::new(data, SCHEMA);
        let store = Store::open(options, Arc::new(SystemClock))
            .expect("no other process uses the directory");
        let member = Member {
            name: name.to_owned(),
            http: String::new(),
            peer: name.to_owned(),
            metered: false,
            ephemeral: false,
            zone: String::new(),
            weight: 100,
            store_id: store.identity().store_id,
            version: String::new(),
            secret_fingerprints: Vec::new(),
        };
        let entered = MemberList::new(store.clone()).enter(&member).await;
        entered.expect("the store begins an incarnation");
        let local = LocalPeer {
            cluster: "grapevine".to_owned(),
            name: name.to_owned(),
            http: String::new(),
            peer: name.to_owned(),
            metered: false,
            ephemeral: false,
            zone: String::new(),
            weight: 100,
            features: FeatureSet::ALL,
        };
        let mut config = DriverConfig {
            min_redial_period: Duration::from_millis(1),
            max_redial_period: Duration::from_millis(20),
            ..DriverConfig::new(local, 60_000)
        };
        tune(&mut config);
        let driver = Driver::start(
            config,
            store.clone(),
            Arc::new(SystemClock),
            network.listen(name).expect("the address is free"),
            connector,
        );
        Self { store, driver }
    }

    pub(crate) fn knows(&self, addresses: &[&str]) {
        let addresses = addresses.iter().map(|address| (*address).to_owned());
        self.driver
            .set_addresses(Vec::new(), addresses.collect::<BTreeSet<_>>());
    }

    pub(crate) async fn up(&self) -> usize {
        let reports = self.driver.peers().await;
        reports.iter().filter(|report| report.status.up).count()
    }

    pub(crate) fn root(&self) -> Root {
        self.store.snapshot().state().root()
    }

    pub(crate) async fn stop(self) {
        self.driver.shutdown().await;
        self.store.close().await;
    }
}

/// Waits until all peers hold the same data.
pub(crate) async fn all_equal(peers: &[&Peer]) {
    eventually("equal data on all peers", async || {
        let equal = peers.iter().all(|peer| peer.root() == peers[0].root());
        equal.then_some(())
    })
    .await;
}

/// Returns the connection, which ends when `cut` is cancelled.
pub(crate) fn cuttable(connection: Connection, cut: CancellationToken) -> Connection {
    let Connection {
        reading,
        writing,
        remote,
    } = connection;
    let (near, mut far) = duplex(1024);
    tokio::spawn(async move {
        let mut inner = join(reading, writing);
        cut.run_until_cancelled(copy_bidirectional(&mut far, &mut inner))
            .await;
    });
    let (reading, writing) = split(near);
    Connection {
        reading: Box::new(reading),
        writing: Box::new(writing),
        remote,
    }
}
