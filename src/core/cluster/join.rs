//! The join by invitation: one request and one response on a connection of their own.
//!
//! The request follows the handshake, so it cannot be replayed, and a key that is stolen later does
//! not decrypt it. A hub counts keys and not requests, so the new node can repeat it at any hub.
//!
//! The new node tries its seeds without a limit while no hub responds. If a hub does not know the
//! invitation, it tries all seeds for a while, because the invitation may be on its way. It stops
//! if the invitation is used, expired or revoked, or if no seed has its hubs' key.

use std::{io, time::Duration};

use grapevine_secret::{Invitation, JoinGrant, JoinRefusal, JoinRequest, JoinResponse, KeyPair};
use grapevine_sync::engine::MAX_HELLO_TEXT_BYTES;
use grapevine_util::{backoff::Backoff, codec, warnings::Warnings};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{Instant, sleep, timeout},
};

use crate::transport::{AdmissionError, Connection, Connector, admit_applicant};

/// The usual time for which a node tries an invitation that the hubs do not know.
pub const JOIN_PATIENCE: Duration = Duration::from_secs(20);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The limits of the pause after all seeds have failed.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(15);

/// The secret of the invitation, and a name.
const MAX_REQUEST_BYTES: usize = 32 + MAX_HELLO_TEXT_BYTES;

/// The response for a hub has all retired secrets too.
const MAX_RESPONSE_BYTES: usize = 2 * 1024 * 1024;

/// The reason why a node cannot join. Another attempt with the same values would fail too.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// A hub has refused the request.
    #[error("{0}")]
    Refused(JoinRefusal),
    /// The seeds do not have the key that the invitation names.
    #[error(
        "the invitation is wrong: it is for another cluster, or the hubs have replaced their key \
         since; create a new one with `grapevine cluster invite`"
    )]
    OtherCluster,
    /// No request was sent.
    #[error("{0}")]
    Invalid(String),
}

/// Asks the seeds of `invitation`, in order, to admit `key_pair` under `name`. The caller must have
/// stored the pair. Cancel safe.
///
/// It waits without a limit while no hub can decide, because a shop may start before its network.
/// A new invitation may not have reached every hub, so an unknown one is tried for `patience`.
pub async fn join(
    connector: &dyn Connector,
    invitation: &Invitation,
    key_pair: &KeyPair,
    name: &str,
    patience: Duration,
) -> Result<JoinGrant, JoinError> {
    if invitation.seeds.is_empty() {
        let message = "the invitation has no address of a hub; add one with --seed";
        return Err(JoinError::Invalid(message.to_owned()));
    }
    let request = JoinRequest {
        secret: invitation.secret.clone(),
        name: name.to_owned(),
    };
    let warnings = Warnings::default();
    let mut backoff = Backoff::new(MIN_PAUSE, MAX_PAUSE);
    let mut first_refusal = None;
    loop {
        let mut refusals = Vec::new();
        for seed in &invitation.seeds {
            let reason = match exchange(connector, seed, invitation, key_pair, &request).await {
                Ok(Ok(grant)) => return Ok(grant),
                Ok(Err(JoinRefusal::Unknown)) => {
                    refusals.insert(0, JoinError::Refused(JoinRefusal::Unknown));
                    "it does not know the invitation".to_owned()
                }
                Ok(Err(refusal @ JoinRefusal::Unavailable(_))) => refusal.to_string(),
                Ok(Err(refusal)) => return Err(JoinError::Refused(refusal)),
                Err(AdmissionError::OtherHubKey | AdmissionError::Unsealed) => {
                    refusals.push(JoinError::OtherCluster);
                    "it does not have the key that the invitation names".to_owned()
                }
                Err(error) => error.to_string(),
            };
            let warning = format!("cannot join through {seed}: {reason}");
            if warnings.is_due(&warning) {
                tracing::warn!("{warning}");
            }
        }
        if let Some(error) = refusals.first() {
            let since = first_refusal.get_or_insert_with(Instant::now);
            let are_all_foreign =
                *error == JoinError::OtherCluster && refusals.len() == invitation.seeds.len();
            if are_all_foreign || since.elapsed() >= patience {
                return Err(error.clone());
            }
            // Behind a load balancer, the next attempt can reach a hub that has the invitation.
            backoff.reset();
        }
        // The random part spreads shops that have started at the same moment.
        sleep(backoff.next_delay().mul_f64(rand::random_range(0.5..=1.5))).await;
    }
}

async fn exchange(
    connector: &dyn Connector,
    seed: &str,
    invitation: &Invitation,
    key_pair: &KeyPair,
    request: &JoinRequest,
) -> Result<JoinResponse, AdmissionError> {
    let connecting = timeout(CONNECT_TIMEOUT, connector.connect(seed));
    let connection = connecting.await.map_err(io::Error::from)??;
    let response = timeout(RESPONSE_TIMEOUT, async {
        let mut connection = admit_applicant(connection, invitation, key_pair).await?;
        write_message(&mut connection, &request.to_bytes()).await?;
        Ok::<_, AdmissionError>(read_message(&mut connection, MAX_RESPONSE_BYTES).await?)
    });
    let response = response.await.map_err(io::Error::from)??;
    Ok(codec::decode(&response).map_err(io::Error::other)?)
}

pub(crate) async fn read_request(connection: &mut Connection) -> io::Result<JoinRequest> {
    let bytes = read_message(connection, MAX_REQUEST_BYTES).await?;
    JoinRequest::from_bytes(&bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

pub(crate) async fn write_response(
    connection: &mut Connection,
    response: &JoinResponse,
) -> io::Result<()> {
    let bytes = codec::encode(response).map_err(io::Error::other)?;
    write_message(connection, &bytes).await
}

/// Writes the length (4 bytes, big-endian), and then the bytes.
async fn write_message(connection: &mut Connection, bytes: &[u8]) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    let message = [&length.to_be_bytes()[..], bytes].concat();
    connection.writing.write_all(&message).await?;
    connection.writing.flush().await
}

async fn read_message(connection: &mut Connection, max_bytes: usize) -> io::Result<Vec<u8>> {
    let length = connection.reading.read_u32().await? as usize;
    if length > max_bytes {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut bytes = vec![0; length];
    connection.reading.read_exact(&mut bytes).await?;
    Ok(bytes)
}
