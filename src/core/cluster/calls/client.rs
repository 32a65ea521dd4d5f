//! Calls other nodes, over connections that are opened when they are needed.
//!
//! Invariant: there is at most one connection to each node.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_util::future::BoxFuture;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use uuid::Uuid;

use super::{Call, CallConnection, CallError, EndpointId};
use crate::{driver::CallLinks, mutex::lock};

/// The timeout for a new connection. It takes up to five round trips.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection without calls is closed after this time, because its keep-alives cost traffic.
const IDLE_AFTER: Duration = Duration::from_secs(20);
/// The keep-alives between replicas are rare. In this time, they cost as much as a new connection.
const REPLICAS_IDLE_AFTER: Duration = Duration::from_secs(120);
/// The same times on a metered link, which is often slow too.
const METERED_DIAL_TIMEOUT: Duration = Duration::from_secs(20);
const METERED_IDLE_AFTER: Duration = Duration::from_secs(2);
/// A call that may take this long waits for an event, and sends no probes.
pub const LONG_POLL: Duration = Duration::from_secs(60);

/// The node that gets a call.
#[derive(Clone, Copy, Debug)]
pub struct Callee<'a> {
    /// Its name, for errors.
    pub name: &'a str,
    /// The id of its store. A node with another store at the same address gets no call.
    pub store: Uuid,
    /// Its address (`host:port`), for the case that the member list has none.
    pub peer: &'a str,
}

/// Calls other nodes on one endpoint. Cheap to clone.
#[derive(Clone)]
pub struct CallClient(Arc<Inner>);

struct Inner {
    links: CallLinks,
    endpoint: EndpointId,
    /// The connections, by the id of the store of the other node.
    connections: Mutex<BTreeMap<Uuid, DialState>>,
}

/// The result of an attempt to connect; `None` until it ends.
type DialState = watch::Receiver<Option<Result<Arc<CallConnection>, String>>>;

impl CallClient {
    /// Returns a client without connections.
    #[must_use]
    pub fn new(links: CallLinks, endpoint: EndpointId) -> Self {
        Self(Arc::new(Inner {
            links,
            endpoint,
            connections: Mutex::default(),
        }))
    }

    /// Returns true if this node is a leaf, whose link is metered.
    #[must_use]
    pub fn is_leaf(&self) -> bool {
        self.0.links.is_leaf()
    }

    /// Sends `call` to `node`. Waits at most `within`, including the time to connect.
    pub async fn call<C: Call>(
        &self,
        node: Callee<'_>,
        call: &C,
        within: Duration,
    ) -> Result<C::Response, CallError<C::Error>> {
        let began = Instant::now();
        let connection = timeout(within, self.connection(node))
            .await
            .map_err(|_| CallError::NotRun(format!("no connection within {within:?}")))?
            .map_err(CallError::NotRun)?;
        let is_probed = self.0.endpoint == EndpointId::Replicas && within < LONG_POLL;
        tokio::select! {
            biased;
            response = connection.call(call, within.saturating_sub(began.elapsed())) => response,
            () = connection.probe(), if is_probed => {
                Err(CallError::NoResponse("the node is silent".to_owned()))
            }
        }
    }

    /// Returns true if a connection to the node with this store is open. So it was alive a moment
    /// ago.
    #[must_use]
    pub fn is_open(&self, store: Uuid) -> bool {
        let connections = lock(&self.0.connections);
        let dialed = connections.get(&store);
        dialed.is_some_and(|dialed| dialed.borrow().is_some() && !has_ended(dialed))
    }

    /// Begins to connect to `node`, or keeps the connection open, so that later calls are quick.
    pub fn connect(&self, node: Callee<'_>) {
        self.dial_state(node);
    }

    /// Closes the connections that nobody uses, and forgets those that have ended.
    pub fn close_idle(&self) {
        let idle_after = match self.0.endpoint {
            _ if self.is_leaf() => METERED_IDLE_AFTER,
            EndpointId::Leases | EndpointId::ReplicaIds | EndpointId::Leaves => IDLE_AFTER,
            EndpointId::Replicas => REPLICAS_IDLE_AFTER,
        };
        lock(&self.0.connections).retain(|_, dialed| {
            if let Some(Ok(connection)) = &*dialed.borrow()
                && connection.is_idle_for(idle_after)
            {
                return false;
            }
            !has_ended(dialed)
        });
    }

    /// Returns the attempt to connect to `node`. Begins one if there is none.
    fn dial_state(&self, node: Callee<'_>) -> DialState {
        let mut connections = lock(&self.0.connections);
        if let Some(dialed) = connections
            .get(&node.store)
            .filter(|connection| !has_ended(connection))
        {
            if let Some(Ok(connection)) = &*dialed.borrow() {
                connection.mark_used();
            }
            return dialed.clone();
        }
        let (sender, dialed) = watch::channel(None);
        connections.insert(node.store, dialed.clone());
        // A caller that gives up does not end the attempt.
        let client = self.clone();
        let store = node.store;
        let name = node.name.to_owned();
        let peer = node.peer.to_owned();
        tokio::spawn(async move {
            let name = name.as_str();
            let peer = peer.as_str();
            let connection = client.dial(Callee { name, store, peer }).await;
            sender.send_replace(Some(connection));
        });
        dialed
    }

    /// Returns the connection to `node`. Opens one if there is none.
    fn connection<'a>(
        &'a self,
        node: Callee<'a>,
    ) -> BoxFuture<'a, Result<Arc<CallConnection>, String>> {
        Box::pin(async move {
            let mut dialed = self.dial_state(node);
            let dialed = dialed.wait_for(Option::is_some).await;
            let dialed = dialed.map_err(|_| "the node is stopping")?;
            dialed.clone().expect("it was waited for")
        })
    }

    async fn dial(&self, node: Callee<'_>) -> Result<Arc<CallConnection>, String> {
        let peer = self.address(node)?;
        let mut result = Err("it has no address".to_owned());
        for address in self.0.links.addresses(node.store, &peer) {
            result = self.dial_at(&address, node).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    async fn dial_at(
        &self,
        address: &str,
        node: Callee<'_>,
    ) -> Result<Arc<CallConnection>, String> {
        let within = if self.is_leaf() {
            METERED_DIAL_TIMEOUT
        } else {
            DIAL_TIMEOUT
        };
        let dialing = self.0.links.dial(address, self.0.endpoint);
        let dialed = timeout(within, dialing).await;
        let (info, link) = dialed.map_err(|_| "connecting took too long")??;
        if info.store != node.store {
            return Err(format!(
                "{} listens at {address}, not {}",
                info.name, node.name
            ));
        }
        Ok(Arc::new(CallConnection::new(link)))
    }

    /// Returns the address at which a node listens now. It may have moved.
    fn address(&self, node: Callee<'_>) -> Result<String, String> {
        let members = self.0.links.member_list().members().unwrap_or_default();
        let mut newest_first = members.into_iter().rev();
        let member = newest_first.find(|(_, member)| member.store_id == node.store);
        match member {
            Some((_, member)) if member.is_leaf => Err("its link is metered".to_owned()),
            Some((_, member)) => Ok(member.peer),
            None => Ok(node.peer.to_owned()),
        }
    }
}

/// Returns true if the connection has ended or could not be opened, so that a new one is needed.
fn has_ended(dialed: &DialState) -> bool {
    match &*dialed.borrow() {
        None => dialed.has_changed().is_err(),
        Some(Ok(connection)) => connection.has_ended(),
        Some(Err(_)) => true,
    }
}

impl fmt::Debug for CallClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallClient").finish_non_exhaustive()
    }
}
