//! The link that carries calls, and the messages on it.

use std::sync::Arc;

use bytes::Bytes;
use grapevine_sync::{Message, PeerInfo};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::transport::{Frame, Link, LinkReceiver, LinkSender};

/// Maximum number of messages that have arrived on a sync link and are not read yet.
const MAX_UNREAD: usize = 256;

/// The content of a [`Message::Call`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Envelope {
    /// A number that the caller chooses, the name of the call, and the request.
    Request(u64, String, Bytes),
    /// The result of the request with this number.
    Response(u64, EncodedResult),
    /// Nobody waits for the response to this request any more.
    Cancel(u64),
    /// Asks for a keep-alive, which shows that the other node can still be reached.
    Probe,
    /// The node stops. It has responded to all requests that it has run.
    Closing,
}

/// The encoded result of a handler, or the reason why no handler has run.
pub(super) type EncodedResult = Result<Bytes, String>;

impl Envelope {
    /// Queues this on a link. After an error, nothing of it is sent.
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

/// One end of a link that carries calls. Dropping it closes the link, unless sync uses it too.
#[derive(Debug)]
pub struct CallLink {
    pub(super) sender: LinkSender,
    source: Source,
    /// The caller, if it is a leaf with a key.
    pub(crate) leaf: Option<Arc<PeerInfo>>,
}

#[derive(Debug)]
enum Source {
    /// The link carries only calls.
    Own(Box<LinkReceiver>),
    /// The driver reads the link, and passes the calls on.
    Shared(mpsc::Receiver<Bytes>),
}

impl From<Link> for CallLink {
    fn from(link: Link) -> Self {
        Self {
            sender: link.sender,
            source: Source::Own(Box::new(link.receiver)),
            leaf: None,
        }
    }
}

impl CallLink {
    /// Uses a sync link for calls too. The driver puts their messages into the returned queue.
    pub(crate) fn shared(sender: LinkSender) -> (Self, mpsc::Sender<Bytes>) {
        let (inbox, messages) = mpsc::channel(MAX_UNREAD);
        let source = Source::Shared(messages);
        let link = Self {
            sender,
            source,
            leaf: None,
        };
        (link, inbox)
    }

    pub(super) const fn is_shared(&self) -> bool {
        matches!(self.source, Source::Shared(_))
    }

    /// Returns `None` if the link has ended. An invalid message ends it, unless sync uses it too.
    pub(super) async fn receive(&mut self) -> Option<Envelope> {
        let decode = |message: Bytes| {
            codec::decode(&message)
                .inspect_err(|error| tracing::debug!(%error, "a call cannot be read"))
                .ok()
        };
        match &mut self.source {
            Source::Own(receiver) => match receiver.receive().await.ok()??.message {
                Message::Call { message } => decode(message),
                _ => None,
            },
            Source::Shared(messages) => loop {
                if let Some(envelope) = decode(messages.recv().await?) {
                    return Some(envelope);
                }
            },
        }
    }
}

impl Drop for CallLink {
    fn drop(&mut self) {
        if !self.is_shared() {
            self.sender.abort();
        }
    }
}
