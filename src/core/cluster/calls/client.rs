//! Calls other nodes, over connections that are opened when they are needed.
//!
//! Invariants: there is at most one connection to each node, a call without a response ends after
//! its time, and the node that is called learns when nobody waits for its response any more.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep, timeout, timeout_at},
};
use uuid::Uuid;

use super::{Channel, envelope::Envelope};
use crate::{
    driver::Driver,
    mutex::lock,
    transport::{LinkReceiver, LinkSender},
};

/// The timeout for a new connection. It takes up to five round trips.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection without calls is closed after this time, because its keep-alives cost traffic.
const IDLE_AFTER: Duration = Duration::from_secs(20);
/// The keep-alives between replicas are rare. In this time, they cost as much as a new connection.
const REPLICAS_IDLE_AFTER: Duration = Duration::from_secs(120);
/// The same times on a metered link, which is often slow too.
const METERED_DIAL_TIMEOUT: Duration = Duration::from_secs(20);
const METERED_IDLE_AFTER: Duration = Duration::from_secs(2);
/// A call to a replica probes it after each such time without any bytes from it.
const PROBE_AFTER: Duration = Duration::from_millis(500);
/// The connection ends when so many probes in a row have no response.
const MAX_PROBES: usize = 2;
/// A call that may take this long waits for an event, and sends no probes.
pub const LONG_POLL: Duration = Duration::from_secs(60);

/// The reason why a call has no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The other node did not run the request.
    #[error("{0}")]
    NotRun(String),
    /// The other node may have run the request.
    #[error("{0}")]
    NoResponse(String),
}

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

/// Calls other nodes on one channel. Cheap to clone.
#[derive(Clone)]
pub struct CallClient(Arc<Inner>);

struct Inner {
    driver: Driver,
    channel: Channel,
    /// The connections, by the id of the store of the other node.
    connections: Mutex<BTreeMap<Uuid, DialState>>,
}

/// The result of an attempt to connect; `None` until it ends.
type DialState = watch::Receiver<Option<Result<Arc<PeerConnection>, CallError>>>;

/// An open connection.
struct PeerConnection {
    sender: LinkSender,
    /// The calls that wait for a response; `None` once the connection has ended. A call gets `None`
    /// if the other node has not run it.
    waiting: Mutex<Option<BTreeMap<u64, oneshot::Sender<Option<Bytes>>>>>,
    next: AtomicU64,
    last_used: Mutex<Instant>,
}

impl CallClient {
    /// Returns a client without connections.
    #[must_use]
    pub fn new(driver: Driver, channel: Channel) -> Self {
        Self(Arc::new(Inner {
            driver,
            channel,
            connections: Mutex::default(),
        }))
    }

    /// Returns true if this node pays for every byte.
    #[must_use]
    pub fn is_metered(&self) -> bool {
        self.0.driver.local().metered
    }

    /// Sends `request` to `node`, and waits for the response at most for `within`.
    pub async fn call(
        &self,
        node: Callee<'_>,
        request: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        let deadline = Instant::now() + within;
        let late = || format!("no answer within {within:?}");
        let connection = timeout_at(deadline, self.connection(node)).await;
        let connection = connection.map_err(|_| CallError::NotRun(late()))??;
        let is_probed = self.0.channel == Channel::Replicas && within < LONG_POLL;
        let response = timeout_at(deadline, async {
            tokio::select! {
                biased;
                response = connection.call(request) => response,
                silent = connection.probe(), if is_probed => Err(silent),
            }
        });
        let response = response.await;
        response.map_err(|_| CallError::NoResponse(late()))?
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
        let idle_after = match self.0.channel {
            _ if self.is_metered() => METERED_IDLE_AFTER,
            Channel::Leases | Channel::ReplicaIds => IDLE_AFTER,
            Channel::Replicas => REPLICAS_IDLE_AFTER,
        };
        lock(&self.0.connections).retain(|_, dialed| {
            if let Some(Ok(connection)) = &*dialed.borrow()
                && lock(&connection.last_used).elapsed() > idle_after
                && lock(&connection.waiting)
                    .as_ref()
                    .is_none_or(BTreeMap::is_empty)
            {
                connection.sender.abort();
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
                *lock(&connection.last_used) = Instant::now();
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
    async fn connection(&self, node: Callee<'_>) -> Result<Arc<PeerConnection>, CallError> {
        let mut dialed = self.dial_state(node);
        let dialed = dialed.wait_for(Option::is_some).await;
        let dialed = dialed.map_err(|_| CallError::NotRun("the node is stopping".to_owned()))?;
        dialed.clone().expect("it was waited for")
    }

    async fn dial(&self, node: Callee<'_>) -> Result<Arc<PeerConnection>, CallError> {
        let peer = self.address(node)?;
        let mut result = Err(CallError::NotRun("it has no address".to_owned()));
        for address in self.0.driver.call_addresses(node.store, &peer) {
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
    ) -> Result<Arc<PeerConnection>, CallError> {
        let within = if self.is_metered() {
            METERED_DIAL_TIMEOUT
        } else {
            DIAL_TIMEOUT
        };
        let dialing = self.0.driver.dial_for_calls(address, self.0.channel);
        let dialed = timeout(within, dialing).await;
        let dialed =
            dialed.map_err(|_| CallError::NotRun("connecting took too long".to_owned()))?;
        let (info, opened) = dialed.map_err(CallError::NotRun)?;
        if info.store != node.store {
            opened.sender.abort();
            let name = &node.name;
            let other = &info.name;
            return Err(CallError::NotRun(format!(
                "{other} listens at {address}, not {name}"
            )));
        }
        let connection = Arc::new(PeerConnection {
            sender: opened.sender,
            waiting: Mutex::new(Some(BTreeMap::new())),
            next: AtomicU64::new(0),
            last_used: Mutex::new(Instant::now()),
        });
        tokio::spawn(read_responses(connection.clone(), opened.receiver));
        Ok(connection)
    }

    /// Returns the address at which a node listens now. It may have moved.
    fn address(&self, node: Callee<'_>) -> Result<String, CallError> {
        let members = self.0.driver.member_list().members().unwrap_or_default();
        let mut newest_first = members.into_iter().rev();
        let member = newest_first.find(|(_, member)| member.store_id == node.store);
        match member {
            Some((_, member)) if member.metered => {
                Err(CallError::NotRun("its link is metered".to_owned()))
            }
            Some((_, member)) => Ok(member.peer),
            None => Ok(node.peer.to_owned()),
        }
    }
}

/// Returns true if the connection has ended or could not be opened, so that a new one is needed.
fn has_ended(dialed: &DialState) -> bool {
    match &*dialed.borrow() {
        None => dialed.has_changed().is_err(),
        Some(Ok(connection)) => lock(&connection.waiting).is_none(),
        Some(Err(_)) => true,
    }
}

impl PeerConnection {
    fn take_waiting(&self, number: u64) -> Option<oneshot::Sender<Option<Bytes>>> {
        lock(&self.waiting).as_mut()?.remove(&number)
    }

    /// Returns only when the other node has become silent, and ends the connection then.
    async fn probe(&self) -> CallError {
        let mut probes = 0;
        loop {
            let received = self.sender.received_bytes();
            sleep(PROBE_AFTER).await;
            if self.sender.received_bytes() != received {
                probes = 0;
            } else if probes < MAX_PROBES {
                probes += 1;
                let _ended = Envelope::Probe.send(&self.sender);
            } else {
                self.sender.abort();
                return CallError::NoResponse("the node is silent".to_owned());
            }
        }
    }

    async fn call(&self, request: Bytes) -> Result<Bytes, CallError> {
        let ended = || "the connection has ended".to_owned();
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        {
            let mut waiting = lock(&self.waiting);
            let waiting = waiting.as_mut().ok_or_else(|| CallError::NotRun(ended()))?;
            waiting.insert(number, sender);
        }
        let _cancelled = PendingCall {
            connection: self,
            number,
        };
        let sent = Envelope::Request(number, request).send(&self.sender);
        sent.map_err(CallError::NotRun)?;
        let response = response.await.map_err(|_| CallError::NoResponse(ended()))?;
        response
            .ok_or_else(|| CallError::NotRun("it stops, or runs too many calls already".to_owned()))
    }
}

/// A call that waits for a response. Dropping it tells the other node if the response has not come.
struct PendingCall<'a> {
    connection: &'a PeerConnection,
    number: u64,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        *lock(&self.connection.last_used) = Instant::now();
        if self.connection.take_waiting(self.number).is_some() {
            let _ended = Envelope::Cancel(self.number).send(&self.connection.sender);
        }
    }
}

/// Passes the responses on until the connection ends.
async fn read_responses(connection: Arc<PeerConnection>, mut receiver: LinkReceiver) {
    while let Ok(Some(received)) = receiver.receive().await {
        let (number, response) = match Envelope::from_message(&received.message) {
            Some(Envelope::Response(number, response)) => (number, Some(response)),
            Some(Envelope::Busy(number)) => (number, None),
            Some(Envelope::Closing) => {
                for (_, waiting) in lock(&connection.waiting).take().into_iter().flatten() {
                    let _gave_up = waiting.send(None);
                }
                break;
            }
            Some(Envelope::Request(..) | Envelope::Cancel(_) | Envelope::Probe) | None => break,
        };
        if let Some(waiting) = connection.take_waiting(number) {
            let _gave_up = waiting.send(response);
        }
    }
    lock(&connection.waiting).take();
    connection.sender.abort();
}

impl fmt::Debug for CallClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallClient").finish_non_exhaustive()
    }
}
