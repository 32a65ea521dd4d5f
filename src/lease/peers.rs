//! Calls other nodes, over connections that are opened when they are needed.
//!
//! Invariants: there is at most one connection to each node, a call without an answer ends after its time, and the node
//! that is called learns when nobody waits for its answer any more.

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
    transport::{Frame, FrameError, Link, LinkReceiver, LinkSender},
};
use grapevine_sync::{Message, PeerInfo};
use grapevine_util::codec::{self, CodecError};
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};
use uuid::Uuid;

use super::{
    group::Voter,
    messages::{Answer, Call, Envelope},
};

/// Opens connections for leases.
#[async_trait::async_trait]
pub trait Dialer: Send + Sync + 'static {
    /// Connects to the node that listens for peers at `address`. Returns its introduction and the connection.
    async fn dial(&self, address: &str) -> Result<(PeerInfo, Link), String>;
}

/// The other node did not answer.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unreached(String);

impl Unreached {
    pub(super) fn unexpected() -> Self {
        Self("the node gave an answer that does not fit the question".to_owned())
    }
}

/// Calls other nodes. Cheap to clone.
#[derive(Clone)]
pub(super) struct Peers(Arc<Inner>);

struct Inner {
    dialer: Arc<dyn Dialer>,
    members: MemberList,
    /// The connections, by the id of the store of the other node.
    lines: Mutex<BTreeMap<Uuid, Dialed>>,
}

/// The result of an attempt to connect; `None` until it ends.
type Dialed = watch::Receiver<Option<Result<Arc<Line>, Unreached>>>;

/// An open connection.
struct Line {
    sender: LinkSender,
    /// The calls that wait for an answer; `None` once the connection has ended.
    waiting: Mutex<Option<BTreeMap<u64, oneshot::Sender<Answer>>>>,
    next: AtomicU64,
}

impl Peers {
    pub(super) fn new(dialer: Arc<dyn Dialer>, members: MemberList) -> Self {
        Self(Arc::new(Inner {
            dialer,
            members,
            lines: Mutex::default(),
        }))
    }

    /// Asks `node`, and waits for the answer at most for `within`.
    pub(super) async fn call(
        &self,
        node: &Voter,
        call: Call,
        within: Duration,
    ) -> Result<Answer, Unreached> {
        let called = timeout(within, async {
            let line = self.line(node).await?;
            let answer = line.call(call).await?;
            match answer {
                Answer::Failed(why) => Err(Unreached(why)),
                answer => Ok(answer),
            }
        });
        let called = called.await;
        called.unwrap_or_else(|_late| Err(Unreached(format!("no answer within {within:?}"))))
    }

    /// Returns the connection to `node`. Opens one if there is none.
    async fn line(&self, node: &Voter) -> Result<Arc<Line>, Unreached> {
        let mut dialed = {
            let mut lines = lock(&self.0.lines);
            let open = lines.get(&node.store).filter(|dialed| !has_ended(dialed));
            if let Some(dialed) = open {
                dialed.clone()
            } else {
                let (sender, dialed) = watch::channel(None);
                lines.insert(node.store, dialed.clone());
                // A caller that gives up does not end the attempt.
                let (peers, node) = (self.clone(), node.clone());
                tokio::spawn(async move {
                    let line = peers.dial(&node).await;
                    sender.send_replace(Some(line));
                });
                dialed
            }
        };
        let dialed = dialed.wait_for(Option::is_some).await;
        let dialed = dialed.map_err(|_| Unreached("the node is stopping".to_owned()))?;
        dialed.clone().expect("it was waited for")
    }

    async fn dial(&self, node: &Voter) -> Result<Arc<Line>, Unreached> {
        let address = self.address(node);
        let (info, opened) = self.0.dialer.dial(&address).await.map_err(Unreached)?;
        if info.store != node.store {
            opened.sender.break_off();
            let (name, other) = (&node.name, &info.name);
            return Err(Unreached(format!(
                "{other} listens at {address}, not {name}"
            )));
        }
        let line = Arc::new(Line {
            sender: opened.sender,
            waiting: Mutex::new(Some(BTreeMap::new())),
            next: AtomicU64::new(0),
        });
        tokio::spawn(hear(line.clone(), opened.receiver));
        Ok(line)
    }

    /// Returns the address at which a node listens now. It may have moved since it became a voter.
    fn address(&self, node: &Voter) -> String {
        let members = self.0.members.members().unwrap_or_default();
        let mut newest_first = members.into_iter().rev();
        let member = newest_first.find(|(_, member)| member.store_id == node.store);
        member.map_or_else(|| node.peer.clone(), |(_, member)| member.peer)
    }
}

/// Returns true if the connection has ended or could not be opened, so that a new one is needed.
fn has_ended(dialed: &Dialed) -> bool {
    match &*dialed.borrow() {
        None => dialed.has_changed().is_err(),
        Some(Ok(line)) => lock(&line.waiting).is_none(),
        Some(Err(_)) => true,
    }
}

impl Line {
    async fn call(&self, call: Call) -> Result<Answer, Unreached> {
        let ended = || Unreached("the connection has ended".to_owned());
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        {
            let mut waiting = lock(&self.waiting);
            waiting.as_mut().ok_or_else(ended)?.insert(number, sender);
        }
        let _cancelled = Waiting { line: self, number };
        send(&self.sender, &Envelope::Call(number, call))?;
        answer.await.map_err(|_| ended())
    }
}

/// Somebody who waits for an answer. Dropping it tells the other node if the answer has not come.
struct Waiting<'a> {
    line: &'a Line,
    number: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut waiting = lock(&self.line.waiting);
        let unanswered = waiting
            .as_mut()
            .and_then(|waiting| waiting.remove(&self.number));
        drop(waiting);
        if unanswered.is_some() {
            let _ended = send(&self.line.sender, &Envelope::Cancel(self.number));
        }
    }
}

/// Passes the answers on until the connection ends.
async fn hear(line: Arc<Line>, mut receiver: LinkReceiver) {
    while let Ok(Some(received)) = receiver.receive().await {
        let Message::Lease { message } = received.message else {
            break;
        };
        let Ok(Envelope::Answer(number, answer)) = codec::decode(&message) else {
            break;
        };
        let waiting = lock(&line.waiting)
            .as_mut()
            .and_then(|waiting| waiting.remove(&number));
        if let Some(waiting) = waiting {
            let _gave_up = waiting.send(answer);
        }
    }
    lock(&line.waiting).take();
    line.sender.break_off();
}

/// Queues a message on a connection.
pub(super) fn send(link: &LinkSender, envelope: &Envelope) -> Result<(), Unreached> {
    let encoded = codec::encode(envelope);
    let encoded = encoded.map_err(|error: CodecError| Unreached(error.to_string()))?;
    let message = encoded.into();
    let frame = Frame::encode(&Message::Lease { message });
    let frame = frame.map_err(|error: FrameError| Unreached(error.to_string()))?;
    if link.reply(frame) {
        Ok(())
    } else {
        Err(Unreached(
            "too many messages wait for the node, or the connection has ended".to_owned(),
        ))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").finish_non_exhaustive()
    }
}
