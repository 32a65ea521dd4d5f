//! A peer whose messages the test writes by hand.

use std::{sync::Arc, time::Duration};

use grapevine_cluster::transport::{
    Connection, Connector, Frame, Link, LinkConfig, LinkReceiver, LinkSender, Role, TcpConnector,
    Traffic, admit,
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::LeafId;
use grapevine_secret::Keyring;
use grapevine_sync::{Message, PROTOCOL_VERSION, PeerInfo};
use tokio::time::timeout;
use uuid::Uuid;

use super::{
    nodes::{TestNode, cluster_of},
    wait::DEADLINE,
};

/// A handmade peer, after the handshake.
pub struct RawPeer {
    pub replica_of_node: ReplicaId,
    sender: LinkSender,
    receiver: LinkReceiver,
}

impl RawPeer {
    pub async fn connect(node: &TestNode, name: &str, number: u8) -> Self {
        Self::connect_with(node, name, number, &Keyring::without_secret()).await
    }

    /// Connects with the keys of `keyring`.
    pub async fn connect_with(node: &TestNode, name: &str, number: u8, keyring: &Keyring) -> Self {
        let hello = |info| Message::Hello(info, Vec::new());
        Self::introduce(node, name, number, keyring, hello).await
    }

    /// Connects, and sends the message that `hello` makes of a valid introduction.
    pub async fn introduce(
        node: &TestNode,
        name: &str,
        number: u8,
        keyring: &Keyring,
        hello: impl FnOnce(PeerInfo) -> Message,
    ) -> Self {
        let mut raw_peer = Self::open(node, keyring).await;
        let Some(Message::Hello(theirs, _)) = raw_peer.next().await else {
            panic!("a node sends a hello first");
        };
        raw_peer.replica_of_node = theirs.replica;
        raw_peer.receiver.trust();
        let leaf_id = keyring
            .leaf()
            .map(|_| LeafId::new(name).mint(Uuid::from_bytes([number; 16]), false));
        raw_peer.say(&hello(PeerInfo {
            name: name.to_owned(),
            replica: leaf_id.map_or(replica(number), |id| ReplicaId::from_bytes(id.into_bytes())),
            store: leaf_id.unwrap_or_default(),
            // No server listens at this address.
            http: "127.0.0.1:1".to_owned(),
            peer: "127.0.0.1:1".to_owned(),
            is_leaf: leaf_id.is_some(),
            ..theirs
        }));
        raw_peer
    }

    /// Connects, but neither reads nor sends an introduction.
    pub async fn open(node: &TestNode, keyring: &Keyring) -> Self {
        let connection = admitted(node, keyring).await;
        let traffic = Arc::new(Traffic::default());
        let link = Link::open(connection, &LinkConfig::default(), traffic);
        Self {
            replica_of_node: replica(0),
            sender: link.sender,
            receiver: link.receiver,
        }
    }

    /// Sends keep-alives often enough for every kind of link.
    pub fn keep_alive(&self) {
        self.sender
            .set_keep_alive_period(Duration::from_millis(200));
    }

    pub fn say(&self, message: &Message) {
        assert!(
            self.sender
                .send_control(Frame::encode(message).expect("the message is small"))
        );
    }

    /// Returns the next message, or `None` once the node has closed the link.
    pub async fn next(&mut self) -> Option<Message> {
        let received = timeout(DEADLINE, self.receiver.receive()).await;
        let received = received.expect("the node speaks or closes in time");
        received.ok().flatten().map(|received| received.message)
    }
}

/// Returns a connection to `node` after a successful handshake.
pub async fn admitted(node: &TestNode, keyring: &Keyring) -> Connection {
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
        PROTOCOL_VERSION,
    )
    .await;
    admitted.expect("the node accepts the secret").connection
}

pub fn replica(number: u8) -> ReplicaId {
    ReplicaId::from_bytes([number; 16])
}
