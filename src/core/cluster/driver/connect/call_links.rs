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

use grapevine_sync::{EndpointId, Message, PeerInfo, engine::Refusal};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use uuid::Uuid;

use super::{
    addresses::Addresses,
    handshake::{Counterpart, Handshake, HandshakeError, Handshaker, Purpose},
};
use crate::{
    calls::{CallConnection, CallLink},
    driver::{
        leaf::{allow_list, hub_choice::addresses_of_hub, hub_link::UplinkSlot},
        links::peers::OpenLink,
        shared::Shared,
    },
    transport::{Connector, Frame, LinkSender, Role},
};

/// Maximum number of accepted connections for leases, or of coordinators, that wait to be taken.
const MAX_CALL_LINKS_WAITING: usize = 64;

/// Opens connections for calls.
pub(crate) struct CallDialer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) handshaker: Arc<Handshaker>,
    pub(crate) addresses: watch::Receiver<Arc<Addresses>>,
    pub(crate) uplink: Arc<UplinkSlot>,
}

impl CallDialer {
    /// Returns the addresses at which to call the node with this store and peer address, in order.
    pub(crate) fn addresses(&self, store: Uuid, peer: &str) -> Vec<String> {
        let uplink = self.uplink.last.load();
        let uplink = uplink
            .as_deref()
            .map(|uplink| (uplink.store, uplink.address.as_str()));
        addresses_of_hub(store, peer, &self.addresses.borrow().seeds, uplink)
    }

    /// Opens a connection. Returns `None` if the address leads to this node itself.
    pub(crate) async fn dial(
        &self,
        address: &str,
        endpoint: EndpointId,
    ) -> Result<Option<Handshake>, String> {
        let mut refused = String::new();
        // While the secrets of the cluster are being changed, the other node may not accept our
        // first one yet.
        for attempt in 0..2 {
            let connecting = self.connector.connect(address);
            let connected = timeout(self.shared.config.connect_timeout, connecting).await;
            let connected = connected.map_err(|_| "connecting took too long".to_owned())?;
            let connection = connected.map_err(|error| error.to_string())?;
            let role = Role::Dialled { attempt };
            let purpose = Purpose::Calls(endpoint);
            match self.handshaker.establish(connection, role, purpose).await {
                Ok(Counterpart::Peer(handshake)) => return Ok(Some(*handshake)),
                // Only an accepted connection can have an applicant.
                Ok(Counterpart::Applicant(_)) => break,
                Err(HandshakeError::Refused(Refusal::Ourselves)) => return Ok(None),
                Err(error) => refused = error.to_string(),
            }
        }
        Err(refused)
    }
}

/// Passes accepted connections for calls to the layer above, in one queue for each endpoint.
pub(crate) struct CallQueues {
    shared: Arc<Shared>,
    queues: [mpsc::Sender<CallLink>; 4],
}

impl CallQueues {
    /// Also returns the receivers, in the order of the endpoints.
    pub(crate) fn new(shared: Arc<Shared>) -> (Self, [mpsc::Receiver<CallLink>; 4]) {
        let (lease_sender, lease_links) = mpsc::channel(MAX_CALL_LINKS_WAITING);
        let (replica_sender, replica_links) = mpsc::channel(MAX_CALL_LINKS_WAITING);
        let (id_sender, id_links) = mpsc::channel(shared.config.max_links.max(1));
        let (leaf_sender, leaf_links) = mpsc::channel(shared.config.max_links.max(1));
        let queues = [lease_sender, replica_sender, id_sender, leaf_sender];
        let receivers = [lease_links, replica_links, id_links, leaf_links];
        (Self { shared, queues }, receivers)
    }

    /// Hands an accepted connection to the layer above, and returns when it has ended.
    pub(crate) async fn hand_over(&self, handshake: Handshake, endpoint: EndpointId) {
        let shared = &self.shared;
        let (theirs, mut link) = handshake.into_link(endpoint);
        if endpoint == EndpointId::Leaves {
            // A leaf looks for a better hub.
            if let Ok(frame) = Frame::encode(&Message::Fitness(shared.local.fitness())) {
                link.sender.send_control(frame);
            }
            link.sender.finish();
            // The leaf closes the connection, because the message may be slow to arrive.
            let closed = timeout(shared.config.handshake_timeout, link.receiver.receive());
            let _ended = shared.stopping.run_until_cancelled(closed).await;
            return;
        }
        let sender = link.sender.clone();
        let queue = &self.queues[endpoint as usize];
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
    pub(crate) fn share(&self, open: &mut OpenLink, theirs: &PeerInfo) {
        let (link, inbox) = CallLink::shared(open.sender.clone());
        open.call_inbox = Some(inbox);
        if self.shared.config.local.is_leaf {
            open.hub = Some(Arc::new(CallConnection::new(link)));
        } else {
            let link = with_caller(&self.shared, link, theirs);
            let _not_served = self.queues[EndpointId::Leaves as usize].try_send(link);
        }
    }
}

fn with_caller(shared: &Shared, mut link: CallLink, caller: &PeerInfo) -> CallLink {
    let is_restricted = allow_list::applies_to(&shared.config.keyring, caller);
    link.leaf = is_restricted.then(|| Arc::new(caller.clone()));
    link
}

/// Returns when a connection has ended. Ends it when the driver stops.
pub(crate) async fn ended(shared: &Shared, sender: &LinkSender) {
    shared.stopping.run_until_cancelled(sender.ended()).await;
    sender.abort();
}
