//! A peer whose messages the test writes by hand.

use std::sync::Arc;

use grapevine_cluster::transport::{
    Connection, Connector, Frame, Link, LinkConfig, LinkReceiver, LinkSender, Role, TcpConnector,
    Traffic, admit,
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_secret::Keyring;
use grapevine_sync::{Message, PROTOCOL_VERSION, PeerInfo, VersionRange};
use tokio::time::timeout;

use super::{
    nodes::{TestNode, cluster_of},
    wait::DEADLINE,
};

/// A handmade peer, after the handshake.
pub(crate) struct RawPeer {
    pub(crate) replica_of_node: ReplicaId,
    sender: LinkSender,
    receiver: LinkReceiver,
}

impl RawPeer {
    pub(crate) async fn connect(node: &TestNode, name: &str, number: u8) -> Self {
        Self::connect_with(node, name, number, &Keyring::without_secret()).await
    }

    /// Connects with the keys of `keyring`.
    pub(crate) async fn connect_with(
        node: &TestNode,
        name: &str,
        number: u8,
        keyring: &Keyring,
    ) -> Self {
        let connection = admitted(node, keyring).await;
        let traffic = Arc::new(Traffic::default());
        let link = Link::open(connection, &LinkConfig::default(), traffic);
        let mut raw_peer = Self {
            replica_of_node: replica(0),
            sender: link.sender,
            receiver: link.receiver,
        };
        let Some(Message::Hello(theirs)) = raw_peer.next().await else {
            panic!("a node sends a hello first");
        };
        raw_peer.replica_of_node = theirs.replica;
        raw_peer.receiver.trust();
        raw_peer.say(&Message::Hello(PeerInfo {
            version: PROTOCOL_VERSION,
            name: name.to_owned(),
            replica: replica(number),
            store: uuid::Uuid::nil(),
            // No server listens at this address.
            http: "127.0.0.1:1".to_owned(),
            peer: "127.0.0.1:1".to_owned(),
            metered: false,
            ..theirs
        }));
        raw_peer
    }

    pub(crate) fn say(&self, message: &Message) {
        assert!(
            self.sender
                .send_control(Frame::encode(message).expect("the message is small"))
        );
    }

    /// Returns the next message, or `None` once the node has closed the link.
    pub(crate) async fn next(&mut self) -> Option<Message> {
        let received = timeout(DEADLINE, self.receiver.receive()).await;
        let received = received.expect("the node speaks or closes in time");
        received.ok().flatten().map(|received| received.message)
    }
}

/// Returns a connection to `node` after a successful handshake.
pub(crate) async fn admitted(node: &TestNode, keyring: &Keyring) -> Connection {
    let address = node.peer_addr().to_string();
    let connection = TcpConnector
        .connect(&address)
        .await
        .expect("the node listens");
    let role = Role::Dialled { attempt: 0 };
    let admitted = admit(
        connection,
        role,
        keyring,
        &cluster_of(node),
        VersionRange::SUPPORTED,
    )
    .await;
    admitted.expect("the node accepts the secret").connection
}

pub(crate) fn replica(number: u8) -> ReplicaId {
    ReplicaId::from_bytes([number; 16])
}
