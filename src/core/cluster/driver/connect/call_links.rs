//! Connections for calls. They are opened and checked like those for data, and then handed to the
//! layer above, which alone knows what is said on them.
//!
//! Those for leases do not depend on the clocks of the two nodes, because leases do not. Both sides
//! send keep-alives often, and end the connection after a short silence. So their users soon notice
//! a network partition, and can wait for a reply for any time.
//!
//! Those between replicas are many, and must cost little while they are idle. Their keep-alives are
//! rare, and a caller that waits probes the other side instead.
//!
//! Invariants: the number of those that wait to be taken is bounded. They end with the
//! driver, and when the secret or key of the peer is no longer accepted.

use std::sync::Arc;

use bytes::Bytes;
use grapevine_sync::{EndpointId, Message, PeerInfo, engine::Refusal};
use tokio::time::timeout;
use uuid::Uuid;

use super::handshake::{Counterpart, Handshake, HandshakeError, Purpose, establish};
use crate::{
    calls::{CallConnection, CallLink},
    driver::{
        leaf::{allow_list, hub_choice::addresses_of_hub},
        shared::{OpenLink, Shared},
    },
    transport::{Frame, LinkSender, Role},
};

/// Maximum number of accepted connections for leases, or of coordinators, that wait to be taken.
pub(crate) const MAX_CALL_LINKS_WAITING: usize = 64;

/// Maximum length of a request on the sync link of a leaf, in bytes.
const MAX_LEAF_REQUEST_BYTES: usize = 1_024;

/// Returns the addresses at which to call the node with this store and peer address, in order.
pub(crate) fn addresses(shared: &Shared, store: Uuid, peer: &str) -> Vec<String> {
    let uplink = shared.uplink.load();
    let uplink = uplink
        .as_deref()
        .map(|uplink| (uplink.store, uplink.address.as_str()));
    addresses_of_hub(store, peer, &shared.addresses.borrow().seeds, uplink)
}

/// Opens a connection. Returns `None` if the address leads to this node itself.
pub(crate) async fn dial(
    shared: &Shared,
    address: &str,
    endpoint: EndpointId,
) -> Result<Option<Handshake>, String> {
    let mut refused = String::new();
    // While the secrets of the cluster are being changed, the other node may not accept our
    // first one yet.
    for attempt in 0..2 {
        let connecting = shared.connector.connect(address);
        let connected = timeout(shared.config.connect_timeout, connecting).await;
        let connected = connected.map_err(|_| "connecting took too long".to_owned())?;
        let connection = connected.map_err(|error| error.to_string())?;
        let role = Role::Dialled { attempt };
        match establish(shared, connection, role, Purpose::Calls(endpoint)).await {
            Ok(Counterpart::Peer(handshake)) => return Ok(Some(*handshake)),
            // Only an accepted connection can have an applicant.
            Ok(Counterpart::Applicant(_)) => break,
            Err(HandshakeError::Refused(Refusal::Ourselves)) => return Ok(None),
            Err(error) => refused = error.to_string(),
        }
    }
    Err(refused)
}

/// Hands an accepted connection to the layer above, and returns when it has ended.
pub(crate) async fn hand_over(shared: &Shared, handshake: Handshake, endpoint: EndpointId) {
    let (theirs, mut link) = handshake.into_link(endpoint);
    if endpoint == EndpointId::Leaves {
        // A leaf looks for a better hub.
        if let Ok(frame) = Frame::encode(&Message::Fitness(shared.fitness())) {
            link.sender.send_control(frame);
        }
        link.sender.finish();
        // The leaf closes the connection, because the message may be slow to arrive.
        let closed = timeout(shared.config.handshake_timeout, link.receiver.receive());
        let _ended = shared.stopping.run_until_cancelled(closed).await;
        return;
    }
    let sender = link.sender.clone();
    let queue = &shared.call_links[endpoint as usize];
    if queue
        .try_send(with_caller(shared, link.into(), &theirs))
        .is_err()
    {
        tracing::debug!("closed a connection for calls: too many wait, or nobody takes them");
        sender.abort();
        return;
    }
    ended(shared, &sender).await;
}

/// Lets the sync link between a leaf and its hub carry the calls of the leaf.
pub(crate) fn share(shared: &Shared, open: &mut OpenLink, theirs: &PeerInfo) {
    let (link, inbox) = CallLink::shared(open.sender.clone());
    open.call_inbox = Some(inbox);
    if shared.config.local.is_leaf {
        open.hub = Some(Arc::new(CallConnection::new(link)));
    } else {
        let link = with_caller(shared, link, theirs);
        let _not_served = shared.call_links[EndpointId::Leaves as usize].try_send(link);
    }
}

fn with_caller(shared: &Shared, mut link: CallLink, caller: &PeerInfo) -> CallLink {
    let is_restricted = allow_list::applies_to(&shared.config.keyring, caller);
    link.leaf = is_restricted.then(|| Arc::new(caller.clone()));
    link
}

/// Passes on the message of a call that has arrived on a sync link. The event loop does this, so
/// that the engine knows the leaf and its earlier messages before the call runs.
pub(crate) fn deliver(link: &OpenLink, message: Bytes) {
    if let Some(inbox) = &link.call_inbox
        && (link.hub.is_some() || message.len() <= MAX_LEAF_REQUEST_BYTES)
    {
        let _busy = inbox.try_send(message);
    }
}

/// Returns when a connection has ended. Ends it when the driver stops.
pub(crate) async fn ended(shared: &Shared, sender: &LinkSender) {
    shared.stopping.run_until_cancelled(sender.ended()).await;
    sender.abort();
}
