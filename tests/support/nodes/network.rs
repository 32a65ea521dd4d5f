//! A network in memory. The test can cut the link between any two nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex, MutexGuard},
};

use grapevine_cluster::transport::{Connection, Connector};
use tokio::io::{copy_bidirectional, duplex, join, split};
use tokio_util::sync::CancellationToken;

use super::memory::MemoryNetwork;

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

#[derive(Clone, Default)]
pub(super) struct Network {
    pub(super) memory: MemoryNetwork,
    table: Arc<Mutex<LinkTable>>,
}

impl Network {
    fn table(&self) -> MutexGuard<'_, LinkTable> {
        self.table.lock().expect("no holder of the lock panicked")
    }

    pub(super) fn connector(&self, name: &str) -> AnyConnector {
        AnyConnector(Arc::new(CuttableConnector {
            name: name.to_owned(),
            network: self.clone(),
        }))
    }

    pub(super) fn disconnect(&self, one: &str, other: &str) {
        if let Some(link) = self.table().links.remove(&pair(one, other)) {
            link.cancel();
        }
    }

    pub(super) fn cut(&self, one: &str, other: &str) {
        self.table().cut.insert(pair(one, other));
        self.disconnect(one, other);
    }

    pub(super) fn heal(&self) {
        self.table().cut.clear();
    }
}

/// Hides the type of a connector, so that the builder is not generic.
#[derive(Clone)]
pub(super) struct AnyConnector(pub(super) Arc<dyn Connector>);

#[async_trait::async_trait]
impl Connector for AnyConnector {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        self.0.connect(address).await
    }
}

struct CuttableConnector {
    name: String,
    network: Network,
}

#[async_trait::async_trait]
impl Connector for CuttableConnector {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        let pair = pair(&self.name, address);
        let link = {
            let mut table = self.network.table();
            if table.cut.contains(&pair) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            table.links.entry(pair).or_default().clone()
        };
        let mut connection = self.network.memory.connect(address).await?;
        let mut inner = join(connection.reading, connection.writing);
        let (near, mut far) = duplex(1024);
        tokio::spawn(async move {
            link.run_until_cancelled(copy_bidirectional(&mut far, &mut inner))
                .await;
        });
        let (reading, writing) = split(near);
        connection.reading = Box::new(reading);
        connection.writing = Box::new(writing);
        Ok(connection)
    }
}
