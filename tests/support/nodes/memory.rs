//! Connections inside one process, for tests.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};

use grapevine_cluster::transport::{Connection, Connector, Listener};
use grapevine_util::mutex::lock;
use tokio::{io::DuplexStream, sync::mpsc};

/// How many bytes each direction holds before the writer has to wait.
const PIPE_BYTES: usize = 64 * 1024;

/// Maximum number of connections that wait to be accepted.
const MAX_BACKLOG: usize = 64;

type Listeners = BTreeMap<String, mpsc::Sender<Connection>>;

/// A network in memory. As a [`Connector`], it reaches all its listeners.
#[derive(Clone, Debug, Default)]
pub struct MemoryNetwork {
    listening: Arc<Mutex<Listeners>>,
}

/// Listens inside a [`MemoryNetwork`] until it is dropped.
#[derive(Debug)]
pub struct MemoryListener {
    network: MemoryNetwork,
    address: String,
    incoming: mpsc::Receiver<Connection>,
}

impl MemoryNetwork {
    /// Listens at `address`: any text that no other listener uses.
    pub fn listen(&self, address: impl Into<String>) -> io::Result<MemoryListener> {
        let address = address.into();
        let mut listening = lock(&self.listening);
        if listening.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (sender, incoming) = mpsc::channel(MAX_BACKLOG);
        listening.insert(address.clone(), sender);
        Ok(MemoryListener {
            network: self.clone(),
            address,
            incoming,
        })
    }
}

#[async_trait::async_trait]
impl Connector for MemoryNetwork {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        let incoming = lock(&self.listening).get(address).cloned();
        let incoming = incoming.ok_or(io::ErrorKind::ConnectionRefused)?;
        let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
        incoming
            .try_send(connection(theirs, "memory".to_owned()))
            .map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(connection(ours, address.to_owned()))
    }
}

#[async_trait::async_trait]
impl Listener for MemoryListener {
    async fn accept(&mut self) -> io::Result<Connection> {
        let connection = self.incoming.recv().await;
        connection.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl Drop for MemoryListener {
    fn drop(&mut self) {
        lock(&self.network.listening).remove(&self.address);
    }
}

fn connection(stream: DuplexStream, remote: String) -> Connection {
    let (reading, writing) = tokio::io::split(stream);
    Connection {
        reading: Box::new(reading),
        writing: Box::new(writing),
        remote,
    }
}
