//! The keys that are derived from a cluster secret: one for each use and cluster.
//!
//! The derivation is `derive_key` of BLAKE3 (section 2.3 of its specification), a KDF like HKDF.
//! The context names the use. The key material is the secret (32 bytes), followed by the name of
//! the cluster. All secrets have the same length, so no two pairs give the same material. The
//! key of files leaves the name out, because a restore learns it only from the file. So does the
//! key of versions, so that a copy of a cluster has the same dump. Its material is the lineage of
//! the secret, so that versions stay valid after a routine change of the secret.

use super::{Fingerprint, Key, KeyPair, Secret};

const GOSSIP_CONTEXT: &str = "grapevine 2026 gossip datagrams v1";
const TICKET_CONTEXT: &str = "grapevine 2026 tickets v1";
const VERSION_CONTEXT: &str = "grapevine 2026 entity versions v1";
const FILE_CONTEXT: &str = "grapevine 2026 sealed files v1";
const HUB_CONTEXT: &str = "grapevine 2026 key of the hubs v1";
const PEER_CONTEXT: &str = "grapevine 2026 peer connections v1";

/// The keys of one secret for one cluster.
#[derive(Clone, Debug)]
pub struct SecretKeys {
    /// The fingerprint of the secret, for logs.
    pub fingerprint: Fingerprint,
    /// The key that seals gossip datagrams.
    pub gossip: Key,
    /// The pre-shared key of connections between peers.
    pub peer: Key,
    /// The key that signs tickets for live streams.
    pub tickets: Key,
    /// The key that signs the versions of entities.
    pub versions: Key,
    /// The key from which each bundle and backup gets its own.
    pub files: Key,
    /// The key by which leaves recognize a hub. A routine change of the secret keeps it.
    pub hub: KeyPair,
}

impl SecretKeys {
    pub(super) fn derive(secret: &Secret, cluster: &str) -> Self {
        Self {
            fingerprint: secret.fingerprint(),
            gossip: key(GOSSIP_CONTEXT, secret, cluster),
            peer: key(PEER_CONTEXT, secret, cluster),
            tickets: key(TICKET_CONTEXT, secret, cluster),
            versions: inherited_key(VERSION_CONTEXT, secret),
            hub: KeyPair::from_private(inherited_key(HUB_CONTEXT, secret)),
            files: key(FILE_CONTEXT, secret, ""),
        }
    }
}

fn key(context: &str, secret: &Secret, cluster: &str) -> Key {
    let mut hasher = blake3::Hasher::new_derive_key(context);
    hasher.update(secret.bytes());
    hasher.update(cluster.as_bytes());
    Key::from_bytes(hasher.finalize().into())
}

fn inherited_key(context: &str, secret: &Secret) -> Key {
    Key::from_bytes(blake3::derive_key(context, secret.lineage()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        let hex = bytes.iter().map(|byte| format!("{byte:02x}"));
        hex.collect::<Vec<_>>().concat()
    }

    /// Nodes of different versions must derive the same keys; otherwise an upgrade would split the
    /// cluster. The values were computed with the Python package `blake3`.
    #[test]
    fn the_derived_keys_are_the_same_in_every_version() {
        let secret = Secret::from_bytes([7; 32]);
        let keys = SecretKeys::derive(&secret, "grapevine");
        assert_eq!(
            hex(keys.gossip.bytes()),
            "676cbeb049076eedd162648a286f670c95dd06e79c4ec40ff18163884df9a7b8"
        );
        assert_eq!(
            hex(keys.peer.bytes()),
            "c4012bf15ae0a7d0e2af1cf19639e485647ec9bae47bba997cec4d898f444e9e"
        );
        assert_eq!(
            keys.files.to_hex(),
            "511691f9a876910e00e47669b894f086caba08061a0724e18662648139969724"
        );
    }

    #[test]
    fn every_use_and_every_cluster_has_its_own_key() {
        let keys = |secret: u8, cluster: &str| {
            let keys = SecretKeys::derive(&Secret::from_bytes([secret; 32]), cluster);
            [keys.gossip, keys.peer, keys.tickets].map(|key| *key.bytes())
        };
        let all = [keys(1, "a"), keys(1, "b"), keys(2, "a")].concat();
        let different: std::collections::BTreeSet<_> = all.iter().collect();
        assert_eq!(different.len(), all.len());
    }
}
