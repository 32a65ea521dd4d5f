//! The start of a connection: both sides send their protocol version and, with a cluster secret,
//! prove that they have it.
//!
//! With a secret, this is Noise `NNpsk0` (the Noise Protocol Framework, revision 34, sections 7.5
//! and 9) with X25519, ChaCha20-Poly1305 and BLAKE2s. Each side sends a preface and a message of 48
//! bytes. Each connection has fresh keys, so a secret that is stolen later does not decrypt it. The
//! prologue authenticates the version, the sealing and the name of the cluster.
//!
//! Invariants: a stranger receives no more bytes than it sent. To refuse it, this node computes one
//! hash and one decryption for each secret, but no key exchange. A stranger cannot make this node
//! allocate memory by sending a large size.

use std::io;

use grapevine_secret::{Fingerprint, Key, Keyring, SecretKeys};
use grapevine_sync::PROTOCOL_VERSION;
use snow::{Builder, HandshakeState};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    Connection, PREFACE_BYTES,
    preface::{Preface, Reply},
    sealed,
};

const PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_BLAKE2s";

/// The size of each of the two handshake messages: an ephemeral key, and the tag of an empty
/// payload.
pub const HANDSHAKE_MESSAGE_BYTES: usize = 48;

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
    /// The fingerprint of the secret that encrypts it.
    pub sealed_with: Option<Fingerprint>,
}

/// Why a connection was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdmissionError {
    /// Its first bytes are not a preface.
    #[error("it does not speak this protocol")]
    Foreign,
    /// The other side has another protocol version.
    #[error("it speaks version {theirs} of the protocol, we speak {PROTOCOL_VERSION}")]
    Version {
        /// Its version.
        theirs: u16,
    },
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
    /// The other side closed the connection.
    #[error("it closed the connection")]
    Closed,
    /// The connection failed.
    #[error("the connection failed: {0}")]
    Io(io::Error),
    /// The handshake failed on this side: a bug, or no random numbers.
    #[error("the handshake failed: {0}")]
    Handshake(String),
}

/// Does the admission of `connection`. The caller limits its time.
pub async fn admit(
    mut connection: Connection,
    role: Role,
    keyring: &Keyring,
    cluster: &str,
) -> Result<AdmittedConnection, AdmissionError> {
    let keys = keyring.keys();
    match role {
        Role::Dialled { attempt } => {
            let index = attempt.checked_rem(keys.len()).unwrap_or_default();
            let keys = keys.get(index).and_then(Option::as_ref);
            dial(connection, keys, cluster).await
        }
        Role::Accepted => {
            let mut preface = [0; PREFACE_BYTES];
            read(&mut connection, &mut preface).await?;
            let theirs = Preface::decode(preface).ok_or(AdmissionError::Foreign)?;
            let accepts_kind = keys.iter().any(|keys| keys.is_some() == theirs.sealed);
            let sealed = theirs.sealed == accepts_kind;
            if let Err(error) = check(theirs, sealed) {
                let response = Preface::ours(sealed, Reply::Incompatible).encode();
                send(&mut connection, &response).await?;
                return Err(error);
            }
            if sealed {
                respond(connection, &keys, cluster).await
            } else {
                let response = Preface::ours(false, Reply::Accepted).encode();
                send(&mut connection, &response).await?;
                Ok(open(connection))
            }
        }
    }
}

const fn open(connection: Connection) -> AdmittedConnection {
    AdmittedConnection {
        connection,
        sealed_with: None,
    }
}

const fn check(theirs: Preface, sealed: bool) -> Result<(), AdmissionError> {
    if theirs.version != PROTOCOL_VERSION {
        return Err(AdmissionError::Version {
            theirs: theirs.version,
        });
    }
    match (theirs.sealed, sealed) {
        (true, false) => Err(AdmissionError::Sealed),
        (false, true) => Err(AdmissionError::Unsealed),
        (true, true) | (false, false) => Ok(()),
    }
}

async fn dial(
    mut connection: Connection,
    keys: Option<&SecretKeys>,
    cluster: &str,
) -> Result<AdmittedConnection, AdmissionError> {
    let preface = Preface::ours(keys.is_some(), Reply::Accepted).encode();
    let mut outgoing = preface.to_vec();
    let mut noise = None;
    if let Some(keys) = keys {
        let mut state = handshake(&keys.peer, cluster, true)?;
        let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
        let written = state.write_message(&[], &mut message).map_err(failed)?;
        outgoing.extend_from_slice(&message[..written]);
        noise = Some((state, keys.fingerprint));
    }
    send(&mut connection, &outgoing).await?;
    let mut preface = [0; PREFACE_BYTES];
    read(&mut connection, &mut preface).await?;
    let theirs = Preface::decode(preface).ok_or(AdmissionError::Foreign)?;
    check(theirs, noise.is_some())?;
    match theirs.reply {
        Reply::Accepted => {}
        Reply::Incompatible | Reply::Undecryptable => return Err(AdmissionError::Unwelcome),
    }
    let Some((mut state, fingerprint)) = noise else {
        return Ok(open(connection));
    };
    let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
    read(&mut connection, &mut message).await?;
    state
        .read_message(&message, &mut [])
        .map_err(|_| AdmissionError::Stranger)?;
    seal(connection, state, fingerprint)
}

/// Answers only after the other side has proved that it has one of our secrets.
async fn respond(
    mut connection: Connection,
    keys: &[Option<SecretKeys>],
    cluster: &str,
) -> Result<AdmittedConnection, AdmissionError> {
    let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
    read(&mut connection, &mut message).await?;
    for keys in keys.iter().flatten() {
        let mut state = handshake(&keys.peer, cluster, false)?;
        if state.read_message(&message, &mut []).is_err() {
            continue;
        }
        let mut outgoing = Preface::ours(true, Reply::Accepted).encode().to_vec();
        let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
        let written = state.write_message(&[], &mut message).map_err(failed)?;
        outgoing.extend_from_slice(&message[..written]);
        send(&mut connection, &outgoing).await?;
        return seal(connection, state, keys.fingerprint);
    }
    let refusal = Preface::ours(true, Reply::Undecryptable).encode();
    send(&mut connection, &refusal).await?;
    Err(AdmissionError::Stranger)
}

fn seal(
    connection: Connection,
    state: HandshakeState,
    fingerprint: Fingerprint,
) -> Result<AdmittedConnection, AdmissionError> {
    let state = state.into_stateless_transport_mode().map_err(failed)?;
    Ok(AdmittedConnection {
        connection: sealed::wrap(connection, state),
        sealed_with: Some(fingerprint),
    })
}

fn handshake(key: &Key, cluster: &str, initiator: bool) -> Result<HandshakeState, AdmissionError> {
    let preface = Preface::ours(true, Reply::Accepted).encode();
    let prologue = [&preface[..], cluster.as_bytes()].concat();
    let parameters = PATTERN.parse().map_err(failed)?;
    let builder = Builder::new(parameters)
        .psk(0, key.bytes())
        .and_then(|builder| builder.prologue(&prologue))
        .map_err(failed)?;
    let state = if initiator {
        builder.build_initiator()
    } else {
        builder.build_responder()
    };
    state.map_err(failed)
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "it is what `map_err` hands over"
)]
fn failed(error: snow::Error) -> AdmissionError {
    AdmissionError::Handshake(error.to_string())
}

async fn read(connection: &mut Connection, bytes: &mut [u8]) -> Result<(), AdmissionError> {
    let read = connection.reading.read_exact(bytes).await;
    read.map(|_| ()).map_err(closed)
}

async fn send(connection: &mut Connection, bytes: &[u8]) -> Result<(), AdmissionError> {
    let sent = connection.writing.write_all(bytes).await;
    sent.map_err(closed)?;
    connection.writing.flush().await.map_err(closed)
}

fn closed(error: io::Error) -> AdmissionError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::BrokenPipe => AdmissionError::Closed,
        _ => AdmissionError::Io(error),
    }
}
