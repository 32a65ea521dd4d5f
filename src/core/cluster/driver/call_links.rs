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

use std::time::Duration;

use grapevine_secret::Fingerprint;
use grapevine_sync::Channel;
use tokio::time::sleep;

use super::{handshake::Handshake, shared::Shared};
use crate::transport::LinkSender;

/// Maximum number of accepted connections of one channel that wait to be taken.
pub(super) const MAX_CALL_LINKS_WAITING: usize = 64;

/// The time between two checks that the secret of a connection is still accepted.
const SECRET_CHECK_PERIOD: Duration = Duration::from_millis(500);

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
pub(super) async fn guard(shared: &Shared, sealed_with: Option<Fingerprint>, sender: &LinkSender) {
    while shared.config.keyring.accepts(sealed_with) {
        tokio::select! {
            () = sender.ended() => return,
            () = shared.stopping.cancelled() => break,
            () = sleep(SECRET_CHECK_PERIOD) => {}
        }
    }
    sender.abort();
}
