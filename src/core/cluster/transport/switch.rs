//! A switch that cuts a node off from its peers, as a pulled cable would. Only `grapevine dev` has
//! one.

use std::io;

use tokio::{
    io::{copy_bidirectional, duplex, join, split},
    sync::watch,
};

use super::stream::{Connection, Connector, Listener};

const BUFFER_BYTES: usize = 64 * 1_024;

/// Says whether a node is cut off. The default never is, and costs nothing.
#[derive(Clone, Debug, Default)]
pub struct NetworkSwitch(Option<watch::Receiver<bool>>);

/// A [`Connector`] or a [`Listener`] behind a switch.
#[derive(Debug)]
pub struct Switched<T>(pub T, pub NetworkSwitch);

impl NetworkSwitch {
    /// While `is_cut` is true, gossip is dropped and no connection works.
    #[must_use]
    pub const fn new(is_cut: watch::Receiver<bool>) -> Self {
        Self(Some(is_cut))
    }

    /// Returns false for the default.
    #[must_use]
    pub const fn can_cut(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.0.as_ref().is_some_and(|is_cut| *is_cut.borrow())
    }

    /// Relays the bytes of `connection` until the node is cut off, and then closes it.
    fn relay(&self, mut connection: Connection) -> Connection {
        if let Some(mut is_cut) = self.0.clone() {
            let (inner, mut outer) = duplex(BUFFER_BYTES);
            let mut socket = join(connection.reading, connection.writing);
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = is_cut.wait_for(|is_cut| *is_cut) => {}
                    _ = copy_bidirectional(&mut socket, &mut outer) => {}
                }
            });
            let (reading, writing) = split(inner);
            connection.reading = Box::new(reading);
            connection.writing = Box::new(writing);
        }
        connection
    }
}

#[async_trait::async_trait]
impl<C: Connector> Connector for Switched<C> {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        if self.1.is_cut() {
            return Err(io::ErrorKind::NetworkUnreachable.into());
        }
        Ok(self.1.relay(self.0.connect(address).await?))
    }
}

#[async_trait::async_trait]
impl<L: Listener> Listener for Switched<L> {
    async fn accept(&mut self) -> io::Result<Connection> {
        Ok(self.1.relay(self.0.accept().await?))
    }
}
