//! Nodes with HTTP over a network in memory. The test can cut the link between any two of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_cluster::transport::{Connection, Connector, MemoryNetwork};
use grapevine_http::{HttpLimits, HttpState};
use grapevine_model::Root;
use grapevine_service::{Service, ServiceOptions};
use grapevine_store::Store;
use reqwest::RequestBuilder;
use tokio_util::sync::CancellationToken;

use super::{
    peers::{Peer, all_equal, cuttable},
    server::{FakeCluster, HttpSide, TOKEN_WAIT},
};

/// Two names in order.
type Pair = (String, String);

fn pair(one: &str, other: &str) -> Pair {
    let (one, other) = (one.min(other), one.max(other));
    (one.to_owned(), other.to_owned())
}

/// The pairs that are cut off from each other, and the open links of the others.
#[derive(Default)]
struct LinkTable {
    cut: BTreeSet<Pair>,
    links: BTreeMap<Pair, CancellationToken>,
}

#[derive(Clone)]
struct CuttableConnector {
    name: String,
    inner: MemoryNetwork,
    link_table: Arc<Mutex<LinkTable>>,
}

#[async_trait::async_trait]
impl Connector for CuttableConnector {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        let pair = pair(&self.name, address);
        let link = {
            let mut link_table = self
                .link_table
                .lock()
                .expect("no holder of the lock panicked");
            if link_table.cut.contains(&pair) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            link_table.links.entry(pair).or_default().clone()
        };
        Ok(cuttable(self.inner.connect(address).await?, link))
    }
}

/// A node.
pub(crate) struct Island {
    pub(crate) name: String,
    pub(crate) store: Store,
    peer: Peer,
    http: HttpSide,
}

impl Island {
    async fn start(
        directory: &tempfile::TempDir,
        network: &MemoryNetwork,
        link_table: &Arc<Mutex<LinkTable>>,
        name: &str,
    ) -> Self {
        let connector = CuttableConnector {
            name: name.to_owned(),
            inner: network.clone(),
            link_table: link_table.clone(),
        };
        let data = directory.path().join(name);
        let peer = Peer::start(data, network, name, connector, |_| {}).await;
        let store = peer.store.clone();
        let limits = HttpLimits {
            max_body_bytes: 8 * 1024 * 1024,
            request_timeout: Duration::from_secs(30),
            ..HttpLimits::default()
        };
        let cluster = Arc::new(FakeCluster {
            replica: store.replica(),
            driver: Some(peer.driver.clone()),
            ..FakeCluster::default()
        });
        let options = ServiceOptions {
            token_wait: TOKEN_WAIT,
            ..super::server::service_options()
        };
        let service = Service::new(store.clone(), cluster, options);
        let state = HttpState::new(Arc::new(service), limits);
        Self {
            name: name.to_owned(),
            store,
            peer,
            http: HttpSide::start(state).await,
        }
    }

    pub(crate) fn request(&self, method: &str, path: &str) -> RequestBuilder {
        self.http.request(method, path)
    }

    pub(crate) fn root(&self) -> Root {
        self.peer.root()
    }
}

/// The nodes of one cluster.
pub(crate) struct Archipelago {
    pub(crate) islands: Vec<Island>,
    link_table: Arc<Mutex<LinkTable>>,
    _directory: tempfile::TempDir,
}

impl Archipelago {
    pub(crate) async fn start(names: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let network = MemoryNetwork::default();
        let link_table = Arc::default();
        let mut islands = Vec::new();
        for name in names {
            islands.push(Island::start(&directory, &network, &link_table, name).await);
        }
        for island in &islands {
            let others = names.iter().filter(|name| **name != island.name);
            let others = others.map(|name| (*name).to_owned()).collect();
            island.peer.driver.set_addresses(Vec::new(), others);
        }
        Self {
            islands,
            link_table,
            _directory: directory,
        }
    }

    /// Cuts the link between two nodes.
    pub(crate) fn cut(&self, one: usize, other: usize) {
        let pair = pair(&self.islands[one].name, &self.islands[other].name);
        let mut link_table = self
            .link_table
            .lock()
            .expect("no holder of the lock panicked");
        if let Some(link) = link_table.links.remove(&pair) {
            link.cancel();
        }
        link_table.cut.insert(pair);
    }

    /// Cuts a node off from all others.
    pub(crate) fn isolate(&self, one: usize) {
        for other in (0..self.islands.len()).filter(|other| *other != one) {
            self.cut(one, other);
        }
    }

    /// Removes every cut.
    pub(crate) fn heal(&self) {
        self.link_table
            .lock()
            .expect("no holder of the lock panicked")
            .cut
            .clear();
    }

    /// Waits until all nodes hold the same data.
    pub(crate) async fn settle(&self) {
        let peers: Vec<&Peer> = self.islands.iter().map(|island| &island.peer).collect();
        all_equal(&peers).await;
    }
}
