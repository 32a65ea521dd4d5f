//! Tickets: short-lived credentials for live streams. A browser opens a stream by its URL alone,
//! and an access token must not be part of a URL, because URLs are logged in many places.
//!
//! A ticket names its holder and the time at which it expires. The holder is the id of a grant, or
//! the claims of a user. A ticket is signed with a key that all nodes derive from the cluster
//! secret, so every node accepts it, and no node stores it.

use grapevine_secret::Keyring;

/// How long a ticket opens streams, in milliseconds.
pub(crate) const TICKET_VALID_FOR_MS: u64 = 60_000;

const PREFIX: &str = "gvk1.";

/// Signs and checks tickets.
pub(super) struct Tickets {
    keyring: Keyring,
    /// The key while the cluster has no secret. Only this process knows it.
    own: [u8; 32],
}

impl Tickets {
    pub(super) fn new(keyring: Keyring) -> Self {
        Self {
            keyring,
            own: rand::random(),
        }
    }

    /// Returns the ticket of `holder`, which is valid until `expires_ms`.
    pub(super) fn sign(&self, holder: &str, expires_ms: u64) -> String {
        let claim = format!("{holder}.{expires_ms:x}");
        let signature = self.signatures(&claim).swap_remove(0);
        format!("{PREFIX}{claim}.{signature}")
    }

    /// Returns the holder of a ticket and the time at which the ticket expires. Returns `None` if
    /// no node of this cluster signed it.
    pub(super) fn read<'a>(&self, ticket: &'a str) -> Option<(&'a str, u64)> {
        let (claim, signature) = ticket.strip_prefix(PREFIX)?.rsplit_once('.')?;
        let signature = blake3::Hash::from_hex(signature).ok()?;
        // Hashes are compared in constant time.
        if !self.signatures(claim).contains(&signature) {
            return None;
        }
        let (holder, expires_ms) = claim.split_once('.')?;
        let expires_ms = u64::from_str_radix(expires_ms, 16).ok()?;
        Some((holder, expires_ms))
    }

    /// Returns the signature with each accepted secret. The first is the current one.
    fn signatures(&self, claim: &str) -> Vec<blake3::Hash> {
        let keys = self.keyring.keys();
        let keys = keys.iter().map(|keys| match keys {
            Some(keys) => keys.tickets.bytes(),
            None => &self.own,
        });
        keys.map(|key| blake3::keyed_hash(key, claim.as_bytes()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use grapevine_secret::{Secret, Secrets};

    use super::*;

    fn tickets(secret: u8) -> Tickets {
        let secrets = Secrets::new(vec![Secret::from_bytes([secret; 32])]).expect("one secret");
        Tickets::new(Keyring::new(&secrets, "grapevine").0)
    }

    #[test]
    fn every_node_of_the_cluster_accepts_a_ticket_and_no_other_node_does() {
        let id = "0000000000000007";
        let ticket = tickets(1).sign(id, 900);
        assert_eq!(tickets(1).read(&ticket), Some((id, 900)));
        assert_eq!(tickets(2).read(&ticket), None);
        let later = ticket.replace(".384.", ".385.");
        assert_ne!(later, ticket);
        assert_eq!(tickets(1).read(&later), None);
        assert_eq!(tickets(1).read("gvk1."), None);
    }
}
