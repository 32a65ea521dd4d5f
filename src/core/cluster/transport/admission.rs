//! The start of a connection: both sides compare their protocol versions, and prove a secret or key.
//!
//! Each side sends a preface and one message of a Noise handshake (`noise`). Each connection has
//! fresh keys, so a secret that is stolen later does not decrypt it. Each message carries a copy of
//! its sender's preface, so nobody on the network path can change it.
//!
//! The first message can be a replay. So the side that accepts must grant nothing until it has read
//! from the sealed connection.
//!
//! Invariants: a stranger receives no more bytes than it sent. To refuse it, this node computes at
//! most one key exchange for each secret. A stranger cannot make this node allocate memory by
//! sending a large size.

use std::io;

use grapevine_secret::{Fingerprint, Invitation, KeyPair, Keyring, PublicKey};
use grapevine_sync::PROTOCOL_VERSION;
use snow::HandshakeState;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    Connection, PREFACE_BYTES,
    noise::{self, HANDSHAKE_MESSAGE_BYTES, KEY_MESSAGE_BYTES},
    preface::{Mode, Preface, Reply},
    sealed,
};

/// The secret or key that the other side has proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerIdentity {
    /// None: the connection is not sealed.
    Anonymous,
    /// This cluster secret, so both sides are hubs.
    Secret(Fingerprint),
    /// The key of the hubs.
    Hub,
    /// Its own key. The caller must check that the key belongs to a leaf.
    Leaf(PublicKey),
    /// Its own key, with which it wants to join.
    Applicant(PublicKey),
}

/// Which side opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// This node opened it. Repeated attempts try our secrets in turn, beginning with the first
    /// one.
    Dialled {
        /// The number of earlier attempts at this address.
        attempt: usize,
    },
    /// The other side opened it.
    Accepted,
}

/// A connection that has passed the admission.
#[derive(Debug)]
pub struct AdmittedConnection {
    /// The connection. With a secret, its bytes are encrypted and decrypted below this layer.
    pub connection: Connection,
    /// The identity of the other side.
    pub identity: PeerIdentity,
}

/// Why a connection was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdmissionError {
    /// Its first bytes are not a preface.
    #[error("it does not speak this protocol")]
    Foreign,
    /// It responded in HTTP.
    #[error("this is an HTTP port; use the port of that node's --peer address, 7901 by default")]
    Http,
    /// The two sides speak different versions of the protocol.
    #[error("it speaks protocol version {theirs}, this node {ours}; upgrade the older node")]
    Version {
        /// The version of this node.
        ours: u8,
        /// The version of the other side.
        theirs: u8,
    },
    /// The open preface differs from its copy in the handshake message.
    #[error("its first bytes were changed on the network path")]
    Altered,
    /// The other side has no secret, but this node has one.
    #[error("it has no cluster secret, but this node has one")]
    Unsealed,
    /// The other side has a secret, but this node has none.
    #[error("it has a cluster secret, but this node has none")]
    Sealed,
    /// The message of the other side could not be decrypted.
    #[error("it has another cluster secret than this node, or belongs to another cluster")]
    Stranger,
    /// The other side could not decrypt our message.
    #[error("it says that this node has another cluster secret, or belongs to another cluster")]
    Unwelcome,
    /// The other side is not a hub of this leaf.
    #[error(
        "it is not a hub of this cluster, or the hubs have replaced their key; in that case, this \
         leaf needs a new invitation"
    )]
    OtherHubKey,
    /// The other side is a leaf that expects another key of the hubs.
    #[error("it is a leaf of another cluster, or has joined before the hubs replaced their key")]
    ForeignLeaf,
    /// The other side has an invitation that names another key of the hubs.
    #[error(
        "its invitation is wrong: it is for another cluster, or the hubs have replaced their key"
    )]
    ForeignInvitation,
    /// No private key has the public key of the other side.
    #[error("its public key is not valid")]
    InvalidKey,
    /// The other side closed the connection.
    #[error("it closed the connection")]
    Closed,
    /// The connection failed.
    #[error("the connection failed: {0}")]
    Io(io::Error),
    /// The handshake failed on this side: a bug, or no random numbers.
    #[error("the handshake failed: {0}")]
    Handshake(#[from] snow::Error),
}

/// Does the admission of `connection` for a node that speaks the protocol `version`. The caller limits its
/// time.
pub async fn admit(
    connection: Connection,
    role: Role,
    keyring: &Keyring,
    cluster: &str,
    version: u8,
) -> Result<AdmittedConnection, AdmissionError> {
    let Role::Dialled { attempt } = role else {
        return accept(connection, keyring, cluster, version).await;
    };
    if let Some(leaf) = keyring.leaf() {
        let state = noise::to_hub(&leaf.key_pair, &leaf.hub_key, cluster)?;
        return dial_hub(connection, Mode::Leaf, state, version).await;
    }
    let keys = keyring.keys();
    let index = attempt.checked_rem(keys.len()).unwrap_or_default();
    let Some(keys) = keys.get(index).and_then(Option::as_ref) else {
        return dial(connection, Mode::Plaintext, None, version).await;
    };
    let handshake = NoiseHandshake {
        state: Box::new(noise::with_secret(&keys.peer, cluster)?.build_initiator()?),
        identity: PeerIdentity::Secret(keys.fingerprint),
    };
    dial(connection, Mode::Secret, Some(handshake), version).await
}

/// Does the admission for a node that has dialled a hub in order to join.
pub(crate) async fn admit_applicant(
    connection: Connection,
    invitation: &Invitation,
    key_pair: &KeyPair,
) -> Result<Connection, AdmissionError> {
    let state = noise::to_hub(key_pair, &invitation.hub_key, &invitation.cluster)?;
    let admitted = dial_hub(connection, Mode::Join, state, PROTOCOL_VERSION).await?;
    Ok(admitted.connection)
}

/// A running handshake, and the identity that its success proves.
struct NoiseHandshake {
    /// The box keeps the task of each link small.
    state: Box<HandshakeState>,
    identity: PeerIdentity,
}

const fn open(connection: Connection) -> AdmittedConnection {
    AdmittedConnection {
        connection,
        identity: PeerIdentity::Anonymous,
    }
}

fn check_compatible(ours: Preface, theirs: Preface) -> Result<(), AdmissionError> {
    if ours.version != theirs.version {
        return Err(AdmissionError::Version {
            ours: ours.version,
            theirs: theirs.version,
        });
    }
    match (ours.mode, theirs.mode) {
        (ours, theirs) if ours == theirs => Ok(()),
        (Mode::Plaintext, Mode::Join) => Err(AdmissionError::ForeignInvitation),
        (Mode::Plaintext, _) => Err(AdmissionError::Sealed),
        (_, Mode::Plaintext) => Err(AdmissionError::Unsealed),
        (_, Mode::Secret | Mode::Leaf | Mode::Join) => Err(AdmissionError::Altered),
    }
}

async fn dial_hub(
    connection: Connection,
    mode: Mode,
    state: Box<HandshakeState>,
    version: u8,
) -> Result<AdmittedConnection, AdmissionError> {
    let identity = PeerIdentity::Hub;
    let handshake = NoiseHandshake { state, identity };
    match dial(connection, mode, Some(handshake), version).await {
        Err(AdmissionError::Stranger | AdmissionError::Unwelcome) => {
            Err(AdmissionError::OtherHubKey)
        }
        result => result,
    }
}

async fn dial(
    mut connection: Connection,
    mode: Mode,
    mut handshake: Option<NoiseHandshake>,
    version: u8,
) -> Result<AdmittedConnection, AdmissionError> {
    let ours = Preface::new(version, mode, Reply::Accepted);
    let outgoing = match &mut handshake {
        Some(handshake) => preface_and_message(&mut handshake.state, ours)?,
        None => ours.encode().to_vec(),
    };
    send(&mut connection, &outgoing).await?;
    let theirs = read_preface(&mut connection).await?;
    check_compatible(ours, theirs)?;
    match theirs.reply {
        Reply::Accepted => {}
        Reply::Incompatible | Reply::Undecryptable => return Err(AdmissionError::Unwelcome),
    }
    let Some(mut handshake) = handshake else {
        return Ok(open(connection));
    };
    let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
    connection.reading.read_exact(&mut message).await?;
    verify_preface(&mut handshake.state, &message, theirs)?;
    seal(connection, handshake)
}

async fn accept(
    mut connection: Connection,
    keyring: &Keyring,
    cluster: &str,
    version: u8,
) -> Result<AdmittedConnection, AdmissionError> {
    let theirs = read_preface(&mut connection).await?;
    let mode = if keyring.keys().iter().all(Option::is_none) {
        Mode::Plaintext
    } else if theirs.mode == Mode::Plaintext && !keyring.accepts(None) {
        Mode::Secret
    } else {
        theirs.mode
    };
    let ours = Preface::new(version, mode, Reply::Accepted);
    if let Err(error) = check_compatible(ours, theirs) {
        let refusal = Preface::new(version, mode, Reply::Incompatible);
        send(&mut connection, &refusal.encode()).await?;
        return Err(error);
    }
    let (handshake, error) = match mode {
        Mode::Plaintext => {
            send(&mut connection, &ours.encode()).await?;
            return Ok(open(connection));
        }
        Mode::Secret => (
            verify_secret(&mut connection, keyring, cluster, theirs).await?,
            AdmissionError::Stranger,
        ),
        Mode::Leaf => (
            verify_key(&mut connection, keyring, cluster, theirs).await?,
            AdmissionError::ForeignLeaf,
        ),
        Mode::Join => (
            verify_key(&mut connection, keyring, cluster, theirs).await?,
            AdmissionError::ForeignInvitation,
        ),
    };
    let Some(mut handshake) = handshake else {
        let refusal = Preface::new(version, mode, Reply::Undecryptable);
        send(&mut connection, &refusal.encode()).await?;
        return Err(error);
    };
    let outgoing = preface_and_message(&mut handshake.state, ours)?;
    send(&mut connection, &outgoing).await?;
    seal(connection, handshake)
}

/// Reads the first message of a hub. Returns `None` if none of our secrets decrypts it.
async fn verify_secret(
    connection: &mut Connection,
    keyring: &Keyring,
    cluster: &str,
    theirs: Preface,
) -> Result<Option<NoiseHandshake>, AdmissionError> {
    let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
    connection.reading.read_exact(&mut message).await?;
    for keys in keyring.keys().iter().flatten() {
        let mut state = Box::new(noise::with_secret(&keys.peer, cluster)?.build_responder()?);
        match verify_preface(&mut state, &message, theirs) {
            Err(AdmissionError::Stranger) => continue,
            verified => verified?,
        }
        let identity = PeerIdentity::Secret(keys.fingerprint);
        return Ok(Some(NoiseHandshake { state, identity }));
    }
    Ok(None)
}

/// Reads the first message of a node with its own key. Returns `None` if it is for other hubs.
async fn verify_key(
    connection: &mut Connection,
    keyring: &Keyring,
    cluster: &str,
    theirs: Preface,
) -> Result<Option<NoiseHandshake>, AdmissionError> {
    let mut message = [0; KEY_MESSAGE_BYTES];
    connection.reading.read_exact(&mut message).await?;
    for hub_key in keyring.hub_keys() {
        let mut state = Box::new(noise::with_key(&hub_key, cluster)?.build_responder()?);
        match verify_preface(&mut state, &message, theirs) {
            Err(AdmissionError::Stranger) => continue,
            verified => verified?,
        }
        let key = state.get_remote_static().and_then(PublicKey::from_slice);
        let key = key.ok_or(AdmissionError::InvalidKey)?;
        let identity = if theirs.mode == Mode::Join {
            PeerIdentity::Applicant(key)
        } else {
            PeerIdentity::Leaf(key)
        };
        return Ok(Some(NoiseHandshake { state, identity }));
    }
    Ok(None)
}

async fn read_preface(connection: &mut Connection) -> Result<Preface, AdmissionError> {
    let mut bytes = [0; PREFACE_BYTES];
    connection.reading.read_exact(&mut bytes).await?;
    if bytes.starts_with(b"HTTP/") {
        return Err(AdmissionError::Http);
    }
    Preface::decode(bytes).ok_or(AdmissionError::Foreign)
}

/// Returns our preface, followed by our handshake message, whose payload is a copy of it.
fn preface_and_message(state: &mut HandshakeState, ours: Preface) -> Result<Vec<u8>, snow::Error> {
    let mut message = [0; KEY_MESSAGE_BYTES];
    let length = state.write_message(&ours.encode(), &mut message)?;
    Ok([&ours.encode()[..], &message[..length]].concat())
}

/// Reads the handshake message of the other side, and compares its copy with the open preface.
fn verify_preface(
    state: &mut HandshakeState,
    message: &[u8],
    theirs: Preface,
) -> Result<(), AdmissionError> {
    let mut copy = [0; PREFACE_BYTES];
    let read = state.read_message(message, &mut copy);
    read.map_err(|_| AdmissionError::Stranger)?;
    if copy == theirs.encode() {
        Ok(())
    } else {
        Err(AdmissionError::Altered)
    }
}

fn seal(
    connection: Connection,
    handshake: NoiseHandshake,
) -> Result<AdmittedConnection, AdmissionError> {
    let state = handshake.state.into_stateless_transport_mode()?;
    Ok(AdmittedConnection {
        connection: sealed::wrap(connection, state),
        identity: handshake.identity,
    })
}

async fn send(connection: &mut Connection, bytes: &[u8]) -> io::Result<()> {
    connection.writing.write_all(bytes).await?;
    connection.writing.flush().await
}

impl From<io::Error> for AdmissionError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe => Self::Closed,
            _ => Self::Io(error),
        }
    }
}
