//! A session: one connection, from the handshake to its end.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::{Message, PeerInfo, engine::Refusal};
use grapevine_util::future::BoxFuture;
use tokio::sync::{Semaphore, mpsc};

use super::{
    inbound::Inbound,
    peers::{LinkId, OpenLink},
};
use crate::{
    driver::{
        connect::{
            applicant::Joins,
            call_links::CallQueues,
            handshake::{
                Counterpart, Handshake, HandshakeError, Handshaker, Purpose, linger,
                visible_address,
            },
            handshake_limit::HandshakePermit,
        },
        leaf::{
            allow_list,
            hub_link::{Uplink, UplinkSlot},
        },
        shared::Shared,
        transfer::partials::PartialPages,
    },
    founding::found_cluster,
    mutex::lock,
    transport::{AdmissionError, Connection, FrameError, LinkReceiver, Received, Role},
};

/// Maximum number of bytes of one link's received messages that are not stored yet. A larger one
/// reserves the whole amount.
pub const MAX_ROOM_BYTES: usize = 17 * 1024 * 1024;

/// Maximum number of bytes of all links' received messages that are not stored yet: 256 MiB.
pub const MAX_ROOM_OF_ALL_BYTES: usize = 256 * 1024 * 1024;

/// Maximum number of characters that are shown of the reason for which a peer refuses this node.
const MAX_REASON_CHARS: usize = 256;

static NEXT_LINK: AtomicU64 = AtomicU64::new(1);

/// How a session ended.
#[derive(Debug)]
pub(crate) enum SessionEnd {
    /// There was no connection.
    Unreachable,
    /// The other side is this node itself.
    Ourselves,
    /// The handshake failed, the peer was refused, or it came only to join.
    Refused,
    /// The link was up and has ended.
    Closed {
        /// The peer.
        peer: ReplicaId,
        /// How long the link was up.
        lasted: Duration,
    },
}

/// Runs the sessions of a driver, dialled or accepted.
pub(crate) struct Sessions {
    shared: Arc<Shared>,
    handshaker: Arc<Handshaker>,
    joins: Joins,
    calls: CallQueues,
    uplink: Arc<UplinkSlot>,
    inbound: mpsc::Sender<Inbound>,
    /// The memory for received messages of all links that are not stored yet.
    memory: Arc<Semaphore>,
    partials: PartialPages,
}

impl Sessions {
    pub(crate) fn new(
        shared: Arc<Shared>,
        handshaker: Arc<Handshaker>,
        calls: CallQueues,
        uplink: Arc<UplinkSlot>,
        inbound: mpsc::Sender<Inbound>,
    ) -> Self {
        Self {
            joins: Joins::new(Arc::clone(&shared)),
            shared,
            handshaker,
            calls,
            uplink,
            inbound,
            memory: Arc::new(Semaphore::new(MAX_ROOM_OF_ALL_BYTES)),
            partials: PartialPages::default(),
        }
    }

    /// Runs `connection` until it ends. `waiting` is the permit of an accepted connection, held
    /// until it has passed the handshake.
    pub(crate) fn run(
        &self,
        connection: Connection,
        role: Role,
        waiting: Option<HandshakePermit>,
    ) -> BoxFuture<'_, SessionEnd> {
        Box::pin(async move {
            let remote = connection.remote.clone();
            let address = visible_address(&remote, role);
            let displaced = waiting.as_ref().map(|permit| permit.displaced.clone());
            let displaced = displaced.unwrap_or_default();
            let handshake = tokio::select! {
                () = self.shared.stopping.cancelled() => return SessionEnd::Refused,
                () = displaced.cancelled() => Err(HandshakeError::Displaced),
                handshake = self.handshaker.establish(connection, role, Purpose::Data) => handshake,
            };
            drop(waiting);
            let mut handshake = match handshake {
                Ok(Counterpart::Peer(handshake)) => *handshake,
                Ok(Counterpart::Applicant(applicant)) => {
                    let refusals = &self.handshaker.refusals;
                    let serving = Box::pin(self.joins.serve(applicant, refusals, address));
                    self.shared.stopping.run_until_cancelled(serving).await;
                    return SessionEnd::Refused;
                }
                Err(HandshakeError::Refused(Refusal::Ourselves)) => return SessionEnd::Ourselves,
                Err(error) => {
                    self.refuse(address, &error);
                    return SessionEnd::Refused;
                }
            };
            let credentials = &self.handshaker.credentials;
            let _permit = handshake.permit.take();
            let peer = handshake.theirs.replica;
            let identity = handshake.identity;
            let sender = handshake.link.sender.clone();
            let since = Instant::now();
            let mut least = Duration::ZERO;
            if let Purpose::Calls(channel) = handshake.purpose {
                let link = Box::pin(self.calls.hand_over(handshake, channel));
                credentials.guard(identity, &sender, link).await;
            } else {
                if self.shared.store.snapshot().state().is_standalone()
                    && let Err(error) = found_cluster(&self.shared.store).await
                {
                    self.shared
                        .warn(&format!("cannot found the cluster: {error}"));
                    return SessionEnd::Refused;
                }
                let link = Box::pin(self.run_data_link(handshake, role));
                credentials.guard(identity, &sender, link).await;
                // A link that a change of the secret has ended was good, however short: no backoff.
                if !credentials.is_accepted(identity) {
                    least = GOOD_AFTER;
                }
            }
            let lasted = since.elapsed().max(least);
            SessionEnd::Closed { peer, lasted }
        })
    }

    /// Gives a link to the event loop, and returns when it has ended.
    async fn run_data_link(&self, handshake: Handshake, role: Role) {
        let ours = handshake.ours;
        let theirs = handshake.theirs;
        let remote = handshake.link.remote;
        let sender = handshake.link.sender;
        let mut receiver = handshake.link.receiver;
        self.shared.counters().handshakes += 1;
        receiver.trust();
        if ours.is_leaf || theirs.is_leaf {
            let period = self.shared.config.metered_keep_alive_period;
            sender.use_short_history();
            sender.set_keep_alive_period(period);
            receiver.end_after(3 * period);
        }
        if ours.is_leaf {
            self.uplink.last.store(Some(Arc::new(Uplink {
                store: theirs.store,
                address: remote.clone(),
                name: theirs.name.clone(),
                fitness: Mutex::default(),
                warning: Mutex::default(),
                sender: sender.clone(),
            })));
        }
        let peer = theirs.replica;
        let name = &theirs.name;
        let number = NEXT_LINK.fetch_add(1, Ordering::Relaxed);
        let link = LinkId { peer, number };
        let mut open = OpenLink {
            id: link,
            ours: ours.replica,
            base_ms: handshake.base_ms,
            is_dialled: role != Role::Accepted,
            sender: sender.clone(),
            call_inbox: None,
            hub: None,
        };
        if ours.is_leaf || theirs.is_leaf {
            self.calls.share(&mut open, &theirs);
        }
        if self
            .inbound
            .send(Inbound::Up(open, theirs.clone()))
            .await
            .is_ok()
        {
            let result = self
                .forward(link, &theirs, &remote, role, &mut receiver)
                .await;
            let _stopping = self.inbound.send(Inbound::Down(link)).await;
            if let Err(error) = result {
                if is_peer_fault(&error) {
                    self.shared.counters().disconnects += 1;
                }
                // The details of an error can differ each time, so only its kind decides whether a
                // warning is due.
                let kind = std::mem::discriminant(&error);
                let warning = format!("link {name} {kind:?}");
                if self.shared.warnings.is_due(&warning) {
                    tracing::warn!("the link to {name} at {remote} ended: {error}");
                }
            }
        }
        sender.abort();
        if let Some(partial) = receiver.into_partial() {
            self.partials.insert(theirs.store, partial);
        }
    }

    /// Passes messages to the event loop until the link ends. When this node stops, it only waits
    /// for the peer to close its side.
    async fn forward(
        &self,
        link: LinkId,
        theirs: &PeerInfo,
        remote: &str,
        role: Role,
        receiver: &mut LinkReceiver,
    ) -> Result<(), FrameError> {
        let memory = Arc::new(Semaphore::new(MAX_ROOM_BYTES));
        let mut is_accepted = false;
        let is_restricted = allow_list::applies_to(&self.shared.config.keyring, theirs);
        loop {
            let arrived = tokio::select! {
                () = self.shared.stopped.cancelled() => return linger(receiver).await,
                arrived = receiver.receive() => arrived?,
            };
            let Some(Received { mut message, bytes }) = arrived else {
                return Ok(());
            };
            if is_restricted {
                allow_list::filter(&self.shared.store, &self.shared.clock, theirs, &mut message)
                    .map_err(FrameError::Io)?;
            }
            if let Message::Refused(reason) = &message {
                self.record_refusal_by(theirs, visible_address(remote, role), reason);
                return Ok(());
            }
            if !is_accepted {
                is_accepted = true;
                self.handshaker.refusals.forget(theirs, remote);
            }
            if let Message::Fitness(fitness) = &message
                && let Some(uplink) = self.uplink.last.load_full()
            {
                *lock(&uplink.fitness) = *fitness;
            }
            // Requests for pages follow these. The link that this one replaces has ended by now.
            if matches!(
                message,
                Message::Summaries { .. } | Message::Reports(_) | Message::HubReport { .. }
            ) && let Some(partial) = self.partials.take(theirs.store)
            {
                receiver.offer(partial);
            }
            let bytes = bytes.max(message.weight_of_cells());
            let permits = u32::try_from(bytes.min(MAX_ROOM_BYTES)).unwrap_or(u32::MAX);
            let Ok(of_link) = Arc::clone(&memory).acquire_many_owned(permits).await else {
                return Ok(());
            };
            let Ok(of_all) = Arc::clone(&self.memory).acquire_many_owned(permits).await else {
                return Ok(());
            };
            let inbound = Inbound::Message(link, message, Arc::new([of_link, of_all]));
            if self.inbound.send(inbound).await.is_err() {
                return linger(receiver).await;
            }
        }
    }

    /// Counts and logs a refused connection. A peer that introduced itself is already in the log.
    fn refuse(&self, address: &str, error: &HandshakeError) {
        let is_reported = match error {
            HandshakeError::Silent
            | HandshakeError::Displaced
            | HandshakeError::NoHello
            | HandshakeError::Credential(_)
            | HandshakeError::RefusedByHub(_) => true,
            HandshakeError::Frame(error) => is_peer_fault(error),
            HandshakeError::Admission(error) => match error {
                AdmissionError::Foreign
                | AdmissionError::Http
                | AdmissionError::Version { .. }
                | AdmissionError::Altered
                | AdmissionError::Unsealed
                | AdmissionError::Sealed
                | AdmissionError::Stranger
                | AdmissionError::Unwelcome
                | AdmissionError::OtherHubKey
                | AdmissionError::ForeignLeaf
                | AdmissionError::ForeignInvitation
                | AdmissionError::InvalidKey => true,
                AdmissionError::Io(_) | AdmissionError::Handshake(_) => false,
                AdmissionError::Closed => return log_closed(address),
            },
            HandshakeError::Refused(_) | HandshakeError::NotReady => false,
            HandshakeError::Closed => return log_closed(address),
        };
        self.shared.counters().refusals += 1;
        if is_reported {
            self.refuse_stranger(address, &error.to_string());
        } else {
            tracing::debug!("cannot sync with {address}: {error}");
        }
    }

    /// Counts and logs a connection that was refused before the peer introduced itself.
    pub(crate) fn refuse_stranger(&self, address: &str, reason: &str) {
        let now = self.shared.clock.now();
        self.handshaker
            .refusals
            .record(None, address, reason.to_owned(), now);
        let warning = format!("cannot sync with {address}: {reason}");
        if self.shared.warnings.is_due(&warning) {
            tracing::warn!("{warning}");
        } else {
            tracing::debug!("{warning}");
        }
    }

    /// Records and logs that a peer refuses this node.
    fn record_refusal_by(&self, theirs: &PeerInfo, remote: &str, reason: &str) {
        let reason: String = reason.chars().take(MAX_REASON_CHARS).collect();
        let reason = format!("it refuses this node with the reason {reason:?}");
        let name = &theirs.name;
        if self.shared.warnings.is_due(&format!("refused by {name}")) {
            tracing::warn!("cannot sync with {name} at {remote}: {reason}");
        }
        let now = self.shared.clock.now();
        self.handshaker
            .refusals
            .record(Some(theirs), remote, reason, now);
    }
}

/// Logs that the other side closed the connection. This is not a refusal: if a node has dialled
/// itself, either side may notice it first and close the connection.
fn log_closed(address: &str) {
    tracing::debug!("cannot sync with {address}: it closed the connection");
}

/// Returns true if the peer sent invalid data, and false if the connection failed.
fn is_peer_fault(error: &FrameError) -> bool {
    match error {
        FrameError::TooLarge { .. } | FrameError::Garbage(_) | FrameError::Chunk(_) => true,
        FrameError::Io(error) => error.kind() == io::ErrorKind::InvalidData,
        FrameError::Torn | FrameError::Silent(_) | FrameError::Stalled(_) => false,
    }
}

/// After a link that lasted this long, the backoff of its address starts again from its minimum.
pub(crate) const GOOD_AFTER: Duration = Duration::from_secs(5);
