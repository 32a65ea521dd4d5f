//! The messages that a hub accepts on the sync link of a leaf with a key (invariant 42).
//!
//! The leaf may be stolen, so it may only speak about itself. The sync engine checks the cells and
//! vectors in these messages, and the handler of each call checks its request.
//!
//! Together they accept its own name and ids, user data, its own member entries, checkpoints and
//! reports, and a clock that is at most five minutes ahead. It may call for the state of members,
//! barriers, write concerns and its own replica id. They refuse the ids of another leaf, votes on
//! clocks, gossip, reports of other nodes, forwarded requests and a change of the secret.
//!
//! After a lock-out, nothing on the leaf's disk gives access. Its key, access token and invitation
//! are revoked. Of other access tokens and invitations it has only hashes, and of the hubs and the
//! issuer of JWTs only public keys. Its key for tickets is its own, so its tickets are valid
//! nowhere else. The key that signs versions is useless without an access token. With one, an
//! invented version can cancel later writes to the keys that this access token may write.

use std::io;

use grapevine_model::LeafId;
use grapevine_secret::Keyring;
use grapevine_store::Store;
use grapevine_sync::{
    Message, PeerInfo, Report, ReportKind,
    engine::{MAX_CLOCK_AHEAD_MS, MAX_LEAF_CLOCK_AHEAD_MS},
};

use crate::driver::clock::ClockMonitor;

/// Returns true if `peer` is a leaf in a cluster with a secret. Without one, anybody can be a hub.
pub(crate) fn applies_to(keyring: &Keyring, peer: &PeerInfo) -> bool {
    peer.is_leaf && !keyring.hub_keys().is_empty()
}

/// Removes the reports of other nodes from `message`. Fails if no correct leaf sends the message.
pub(crate) fn filter(
    store: &Store,
    our_clock: &ClockMonitor,
    leaf: &PeerInfo,
    message: &mut Message,
) -> io::Result<()> {
    let violation = |reason| Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    match message {
        Message::Reports(reports) => {
            reports.retain(|report| is_allowed(store, our_clock, leaf, report));
        }
        Message::Push { clock, .. }
        | Message::Delta { clock, .. }
        | Message::State { clock, .. }
        | Message::Cells { clock, .. } => {
            // With a later clock, this hub could be refused by the other hubs.
            let max_ms = our_clock.now().unix_ms + MAX_LEAF_CLOCK_AHEAD_MS;
            if clock.unix_ms() > max_ms.max(store.clock().unix_ms()) {
                return violation("the clock of this leaf is too far ahead");
            }
        }
        Message::Probe { .. }
        | Message::InSync { .. }
        | Message::Summaries { .. }
        | Message::Pull(_)
        | Message::Behind { .. }
        | Message::RejoinPull { .. }
        | Message::Unknown { .. }
        | Message::List { .. }
        | Message::Listing { .. }
        | Message::Fetch { .. }
        | Message::Notice(_)
        | Message::DigestRequest(_)
        | Message::StableUnknown
        | Message::Condition(_)
        | Message::Refused(_)
        | Message::Call { .. } => {}
        Message::Reset(_) if LeafId::is_scoped(leaf.replica) => {}
        Message::Hello(..)
        | Message::CallHello(..)
        | Message::Gossip { .. }
        | Message::Confirm { .. }
        | Message::Confirmed { .. }
        | Message::HubReport { .. }
        | Message::Fitness(_)
        | Message::Digest(_)
        | Message::Revoked(_)
        | Message::Reset(_) => return violation("it sent a message that a leaf may not send"),
    }
    Ok(())
}

/// Other reports are no violation, because a correct leaf passes on those from a bundle.
fn is_allowed(store: &Store, our_clock: &ClockMonitor, leaf: &PeerInfo, report: &Report) -> bool {
    match report.kind {
        ReportKind::FromLeaf => report.origin == leaf.replica && report.store == leaf.store,
        // A hub that went back to a snapshot continues after the serial of a returned report. After
        // the greatest serial, all its reports would look old.
        ReportKind::ForLeaf => {
            Some(report.origin) == store.replica()
                && report.serial <= our_clock.now().unix_ms + MAX_CLOCK_AHEAD_MS
        }
        ReportKind::Full | ReportKind::Exported => false,
    }
}
