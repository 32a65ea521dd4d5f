//! Calls the hubs while sync is not running: before the first write, and after the last one.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use grapevine_cluster::{
    calls::{Call, CallConnection},
    driver::DriverConfig,
    transport::{Connector, Frame, Link, Role, admit},
};
use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_sync::{EndpointId, Message, PeerInfo};
use tokio::time::{Instant, sleep, timeout_at};
use uuid::Uuid;

/// How long a node looks for a hub. Without a network, it must accept writes within two seconds.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_400);

/// How long it waits for the response of a hub that has introduced itself.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// An attempt gets this much time before the next address is tried too (as in RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(100);

/// Opens connections for the handover.
pub(crate) struct HandoverClient {
    pub(crate) config: DriverConfig,
    pub(crate) connector: Box<dyn Connector>,
}

/// A connection to a hub, for one request.
pub(super) struct HubConnection(CallConnection);

impl HubConnection {
    /// Returns `None` if no response came. The hub may have handled the request.
    pub(super) async fn call<C: Call>(self, call: C) -> Option<C::Response> {
        self.0.call(&call, RESPONSE_TIMEOUT).await.ok()
    }
}

impl HandoverClient {
    /// Connects to one address after another, and returns the first result of `use_hub`.
    pub(super) async fn find_map<T, F: Future<Output = Option<T>>>(
        &self,
        addresses: &[String],
        use_hub: impl Fn(HubConnection) -> F,
    ) -> Option<T> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        let mut addresses = addresses.iter();
        let mut attempts = FuturesUnordered::new();
        loop {
            if let Some(address) = addresses.next() {
                attempts.push(async {
                    let hub = timeout_at(deadline, self.connect(address)).await.ok()??;
                    use_hub(hub).await
                });
            } else if attempts.is_empty() {
                return None;
            }
            tokio::select! {
                Some(result) = attempts.next() => if result.is_some() {
                    return result;
                },
                () = sleep(ATTEMPT_DELAY) => {}
            }
        }
    }

    async fn connect(&self, address: &str) -> Option<HubConnection> {
        let config = &self.config;
        // While the secrets of the cluster are being changed, the hub may accept only our second
        // one.
        for attempt in 0..2 {
            let connection = self.connector.connect(address).await.ok()?;
            let role = Role::Dialled { attempt };
            let cluster = &config.local.cluster;
            if let Ok(admitted) = admit(
                connection,
                role,
                &config.keyring,
                cluster,
                config.protocol_version,
            )
            .await
            {
                let link = Link::open(admitted.connection, &config.link, Arc::default());
                return self.introduce(link).await;
            }
        }
        None
    }

    /// Waits for the introduction of the hub, which shows that it is running, and sends ours.
    async fn introduce(&self, mut link: Link) -> Option<HubConnection> {
        let Message::Hello(theirs, _) = link.receiver.receive().await.ok()??.message else {
            return None;
        };
        let local = &self.config.local;
        if theirs.cluster != local.cluster || !theirs.is_voting_hub() {
            return None;
        }
        // This node has no incarnation now, and the handover compares no clocks.
        let ours = PeerInfo {
            cluster: local.cluster.clone(),
            name: local.name.clone(),
            replica: ReplicaId::from_bytes([0; 16]),
            store: Uuid::nil(),
            http: String::new(),
            peer: String::new(),
            is_leaf: local.is_leaf,
            is_time_source: false,
            ephemeral: local.ephemeral,
            unix_ms: 0,
            clock: Timestamp::ZERO,
        };
        let hello = Frame::encode(&Message::CallHello(ours, EndpointId::ReplicaIds)).ok()?;
        link.receiver.trust();
        let is_sent = link.sender.send_control(hello);
        is_sent.then(|| HubConnection(CallConnection::new(link.into())))
    }
}
