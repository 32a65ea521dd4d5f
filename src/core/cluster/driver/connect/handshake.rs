//! The handshake of a connection: the admission, and the introductions of both sides.

use std::{
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_sync::{
    EndpointId, Message, PeerInfo,
    engine::{Now, Refusal, check_hello},
};
use grapevine_util::future::BoxFuture;
use tokio::{
    io::{self, AsyncReadExt as _},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::{
    applicant::Applicant,
    credentials::{CredentialError, Credentials},
    refusals::{Refusals, host},
};
use crate::{
    driver::{leaf::revocation::Revocation, links::accounts::TrafficStats, shared::Shared},
    join::read_request,
    lost_time::undate_records,
    transport::{
        AdmissionError, AdmittedConnection, Connection, Frame, FrameError, Link, LinkReceiver,
        MAX_CHUNK_BYTES, PeerIdentity, Received, Role, admit,
    },
};

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Data,
    Calls(EndpointId),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("{0}")]
    Admission(#[from] AdmissionError),
    #[error("this node has no incarnation yet")]
    NotReady,
    #[error("it did not answer in time")]
    Silent,
    #[error("it was closed to make room: too many connections were waiting for the handshake")]
    Displaced,
    #[error("it closed the connection")]
    Closed,
    #[error("its first message was not an introduction")]
    NoHello,
    #[error("{0}")]
    Refused(#[from] Refusal),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Credential(CredentialError),
    #[error("it refuses this node with the reason {0:?}")]
    RefusedByHub(String),
}

/// The result of a successful handshake.
pub(crate) struct Handshake {
    pub(crate) ours: PeerInfo,
    pub(crate) theirs: PeerInfo,
    pub(crate) purpose: Purpose,
    pub(crate) base_ms: i64,
    pub(crate) identity: PeerIdentity,
    pub(crate) link: Link,
    /// An accepted connection holds this until it ends.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

impl Handshake {
    /// Returns the link for calls, with the introduction of the peer.
    pub(crate) fn into_link(mut self, endpoint: EndpointId) -> (PeerInfo, Link) {
        self.link.receiver.trust();
        let (keep_alive_period, silent_after) = timing(endpoint);
        self.link.sender.set_keep_alive_period(keep_alive_period);
        self.link.receiver.end_after(silent_after);
        (self.theirs, self.link)
    }
}

/// The other side of a connection after the handshake.
pub(crate) enum Counterpart {
    Peer(Box<Handshake>),
    Applicant(Applicant),
}

/// Does the handshakes of a driver, and keeps their results for its status.
pub(crate) struct Handshaker {
    shared: Arc<Shared>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) revocation: Revocation,
    pub(crate) refusals: Refusals,
    pub(crate) accounts: TrafficStats,
    /// One permit for each accepted connection that has passed the handshake.
    link_permits: Arc<Semaphore>,
}

impl Handshaker {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let Shared { config, store, .. } = &*shared;
        Self {
            credentials: Arc::new(Credentials::new(store.clone(), config.keyring.clone())),
            revocation: Revocation::read(store.directory(), &config.keyring),
            refusals: Refusals::default(),
            accounts: TrafficStats::default(),
            link_permits: Arc::new(Semaphore::new(config.max_links)),
            shared,
        }
    }

    /// Does both parts of the handshake: the admission, and the introductions. The side that dials
    /// decides the purpose.
    pub(crate) fn establish(
        &self,
        connection: Connection,
        role: Role,
        purpose: Purpose,
    ) -> BoxFuture<'_, Result<Counterpart, HandshakeError>> {
        Box::pin(async move {
            let config = &self.shared.config;
            let began = Instant::now();
            let keyring = &config.keyring;
            let cluster = &config.local.cluster;
            let admission = admit(connection, role, keyring, cluster, config.protocol_version);
            let mut admitted = timeout(config.handshake_timeout, admission)
                .await
                .map_err(|_| HandshakeError::Silent)??;
            if let PeerIdentity::Applicant(key) = admitted.identity {
                let reading = read_request(&mut admitted.connection);
                let request = timeout(config.handshake_timeout, reading)
                    .await
                    .map_err(|_| HandshakeError::Silent)?;
                return Ok(Counterpart::Applicant(Applicant {
                    key,
                    request: request.map_err(AdmissionError::from)?,
                    connection: admitted.connection,
                }));
            }
            if let PeerIdentity::Leaf(key) = admitted.identity
                && let Err(error) = self.credentials.leaf_name(&key)
            {
                refuse_key(&self.shared, admitted.connection, &error).await;
                return Err(HandshakeError::Credential(error));
            }
            let handshake = self.introduce(admitted, role, purpose, began).await?;
            Ok(Counterpart::Peer(Box::new(handshake)))
        })
    }

    /// Exchanges and checks the introductions. The admission has begun at `began`.
    async fn introduce(
        &self,
        admitted: AdmittedConnection,
        role: Role,
        purpose: Purpose,
        began: Instant,
    ) -> Result<Handshake, HandshakeError> {
        let shared = &self.shared;
        let config = &shared.config;
        let identity = admitted.identity;
        let traffic = self.accounts.open();
        let mut link = Link::open(admitted.connection, &config.link, Arc::clone(&traffic));
        let local_hello = shared.local.hello().ok_or(HandshakeError::NotReady)?;
        let hello = match purpose {
            Purpose::Data => {
                let added = shared.store.own_scope().map(|scope| scope.added().to_vec());
                Message::Hello(local_hello.clone(), added.unwrap_or_default())
            }
            Purpose::Calls(endpoint) => Message::CallHello(local_hello.clone(), endpoint),
        };
        link.sender.send_control(Frame::encode(&hello)?);
        let first = timeout(config.handshake_timeout, link.receiver.receive())
            .await
            .map_err(|_| HandshakeError::Silent)??;
        let Received { message, .. } = first.ok_or(HandshakeError::Closed)?;
        let (mut theirs, purpose, added) = match message {
            Message::Hello(theirs, added) => (theirs, purpose, added),
            Message::CallHello(theirs, endpoint) => (theirs, Purpose::Calls(endpoint), Vec::new()),
            Message::Refused(reason) if identity == PeerIdentity::Hub => {
                return Err(HandshakeError::RefusedByHub(reason));
            }
            Message::Revoked(reason) if identity == PeerIdentity::Hub => {
                self.revocation.set(true).await;
                return Err(HandshakeError::RefusedByHub(reason));
            }
            _ => return Err(HandshakeError::NoHello),
        };
        if identity == PeerIdentity::Hub {
            // A hub introduces itself only to a valid key.
            self.revocation.set(false).await;
        }
        let is_handover = purpose == Purpose::Calls(EndpointId::ReplicaIds);
        let checked = self
            .credentials
            .check_introduction(identity, &theirs, is_handover);
        if let Err(error) = checked.and_then(|()| self.credentials.check_scope(&theirs, &added)) {
            send_refusal(&link, &error);
            link.receiver.trust();
            let _already_refused = linger(&mut link.receiver).await;
            return Err(HandshakeError::Credential(error));
        }
        compare_clocks(shared, &mut theirs, identity, began);
        let now = shared.clock.now();
        let ours = PeerInfo {
            unix_ms: now.unix_ms,
            ..local_hello
        };
        let checked = check(shared, &ours, &theirs, purpose, now);
        let permit = match checked.and_then(|()| self.acquire_permit(role)) {
            Ok(permit) => permit,
            Err(refusal) => {
                if purpose == Purpose::Data {
                    self.record_refusal(&theirs, visible_address(&link.remote, role), &refusal);
                    // The peer may have other limits, so our introduction does not tell it why.
                    link.sender
                        .send_control(Frame::encode(&Message::Refused(refusal.to_string()))?);
                    // Its first messages must not end the link before it has read that.
                    link.receiver.trust();
                }
                link.sender.finish();
                let _already_refused = linger(&mut link.receiver).await;
                return Err(refusal.into());
            }
        };
        let clock = shared.store.confirmed_clock();
        if purpose == Purpose::Data
            && clock.has_lost_time(theirs.unix_ms.max(now.unix_ms))
            && let Some(contact_ms) = clock.last_contact_ms()
        {
            undate_records(&shared.store, contact_ms).await;
        }
        self.accounts.name(&traffic, &theirs.name);
        Ok(Handshake {
            ours,
            theirs,
            purpose,
            base_ms: now.base_ms(),
            identity,
            link,
            permit,
        })
    }

    fn acquire_permit(&self, role: Role) -> Result<Option<OwnedSemaphorePermit>, Refusal> {
        let acquire = || Arc::clone(&self.link_permits).try_acquire_owned();
        let permit = (role == Role::Accepted).then(acquire).transpose();
        permit.map_err(|_| Refusal::TooManyLinks(self.shared.config.max_links))
    }

    /// Records and logs a refused peer. Warnings are rate-limited for each peer and kind.
    fn record_refusal(&self, theirs: &PeerInfo, address: &str, refusal: &Refusal) {
        let kind = match refusal {
            Refusal::Ourselves => return,
            Refusal::TooLong(_) => {
                // Its texts are too long for the log.
                tracing::debug!("refused a peer: {refusal}");
                return;
            }
            Refusal::Cluster { .. } => "cluster",
            Refusal::WallClock { .. } => "wall clock",
            Refusal::LogicalClock { .. } => "logical clock",
            Refusal::LeafWithLayout => "leaf",
            Refusal::TooManyLinks(_) => "links",
        };
        let now = self.shared.clock.now();
        self.refusals
            .record(Some(theirs), address, refusal.to_string(), now);
        let PeerInfo { name, peer, .. } = theirs;
        let warning = format!("refused {name} {peer}: {kind}");
        if self.shared.warnings.is_due(&warning) {
            let replica = theirs.replica;
            tracing::warn!("refused the peer {name} ({replica}, {address}): {refusal}");
        }
    }
}

/// Corrects the time in `theirs` for a handshake that `began` a while ago. A leaf whose own clock
/// is far off takes the time of its hub. The hub may still refuse this attempt, but not the next.
fn compare_clocks(shared: &Shared, theirs: &mut PeerInfo, identity: PeerIdentity, began: Instant) {
    // The peer read its clock at some moment of the handshake. As far as a slow link explains that
    // its time looks old, its clock is not behind.
    let now_ms = shared.clock.now().unix_ms;
    let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    theirs.unix_ms += now_ms.saturating_sub(theirs.unix_ms).min(took_ms);
    let is_far_off = theirs.unix_ms.abs_diff(now_ms) > shared.config.max_clock_skew_ms / 2;
    if identity == PeerIdentity::Hub && theirs.is_time_source && is_far_off {
        shared.clock.wall.set(theirs.unix_ms);
        if let Some(warning) = shared.clock.warning() {
            tracing::warn!("{warning}");
        }
    }
}

/// Sends only the reason, and not our introduction. The other side may be a stranger, so this node
/// decodes none of its bytes.
async fn refuse_key(shared: &Shared, mut connection: Connection, error: &CredentialError) {
    let reading = mem::replace(&mut connection.reading, Box::new(io::empty()));
    let link = Link::open(connection, &shared.config.link, Arc::default());
    send_refusal(&link, error);
    let mut reading = reading.take(MAX_CHUNK_BYTES as u64);
    let _already_refused = timeout(LINGER, io::copy(&mut reading, &mut io::sink())).await;
}

fn send_refusal(link: &Link, error: &CredentialError) {
    let message = if matches!(error, CredentialError::LockedOut(_)) {
        Message::Revoked(error.to_string())
    } else {
        Message::Refused(error.to_string())
    };
    if let Ok(frame) = Frame::encode(&message) {
        link.sender.send_control(frame);
    }
    link.sender.finish();
}

/// Returns the address under which a refused connection with `remote` is shown.
pub(crate) fn visible_address(remote: &str, role: Role) -> &str {
    match role {
        Role::Dialled { .. } => remote,
        Role::Accepted => host(remote),
    }
}

/// Checks the introduction of a peer. On a connection for data, it also records its clock.
fn check(
    shared: &Shared,
    ours: &PeerInfo,
    theirs: &PeerInfo,
    purpose: Purpose,
    now: Now,
) -> Result<(), Refusal> {
    let checked = check_hello(ours, theirs, shared.config.max_clock_skew_ms);
    match (purpose, checked) {
        (Purpose::Calls(EndpointId::Leases | EndpointId::ReplicaIds), Err(refusal))
            if refusal.is_about_clock() =>
        {
            Ok(())
        }
        (Purpose::Calls(_), checked) => checked,
        (Purpose::Data, checked) => {
            shared
                .clock
                .samples()
                .heard(theirs, checked.as_ref().err(), now);
            shared.clock.confirm_time();
            checked?;
            if theirs.is_leaf && shared.store.snapshot().state().layout().is_some() {
                return Err(Refusal::LeafWithLayout);
            }
            Ok(())
        }
    }
}

/// How long a link still receives while this node stops.
const LINGER: Duration = Duration::from_secs(1);

/// Reads until the peer closes its side. Closing earlier could cut off our last messages, which are
/// still on their way.
pub(crate) async fn linger(receiver: &mut LinkReceiver) -> Result<(), FrameError> {
    let drained = timeout(LINGER, async {
        while receiver.receive().await?.is_some() {}
        Ok(())
    });
    drained.await.unwrap_or(Ok(()))
}

/// Returns the time between two keep-alives, and the silence after which the connection ends.
const fn timing(endpoint: EndpointId) -> (Duration, Duration) {
    match endpoint {
        EndpointId::Leases => (Duration::from_millis(500), Duration::from_millis(1_500)),
        EndpointId::Replicas | EndpointId::ReplicaIds | EndpointId::Leaves => {
            (Duration::from_secs(15), Duration::from_secs(45))
        }
    }
}
