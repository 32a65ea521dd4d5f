//! Calls other nodes, over connections that are opened when they are needed.
//!
//! Invariants: there is at most one connection to each node, a call without a response ends after
//! its time, and the node that is called learns when nobody waits for its response any more.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_cluster::{
    MemberList,
    driver::Driver,
    transport::{Frame, FrameError, LinkReceiver, LinkSender},
};
use grapevine_sync::Message;
use grapevine_util::codec::{self, CodecError};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, timeout},
};
use uuid::Uuid;

use super::{
    group::Voter,
    messages::{Call, Envelope, Response},
};

/// The timeout for a new connection. It takes up to five round trips.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection without calls is closed after this time, because its keep-alives cost traffic.
const IDLE_AFTER: Duration = Duration::from_secs(20);
/// The same times on a metered link, which is often slow too.
const METERED_DIAL_TIMEOUT: Duration = Duration::from_secs(20);
const METERED_IDLE_AFTER: Duration = Duration::from_secs(2);

/// The other node did not answer.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct CallError(String);

impl CallError {
    pub(super) fn unexpected() -> Self {
        Self("the node gave an answer that does not fit the question".to_owned())
    }
}

/// Calls other nodes. Cheap to clone.
#[derive(Clone)]
pub(super) struct Peers(Arc<Inner>);

struct Inner {
    driver: Driver,
    members: MemberList,
    /// True if this node pays for every byte.
    is_metered: bool,
    /// The connections, by the id of the store of the other node.
    connections: Mutex<BTreeMap<Uuid, DialState>>,
}

/// The result of an attempt to connect; `None` until it ends.
type DialState = watch::Receiver<Option<Result<Arc<PeerConnection>, CallError>>>;

/// An open connection.
struct PeerConnection {
    sender: LinkSender,
    /// The calls that wait for a response; `None` once the connection has ended.
    waiting: Mutex<Option<BTreeMap<u64, oneshot::Sender<Response>>>>,
    next: AtomicU64,
    last_used: Mutex<Instant>,
}

impl Peers {
    pub(super) fn new(driver: Driver, members: MemberList, is_metered: bool) -> Self {
        Self(Arc::new(Inner {
            driver,
            members,
            is_metered,
            connections: Mutex::default(),
        }))
    }

    pub(super) fn is_metered(&self) -> bool {
        self.0.is_metered
    }

    /// Asks `node`, and waits for the response at most for `within`.
    pub(super) async fn call(
        &self,
        node: &Voter,
        call: Call,
        within: Duration,
    ) -> Result<Response, CallError> {
        let called = timeout(within, async {
            let connection = self.connection(node).await?;
            let response = connection.call(call).await?;
            match response {
                Response::Failed(why) => Err(CallError(why)),
                response => Ok(response),
            }
        });
        let called = called.await;
        called.unwrap_or_else(|_late| Err(CallError(format!("no answer within {within:?}"))))
    }

    /// Returns true if a connection to the node with this store is open. So it was alive a moment
    /// ago.
    pub(super) fn is_open(&self, store: Uuid) -> bool {
        let connections = lock(&self.0.connections);
        let dialed = connections.get(&store);
        dialed.is_some_and(|dialed| dialed.borrow().is_some() && !has_ended(dialed))
    }

    /// Begins to connect to `node`, or keeps the connection open, so that later calls are quick.
    pub(super) fn connect(&self, node: &Voter) {
        self.dial_state(node);
    }

    /// Closes the connections that nobody uses, and forgets those that have ended.
    pub(super) fn close_idle(&self) {
        let idle_after = if self.is_metered() {
            METERED_IDLE_AFTER
        } else {
            IDLE_AFTER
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
    fn dial_state(&self, node: &Voter) -> DialState {
        let mut connections = lock(&self.0.connections);
        if let Some(dialed) = connections.get(&node.store).filter(|it| !has_ended(it)) {
            if let Some(Ok(connection)) = &*dialed.borrow() {
                *lock(&connection.last_used) = Instant::now();
            }
            return dialed.clone();
        }
        let (sender, dialed) = watch::channel(None);
        connections.insert(node.store, dialed.clone());
        // A caller that gives up does not end the attempt.
        let (peers, node) = (self.clone(), node.clone());
        tokio::spawn(async move {
            let connection = peers.dial(&node).await;
            sender.send_replace(Some(connection));
        });
        dialed
    }

    /// Returns the connection to `node`. Opens one if there is none.
    async fn connection(&self, node: &Voter) -> Result<Arc<PeerConnection>, CallError> {
        let mut dialed = self.dial_state(node);
        let dialed = dialed.wait_for(Option::is_some).await;
        let dialed = dialed.map_err(|_| CallError("the node is stopping".to_owned()))?;
        dialed.clone().expect("it was waited for")
    }

    async fn dial(&self, node: &Voter) -> Result<Arc<PeerConnection>, CallError> {
        let address = self.address(node)?;
        let within = if self.is_metered() {
            METERED_DIAL_TIMEOUT
        } else {
            DIAL_TIMEOUT
        };
        let dialed = timeout(within, self.0.driver.dial_for_leases(&address)).await;
        let dialed = dialed.map_err(|_| CallError("connecting took too long".to_owned()))?;
        let (info, opened) = dialed.map_err(CallError)?;
        if info.store != node.store {
            opened.sender.abort();
            let (name, other) = (&node.name, &info.name);
            return Err(CallError(format!(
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

    /// Returns the address at which a node listens now. It may have moved since it became a voter.
    fn address(&self, node: &Voter) -> Result<String, CallError> {
        let members = self.0.members.members().unwrap_or_default();
        let mut newest_first = members.into_iter().rev();
        let member = newest_first.find(|(_, member)| member.store_id == node.store);
        match member {
            Some((_, member)) if member.metered => Err(CallError("its link is metered".to_owned())),
            Some((_, member)) => Ok(member.peer),
            None => Ok(node.peer.clone()),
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
    async fn call(&self, call: Call) -> Result<Response, CallError> {
        let ended = || CallError("the connection has ended".to_owned());
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        {
            let mut waiting = lock(&self.waiting);
            waiting.as_mut().ok_or_else(ended)?.insert(number, sender);
        }
        let _cancelled = PendingCall {
            connection: self,
            number,
        };
        send(&self.sender, &Envelope::Call(number, call))?;
        response.await.map_err(|_| ended())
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
        let mut waiting = lock(&self.connection.waiting);
        let pending = waiting
            .as_mut()
            .and_then(|waiting| waiting.remove(&self.number));
        drop(waiting);
        if pending.is_some() {
            let _ended = send(&self.connection.sender, &Envelope::Cancel(self.number));
        }
    }
}

/// Passes the responses on until the connection ends.
async fn read_responses(connection: Arc<PeerConnection>, mut receiver: LinkReceiver) {
    while let Ok(Some(received)) = receiver.receive().await {
        let Message::Lease { message } = received.message else {
            break;
        };
        let Ok(Envelope::Response(number, response)) = codec::decode(&message) else {
            break;
        };
        let waiting = lock(&connection.waiting)
            .as_mut()
            .and_then(|waiting| waiting.remove(&number));
        if let Some(waiting) = waiting {
            let _gave_up = waiting.send(response);
        }
    }
    lock(&connection.waiting).take();
    connection.sender.abort();
}

/// Queues a message on a connection.
pub(super) fn send(link: &LinkSender, envelope: &Envelope) -> Result<(), CallError> {
    let encoded = codec::encode(envelope);
    let encoded = encoded.map_err(|error: CodecError| CallError(error.to_string()))?;
    let message = encoded.into();
    let frame = Frame::encode(&Message::Lease { message });
    let frame = frame.map_err(|error: FrameError| CallError(error.to_string()))?;
    if link.send_control(frame) {
        Ok(())
    } else {
        Err(CallError(
            "too many messages wait for the node, or the connection has ended".to_owned(),
        ))
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").finish_non_exhaustive()
    }
}
