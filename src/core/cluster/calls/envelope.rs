//! The messages on a connection for calls.

use bytes::Bytes;
use grapevine_sync::Message;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::transport::{Frame, LinkSender};

/// A message on a connection for calls.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Envelope {
    /// A request, under a number that the caller chooses.
    Request(u64, Bytes),
    /// The response to the request with this number.
    Response(u64, Bytes),
    /// The request with this number was not run, because too many are in progress.
    Busy(u64),
    /// Nobody waits for the response to this request any more.
    Cancel(u64),
    /// Asks for a keep-alive, which shows that the other node can still be reached.
    Probe,
    /// The node stops. It has responded to all requests that it has run.
    Closing,
}

impl Envelope {
    pub(super) fn from_message(message: &Message) -> Option<Self> {
        let Message::Call { message } = message else {
            return None;
        };
        codec::decode(message).ok()
    }

    /// Queues this on a connection. After an error, nothing of it is sent.
    pub(super) fn send(&self, link: &LinkSender) -> Result<(), String> {
        let encoded = codec::encode(self).map_err(|error| error.to_string())?;
        let message = encoded.into();
        let frame = Frame::encode(&Message::Call { message });
        if link.send_control(frame.map_err(|error| error.to_string())?) {
            Ok(())
        } else {
            Err("too many messages wait for the node, or the connection has ended".to_owned())
        }
    }
}
