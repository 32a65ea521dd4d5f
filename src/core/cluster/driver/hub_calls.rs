//! The calls of a leaf to its hub. They use the link that the two already have, because a new
//! connection costs several round trips. This module does not know their content.
//!
//! Invariants: a call ends when a link of the leaf comes or goes. At most [`MAX_WAITING`] requests
//! wait at a hub, and further ones are dropped.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::Message;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::{
    mutex::lock,
    transport::{Frame, LinkSender},
};

/// Maximum number of requests that a hub has not begun yet.
const MAX_WAITING: usize = 1_024;

/// Maximum length of a request, in bytes.
const MAX_REQUEST_BYTES: usize = 1_024;

/// The content of a [`Message::Call`] between a leaf and its hub. The leaf chooses the number.
#[derive(Serialize, Deserialize)]
enum HubMessage {
    Request(u64, Vec<u8>),
    Response(u64, Vec<u8>),
}

impl HubMessage {
    /// Returns `None` if the link does not take it.
    fn send(&self, link: &LinkSender) -> Option<()> {
        let message = codec::encode(self).ok()?.into();
        let frame = Frame::encode(&Message::Call { message }).ok()?;
        link.send_control(frame).then_some(())
    }
}

/// A request of a leaf, at its hub.
#[derive(Debug)]
pub struct LeafCall {
    /// The incarnation that sent it.
    pub leaf: ReplicaId,
    /// The encoded request.
    pub request: Vec<u8>,
    number: u64,
    link: LinkSender,
}

impl LeafCall {
    /// Sends the response. It is lost if the link has ended.
    pub fn respond(self, response: Vec<u8>) {
        HubMessage::Response(self.number, response).send(&self.link);
    }
}

/// The calls in progress, at both ends.
pub(super) struct HubCalls {
    next: AtomicU64,
    callers: Mutex<BTreeMap<u64, oneshot::Sender<Vec<u8>>>>,
    requests: mpsc::Sender<LeafCall>,
    incoming: tokio::sync::Mutex<mpsc::Receiver<LeafCall>>,
}

impl HubCalls {
    pub(super) fn new() -> Self {
        let (requests, incoming) = mpsc::channel(MAX_WAITING);
        Self {
            next: AtomicU64::new(0),
            callers: Mutex::default(),
            requests,
            incoming: incoming.into(),
        }
    }

    pub(super) fn send(
        &self,
        link: &LinkSender,
        request: Vec<u8>,
        caller: oneshot::Sender<Vec<u8>>,
    ) {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let mut callers = lock(&self.callers);
        callers.retain(|_, caller| !caller.is_closed());
        if HubMessage::Request(number, request).send(link).is_some() {
            callers.insert(number, caller);
        }
    }

    pub(super) fn receive(&self, peer: ReplicaId, link: &LinkSender, message: &[u8]) {
        match codec::decode(message) {
            Ok(HubMessage::Request(number, request)) if request.len() <= MAX_REQUEST_BYTES => {
                let _busy = self.requests.try_send(LeafCall {
                    leaf: peer,
                    request,
                    number,
                    link: link.clone(),
                });
            }
            Ok(HubMessage::Response(number, response)) => {
                if let Some(caller) = lock(&self.callers).remove(&number) {
                    let _cancelled = caller.send(response);
                }
            }
            Ok(HubMessage::Request(..)) | Err(_) => {
                tracing::debug!(%peer, "dropped an invalid call");
            }
        }
    }

    /// Ends the calls of this node without a response.
    pub(super) fn abort(&self) {
        lock(&self.callers).clear();
    }

    pub(super) async fn accept(&self) -> LeafCall {
        let call = self.incoming.lock().await.recv().await;
        call.expect("this struct holds the sender")
    }
}
