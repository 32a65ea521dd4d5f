//! A WebSocket as two byte streams. Each write is one binary message.

use std::{
    future::ready,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures_util::{SinkExt as _, StreamExt as _};
use grapevine_cluster::transport::{Connection, MAX_PLAIN_BYTES};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Bytes, Error, Message,
        error::ProtocolError,
        protocol::{Role, WebSocketConfig},
    },
};
use tokio_util::{
    io::{CopyToBytes, InspectReader, SinkWriter, StreamReader},
    sync::CancellationToken,
};

/// The path at which a hub accepts peers.
pub(super) const PATH: &str = "/v1/peer";

/// The transport writes one encrypted message at a time, which is a little longer than its text.
const MAX_MESSAGE_BYTES: usize = 2 * MAX_PLAIN_BYTES;

/// Small, because a hub has one for each leaf. It grows to the size of a message.
const READ_BUFFER_BYTES: usize = 4_096;

/// A client may send two messages, and this many bytes for each byte that the transport has read.
const MAX_BYTES_PER_BYTE_READ: u64 = 4;

/// Returns the limits of a WebSocket between peers.
pub(super) fn limits() -> WebSocketConfig {
    WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(0)
        .max_write_buffer_size(2 * MAX_MESSAGE_BYTES)
        .max_frame_size(Some(MAX_MESSAGE_BYTES))
        .max_message_size(Some(MAX_MESSAGE_BYTES))
}

/// Returns the connection of a client whose request was upgraded.
///
/// The transport never sees empty frames or pings, so a stranger could send them without end. The
/// connection therefore ends when most of its bytes have no content.
pub(super) async fn accept<S>(stream: S, remote: String) -> Connection
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let flooded = CancellationToken::new();
    let end = flooded.clone().cancelled_owned();
    let limit = Arc::new(AtomicU64::new(2 * MAX_MESSAGE_BYTES as u64));
    let stream = InspectReader::new(stream, {
        let limit = Arc::clone(&limit);
        let mut received = 0;
        move |bytes: &[u8]| {
            received += bytes.len() as u64;
            if received > limit.load(Ordering::Relaxed) {
                flooded.cancel();
            }
        }
    });
    let socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(limits())).await;
    let mut connection = connection(socket, remote, end);
    connection.reading = Box::new(InspectReader::new(
        connection.reading,
        move |bytes: &[u8]| {
            limit.fetch_add(
                MAX_BYTES_PER_BYTE_READ * bytes.len() as u64,
                Ordering::Relaxed,
            );
        },
    ));
    connection
}

/// Returns the connection that `socket` carries. It reads nothing after `end`.
pub(super) fn connection<S>(
    socket: WebSocketStream<S>,
    remote: String,
    end: impl Future<Output = ()> + Send + 'static,
) -> Connection
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (sink, messages) = socket.split();
    let messages = messages
        .take_until(Box::pin(end))
        .take_while(|received| ready(!is_end(received)));
    let sink = sink
        .sink_map_err(io::Error::other)
        .with(|bytes: Bytes| ready(io::Result::Ok(Message::Binary(bytes))));
    Connection {
        reading: Box::new(StreamReader::new(messages.map(payload))),
        writing: Box::new(SinkWriter::new(CopyToBytes::new(sink))),
        remote,
    }
}

/// A peer may just drop its connection, as with TCP. The transport notices a torn frame itself.
fn is_end(received: &Result<Message, Error>) -> bool {
    match received {
        Ok(message) => message.is_close(),
        Err(Error::Io(error)) => error.kind() == io::ErrorKind::UnexpectedEof,
        Err(Error::Protocol(ProtocolError::ResetWithoutClosingHandshake)) => true,
        Err(_) => false,
    }
}

fn payload(received: Result<Message, Error>) -> io::Result<Bytes> {
    match received {
        Ok(Message::Binary(bytes)) => Ok(bytes),
        Ok(Message::Ping(_) | Message::Pong(_)) => Ok(Bytes::new()),
        Ok(_) => Err(io::Error::other("a WebSocket message is not binary")),
        Err(Error::Io(error)) => Err(error),
        Err(error) => Err(io::Error::other(error)),
    }
}
