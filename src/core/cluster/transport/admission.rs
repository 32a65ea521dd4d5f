//! The start of a connection: both sides agree on a protocol version and, with a cluster secret,
//! prove that they have it.
//!
//! With a secret, this is Noise `NNpsk0` (the Noise Protocol Framework, revision 34, sections 7.5
//! and 9) with X25519, ChaCha20-Poly1305 and BLAKE2s. Each side sends a preface and a message of 56
//! bytes. Each connection has fresh keys, so a secret that is stolen later does not decrypt it. The
//! prologue is the name of the cluster. Each message carries a copy of its sender's preface, so
//! nobody on the network path can force an older version.
//!
//! Invariants: a stranger receives no more bytes than it sent. To refuse it, this node computes one
//! hash and one decryption for each secret, but no key exchange. A stranger cannot make this node
//! allocate memory by sending a large size.

use std::io;

use grapevine_secret::{Fingerprint, Key, Keyring, SecretKeys};
use grapevine_sync::VersionRange;
use snow::{Builder, HandshakeState};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    Connection, PREFACE_BYTES,
    preface::{Preface, Reply},
    sealed,
};

const PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_BLAKE2s";

/// The size of each of the two handshake messages: an ephemeral key, the encrypted preface, and a
/// tag.
pub const HANDSHAKE_MESSAGE_BYTES: usize = 32 + PREFACE_BYTES + 16;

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
    /// The newest protocol version that both sides speak.
    pub version: u8,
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
    /// It responded in HTTP.
    #[error("this is an HTTP port; use the port of that node's --peer address, 7901 by default")]
    Http,
    /// The two sides have no protocol version in common.
    #[error("it speaks protocol versions {theirs}, this node {ours}; upgrade the older node")]
    Version {
        /// The range of this node.
        ours: VersionRange,
        /// The range of the other side.
        theirs: VersionRange,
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

/// Does the admission of `connection` for a node that speaks `versions`. The caller limits its
/// time.
pub async fn admit(
    connection: Connection,
    role: Role,
    keyring: &Keyring,
    cluster: &str,
    versions: VersionRange,
) -> Result<AdmittedConnection, AdmissionError> {
    let keys = keyring.keys();
    match role {
        Role::Dialled { attempt } => {
            let index = attempt.checked_rem(keys.len()).unwrap_or_default();
            let keys = keys.get(index).and_then(Option::as_ref);
            dial(connection, keys, cluster, versions).await
        }
        Role::Accepted => accept(connection, &keys, cluster, versions).await,
    }
}

const fn open(connection: Connection, version: u8) -> AdmittedConnection {
    AdmittedConnection {
        connection,
        version,
        sealed_with: None,
    }
}

/// Returns the protocol version of the connection.
fn negotiate(ours: Preface, theirs: Preface) -> Result<u8, AdmissionError> {
    let Some(version) = ours.versions.negotiate(theirs.versions) else {
        return Err(AdmissionError::Version {
            ours: ours.versions,
            theirs: theirs.versions,
        });
    };
    match (theirs.sealed, ours.sealed) {
        (true, false) => Err(AdmissionError::Sealed),
        (false, true) => Err(AdmissionError::Unsealed),
        (true, true) | (false, false) => Ok(version),
    }
}

async fn dial(
    mut connection: Connection,
    keys: Option<&SecretKeys>,
    cluster: &str,
    versions: VersionRange,
) -> Result<AdmittedConnection, AdmissionError> {
    let ours = Preface::new(versions, keys.is_some(), Reply::Accepted);
    let mut outgoing = ours.encode().to_vec();
    let mut noise = None;
    if let Some(keys) = keys {
        let mut state = handshake(&keys.peer, cluster)?.build_initiator()?;
        outgoing.extend(encrypt_preface(&mut state, ours)?);
        noise = Some((state, keys.fingerprint));
    }
    send(&mut connection, &outgoing).await?;
    let theirs = read_preface(&mut connection).await?;
    let version = negotiate(ours, theirs)?;
    match theirs.reply {
        Reply::Accepted => {}
        Reply::Incompatible | Reply::Undecryptable => return Err(AdmissionError::Unwelcome),
    }
    let Some((mut state, fingerprint)) = noise else {
        return Ok(open(connection, version));
    };
    let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
    read(&mut connection, &mut message).await?;
    verify_preface(&mut state, &message, theirs)?;
    seal(connection, state, fingerprint, version)
}

/// With a secret, accepts only after the other side has proved that it has one of ours.
async fn accept(
    mut connection: Connection,
    keys: &[Option<SecretKeys>],
    cluster: &str,
    versions: VersionRange,
) -> Result<AdmittedConnection, AdmissionError> {
    let theirs = read_preface(&mut connection).await?;
    let accepts_kind = keys.iter().any(|keys| keys.is_some() == theirs.sealed);
    let ours = Preface::new(versions, theirs.sealed == accepts_kind, Reply::Accepted);
    let version = match negotiate(ours, theirs) {
        Ok(version) => version,
        Err(error) => {
            let refusal = Preface::new(versions, ours.sealed, Reply::Incompatible);
            send(&mut connection, &refusal.encode()).await?;
            return Err(error);
        }
    };
    if !ours.sealed {
        send(&mut connection, &ours.encode()).await?;
        return Ok(open(connection, version));
    }
    let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
    read(&mut connection, &mut message).await?;
    for keys in keys.iter().flatten() {
        let mut state = handshake(&keys.peer, cluster)?.build_responder()?;
        match verify_preface(&mut state, &message, theirs) {
            Err(AdmissionError::Stranger) => continue,
            verified => verified?,
        }
        let mut outgoing = ours.encode().to_vec();
        outgoing.extend(encrypt_preface(&mut state, ours)?);
        send(&mut connection, &outgoing).await?;
        return seal(connection, state, keys.fingerprint, version);
    }
    let refusal = Preface::new(ours.versions, true, Reply::Undecryptable);
    send(&mut connection, &refusal.encode()).await?;
    Err(AdmissionError::Stranger)
}

async fn read_preface(connection: &mut Connection) -> Result<Preface, AdmissionError> {
    let mut bytes = [0; PREFACE_BYTES];
    read(connection, &mut bytes).await?;
    if bytes.starts_with(b"HTTP/") {
        return Err(AdmissionError::Http);
    }
    Preface::decode(bytes).ok_or(AdmissionError::Foreign)
}

/// Returns our handshake message. Its payload is a copy of our preface.
fn encrypt_preface(
    state: &mut HandshakeState,
    ours: Preface,
) -> Result<[u8; HANDSHAKE_MESSAGE_BYTES], AdmissionError> {
    let mut message = [0; HANDSHAKE_MESSAGE_BYTES];
    state.write_message(&ours.encode(), &mut message)?;
    Ok(message)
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
    state: HandshakeState,
    fingerprint: Fingerprint,
    version: u8,
) -> Result<AdmittedConnection, AdmissionError> {
    let state = state.into_stateless_transport_mode()?;
    Ok(AdmittedConnection {
        connection: sealed::wrap(connection, state),
        version,
        sealed_with: Some(fingerprint),
    })
}

fn handshake<'a>(key: &'a Key, cluster: &'a str) -> Result<Builder<'a>, snow::Error> {
    let builder = Builder::new(PATTERN.parse()?).psk(0, key.bytes())?;
    builder.prologue(cluster.as_bytes())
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
