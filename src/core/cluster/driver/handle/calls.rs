//! Gives the layers above their connections for calls.

use std::sync::{Arc, Mutex};

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::{EndpointId, PeerInfo, engine::Refusal};
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::{
    MemberList,
    calls::{CallConnection, CallLink},
    driver::{
        connect::call_links::{self, CallDialer},
        control::ControlSender,
    },
    mutex::lock,
};

/// Opens connections for calls, and takes those that other nodes open.
#[derive(Clone)]
pub struct CallLinks {
    pub(super) control: ControlSender,
    pub(super) dialer: Arc<CallDialer>,
    /// The accepted connections of each endpoint, until a caller takes the receiver.
    pub(super) incoming: Arc<Mutex<[Option<mpsc::Receiver<CallLink>>; 4]>>,
}

impl CallLinks {
    pub(crate) fn is_leaf(&self) -> bool {
        self.dialer.shared.config.local.is_leaf
    }

    pub(crate) fn member_list(&self) -> MemberList {
        MemberList::new(self.dialer.shared.store.clone())
    }

    /// Returns the connections that other nodes open for the calls of `endpoint`. Returns `None`
    /// after the first call.
    #[must_use]
    pub fn take_incoming(&self, endpoint: EndpointId) -> Option<mpsc::Receiver<CallLink>> {
        lock(&self.incoming)[endpoint as usize].take()
    }

    /// Returns the addresses at which to call the node with this store and peer address, in order.
    pub(crate) fn addresses(&self, store: Uuid, peer: &str) -> Vec<String> {
        self.dialer.addresses(store, peer)
    }

    /// Opens a connection for calls to the node that listens at `address`.
    pub async fn dial(
        &self,
        address: &str,
        endpoint: EndpointId,
    ) -> Result<(PeerInfo, CallLink), String> {
        let handshake = self.dialer.dial(address, endpoint).await?;
        let handshake = handshake.ok_or_else(|| Refusal::Ourselves.to_string())?;
        let dialer = Arc::clone(&self.dialer);
        let identity = handshake.identity;
        let sender = handshake.link.sender.clone();
        let guarding = async move {
            let link = call_links::ended(&dialer.shared, &sender);
            let credentials = &dialer.handshaker.credentials;
            credentials.guard(identity, &sender, link).await;
        };
        self.dialer.shared.tasks.spawn(guarding);
        let (theirs, link) = handshake.into_link(endpoint);
        Ok((theirs, link.into()))
    }

    /// Returns the incarnation that listens at `address`; `None` if it is this node itself.
    pub async fn identify(&self, address: &str) -> Result<Option<ReplicaId>, String> {
        let handshake = self.dialer.dial(address, EndpointId::Replicas).await?;
        Ok(handshake.map(|handshake| {
            handshake.link.sender.finish();
            handshake.theirs.replica
        }))
    }

    /// Returns the connection for the calls of this leaf to its hub, and the replica id under which
    /// that hub knows the leaf. Returns `None` without a link.
    pub async fn hub_connection(&self) -> Option<(Arc<CallConnection>, ReplicaId)> {
        self.control
            .request(|executor| {
                let link = executor.peers.links().next()?;
                Some((link.hub.clone()?, link.ours))
            })
            .await
    }
}
