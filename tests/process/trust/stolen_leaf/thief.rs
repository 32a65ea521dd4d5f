//! A program that speaks the peer protocol with the keys that it was given.

use std::{path::Path, sync::Arc};

use grapevine_cluster::{
    calls::{Call, CallConnection, CallError},
    transport::{Connector as _, Frame, Link, LinkConfig, Role, TcpConnector, admit},
};
use grapevine_crdt::raw::{
    CausalContext, Dot, FieldCell, FieldKey, ReplicaId, Seq, Timestamp, Value,
};
use grapevine_model::{
    Collection, CommitRecord, CompactVector, EntityCells, EntityId, LeafId, register_cell,
};
use grapevine_secret::{Keyring, LeafCredential};
use grapevine_sync::{
    DeltaRequest, EncodingHints, EndpointId, Message, PROTOCOL_VERSION, PageId, PeerInfo,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::timeout;
use uuid::Uuid;

use crate::support::{
    nodes::{TestNode, cluster_of, get, secrets},
    wait::{DEADLINE, eventually},
};

pub(super) const CAPACITY: usize = 0;
pub(super) const LEASE: usize = 1;
pub(super) const DEPOSIT: usize = 2;
pub(super) const CLAIM: usize = 3;
pub(super) const ROTATION: usize = 4;
const CALLS: [(EndpointId, &str); 5] = [
    (EndpointId::Replicas, "capacity"),
    (EndpointId::Leases, "lease"),
    (EndpointId::ReplicaIds, "deposit"),
    (EndpointId::ReplicaIds, "claim"),
    (EndpointId::Replicas, "secret rotation"),
];

/// The types of calls are private. A tuple of their fields has the same encoding.
#[derive(Serialize, Deserialize)]
struct RawCall<const INDEX: usize, T>(T);

pub(super) trait Fields:
    Serialize + DeserializeOwned + Clone + Send + Sync + 'static
{
}
impl<T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static> Fields for T {}

impl<const INDEX: usize, T: Fields> Call for RawCall<INDEX, T> {
    const NAME: &'static str = CALLS[INDEX].1;
    type Response = ();
    type Error = ();
}

pub(super) struct Thief<'a> {
    pub(super) hub: &'a TestNode,
    pub(super) keyring: Keyring,
}

impl<'a> Thief<'a> {
    pub(super) fn with_files(hub: &'a TestNode, data: &Path) -> Self {
        let credential = LeafCredential::read(data).expect("the file is intact");
        let keyring = Keyring::for_leaf(credential.expect("the leaf has joined"));
        Self { hub, keyring }
    }

    /// The positive control: the same attacks must succeed with the cluster secret.
    pub(super) fn with_secret(hub: &'a TestNode) -> Self {
        let (keyring, _) = Keyring::new(&secrets(), &cluster_of(hub));
        Self { hub, keyring }
    }

    /// Returns a new id that is valid for these keys.
    pub(super) fn new_replica(&self) -> ReplicaId {
        let id = Uuid::now_v7();
        let leaf = self.keyring.leaf();
        let id = leaf.map_or(id, |leaf| LeafId::new(&leaf.name).mint(id, leaf.is_scoped));
        ReplicaId::from_bytes(id.into_bytes())
    }

    /// Returns a link on which the hub waits for a hello, and an honest hello.
    async fn dial(&self) -> Option<(Link, PeerInfo)> {
        let address = self.hub.peer_addr().to_string();
        let connection = TcpConnector
            .connect(&address)
            .await
            .expect("the hub listens");
        let role = Role::Dialled { attempt: 0 };
        let cluster = cluster_of(self.hub);
        let admitted = admit(connection, role, &self.keyring, &cluster, PROTOCOL_VERSION);
        let connection = admitted.await.ok()?.connection;
        let mut link = Link::open(connection, &LinkConfig::default(), Arc::default());
        link.receiver.trust();
        let Message::Hello(hub, _) = receive(&mut link).await? else {
            return None;
        };
        let leaf = self.keyring.leaf();
        let hello = PeerInfo {
            name: leaf.map_or("intruder", |leaf| &leaf.name).to_owned(),
            replica: self.new_replica(),
            store: Uuid::from_bytes(*self.new_replica().as_bytes()),
            http: String::new(),
            peer: String::new(),
            is_leaf: leaf.is_some(),
            ..hub
        };
        Some((link, hello))
    }

    /// Returns `None` if the hub refuses the key, or the hello after `change`.
    pub(super) async fn connect_as(&self, change: impl FnOnce(&mut PeerInfo)) -> Option<SyncLink> {
        let (mut link, mut hello) = self.dial().await?;
        change(&mut hello);
        send(&link, &Message::Hello(hello.clone(), Vec::new()));
        let is_refused = matches!(
            receive(&mut link).await?,
            Message::Refused(_) | Message::Revoked(_)
        );
        (!is_refused).then_some(SyncLink { link, hello })
    }

    pub(super) async fn connect(&self) -> SyncLink {
        self.connect_as(|_| {})
            .await
            .expect("the hub accepts the key")
    }

    /// Returns false if the hub refuses the key or the call.
    pub(super) async fn may_call<const INDEX: usize>(&self, fields: impl Fields) -> bool {
        let Some((link, hello)) = self.dial().await else {
            return false;
        };
        send(&link, &Message::CallHello(hello, CALLS[INDEX].0));
        let connection = CallConnection::new(link.into());
        match connection
            .call(&RawCall::<INDEX, _>(fields), DEADLINE)
            .await
        {
            Err(CallError::NotRun(_)) => false,
            // The thief cannot decode most responses.
            Err(CallError::NoResponse(reason)) => !reason.contains("has ended"),
            Ok(()) | Err(CallError::Failed(())) => true,
        }
    }

    /// After garbage collection, a hub takes pushes only from a peer that has shown its vector.
    fn send_after_vectors(&self, link: &SyncLink, message: &Message) {
        if let Message::Push { records, .. } = message {
            let snapshot = self.hub.store().snapshot();
            for record in records {
                let vector = &snapshot.state().partition(record.partition).vector;
                link.send(&Message::Pull(DeltaRequest {
                    id: PageId::new(1, 0, record.partition),
                    vector: CompactVector::whole(vector),
                    base: CompactVector::whole(vector),
                    open: false,
                    fresh: false,
                    cursor: None,
                    hints: EncodingHints::default(),
                }));
            }
        }
        link.send(message);
    }

    /// Sends `message`, and then user data. Returns when the hub has stored that data.
    pub(super) async fn deliver(&self, link: &SyncLink, message: &Message) {
        self.send_after_vectors(link, message);
        let writer = self.new_replica();
        let key = format!("markers/{writer}");
        let clock = link.hello.clock;
        let cell = value_cell(
            Value::Bytes(Vec::new()),
            Dot::new(writer, Seq::new(1)),
            clock,
        );
        self.send_after_vectors(
            link,
            &push(entity_id(Collection::Kv, &key), vec![cell], clock),
        );
        eventually("the thief's user data", async || {
            get(self.hub.store(), &key)
        })
        .await;
    }
}

pub(super) struct SyncLink {
    link: Link,
    pub(super) hello: PeerInfo,
}

impl SyncLink {
    pub(super) fn send(&self, message: &Message) {
        send(&self.link, message);
    }

    pub(super) async fn receive(&mut self) -> Option<Message> {
        receive(&mut self.link).await
    }

    pub(super) async fn wait_until_closed(mut self) {
        let closed = timeout(DEADLINE, async { while self.receive().await.is_some() {} });
        closed.await.expect("the hub closes the link");
    }

    /// Returns a time after the clock that the hub had at the handshake.
    pub(super) fn time_after(&self, seconds: u64) -> Timestamp {
        let now_ms = self.hello.unix_ms.max(self.hello.clock.unix_ms());
        Timestamp::from_unix_ms(now_ms + seconds * 1_000)
    }
}

impl Drop for SyncLink {
    fn drop(&mut self) {
        self.link.sender.abort();
    }
}

fn send(link: &Link, message: &Message) {
    link.sender
        .send_control(Frame::encode(message).expect("the message is small"));
}

async fn receive(link: &mut Link) -> Option<Message> {
    let received = timeout(DEADLINE, link.receiver.receive()).await;
    Some(received.expect("the hub speaks or closes").ok()??.message)
}

pub(super) fn entity_id(collection: Collection, key: &str) -> EntityId {
    EntityId::new(collection, key).expect("the key is valid")
}

pub(super) fn value_cell(value: Value, dot: Dot, time: Timestamp) -> FieldCell {
    register_cell(FieldKey::Register("value".into()), value, dot, time)
}

/// Returns a push that claims all writes up to that of `cells`.
pub(super) fn push(id: EntityId, cells: Vec<FieldCell>, clock: Timestamp) -> Message {
    let dot = cells[0].cell.dot;
    let record = CommitRecord {
        partition: id.partition(),
        replica: dot.replica,
        after: Seq::ZERO,
        upto: dot.seq,
        needs: CausalContext::default(),
        entities: vec![EntityCells {
            id,
            fence: None,
            cells,
        }],
    };
    Message::Push {
        clock,
        records: vec![record],
    }
}
