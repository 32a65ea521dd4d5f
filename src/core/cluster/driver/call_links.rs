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
//! Invariants: at most [`MAX_CALL_LINKS_WAITING`] of them wait to be taken. They end with the
//! driver, and when the secret that seals them is no longer accepted.

use std::{sync::Arc, time::Duration};

use grapevine_secret::Fingerprint;
use grapevine_sync::{Channel, PeerInfo};
use tokio::time::{sleep, timeout};

use super::{
    Driver,
    session::{Handshake, Purpose, establish},
    shared::Shared,
};
use crate::transport::{Link, LinkSender, Role};

/// Maximum number of accepted connections of one channel that wait to be taken.
pub(super) const MAX_CALL_LINKS_WAITING: usize = 64;

/// The time between two checks that the secret of a connection is still accepted.
const SECRET_CHECK_PERIOD: Duration = Duration::from_millis(500);

/// Returns the time between two keep-alives, and the silence after which the connection ends.
pub(super) const fn timing(channel: Channel) -> (Duration, Duration) {
    match channel {
        Channel::Leases => (Duration::from_millis(500), Duration::from_millis(1_500)),
        Channel::Replicas => (Duration::from_secs(15), Duration::from_secs(45)),
    }
}

impl Driver {
    /// Opens a connection for calls to the node that listens at `address`.
    pub async fn dial_for_calls(
        &self,
        address: &str,
        channel: Channel,
    ) -> Result<(PeerInfo, Link), String> {
        let shared = &self.shared;
        let mut refused = String::new();
        // While the secrets of the cluster are being changed, the other node may not accept our
        // first one yet.
        for attempt in 0..2 {
            let connecting = self.connector.connect(address);
            let connected = timeout(shared.config.connect_timeout, connecting).await;
            let connected = connected.map_err(|_| "connecting took too long".to_owned())?;
            let connection = connected.map_err(|error| error.to_string())?;
            let role = Role::Dialled { attempt };
            match establish(shared, connection, role, Purpose::Calls(channel)).await {
                Ok(handshake) => return Ok(self.guarded(handshake, channel)),
                Err(error) => refused = error.to_string(),
            }
        }
        Err(refused)
    }

    fn guarded(&self, handshake: Handshake, channel: Channel) -> (PeerInfo, Link) {
        let (shared, sealed_with) = (Arc::clone(&self.shared), handshake.sealed_with);
        let (info, link) = handshake.into_link(channel);
        let sender = link.sender.clone();
        self.tasks
            .spawn(async move { guard(&shared, sealed_with, &sender).await });
        (info, link)
    }
}

/// Hands an accepted connection to the layer above, and returns when it has ended.
pub(super) async fn hand_over(shared: &Shared, handshake: Handshake, channel: Channel) {
    let sealed_with = handshake.sealed_with;
    let (_, link) = handshake.into_link(channel);
    let sender = link.sender.clone();
    if shared.call_links[channel as usize].try_send(link).is_err() {
        tracing::debug!("closed a connection for calls: too many wait, or nobody takes them");
        sender.abort();
        return;
    }
    guard(shared, sealed_with, &sender).await;
}

/// Returns when a connection has ended. Ends it when it must not go on.
async fn guard(shared: &Shared, sealed_with: Option<Fingerprint>, sender: &LinkSender) {
    while shared.config.keyring.accepts(sealed_with) {
        tokio::select! {
            () = sender.ended() => return,
            () = shared.stopping.cancelled() => break,
            () = sleep(SECRET_CHECK_PERIOD) => {}
        }
    }
    sender.abort();
}
