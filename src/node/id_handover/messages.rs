//! The messages of the hand-over. A connection carries one request and its response.

use grapevine_cluster::transport::{Frame, Link};
use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::Message;
use grapevine_util::codec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The right to write under a replica id. It is not `Clone`, and never goes to a disk.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IdPermit {
    pub(super) replica: ReplicaId,
    /// The hash of the data directory that has all writes of the id.
    pub(super) fingerprint: u128,
}

/// The response to each request is a list of permits.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// A node that stops gives away its own permit, and those that it kept for others.
    Deposit {
        /// The replica id of that node, if its own permit is among them.
        depositor: Option<ReplicaId>,
        permits: Vec<IdPermit>,
    },
    /// A node that starts asks for all that it has deposited.
    Claim {
        replica: ReplicaId,
        fingerprint: u128,
    },
}

/// Returns `None` if the link has ended.
pub(super) fn send(link: &Link, content: &impl Serialize) -> Option<()> {
    let message = codec::encode(content).ok()?.into();
    let frame = Frame::encode(&Message::Call { message }).ok()?;
    link.sender.send_control(frame).then_some(())
}

/// Returns `None` if the link has ended, or has brought something else.
pub(super) async fn receive<T: DeserializeOwned>(link: &mut Link) -> Option<T> {
    let Message::Call { message } = link.receiver.receive().await.ok()??.message else {
        return None;
    };
    codec::decode(&message).ok()
}
