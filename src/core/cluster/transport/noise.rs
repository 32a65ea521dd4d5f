//! The two Noise handshakes (the Noise Protocol Framework, revision 34, sections 7.5 and 9).
//!
//! Two hubs use `NNpsk0` with the cluster secret. A leaf, or a node that joins, uses `IK` with its
//! own key and the public key of the hubs. The prologue is the name of the cluster.
//!
//! `IK` hides the leaf's key from the network, including a proxy that ends TLS.

use grapevine_secret::{Key, KeyPair, PublicKey};
use snow::{Builder, Error, HandshakeState};

use super::PREFACE_BYTES;

const SECRET_PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_BLAKE2s";
const KEY_PATTERN: &str = "Noise_IK_25519_ChaChaPoly_BLAKE2s";

/// The size of a handshake message: an ephemeral key, the encrypted preface, and a tag.
pub const HANDSHAKE_MESSAGE_BYTES: usize = 32 + PREFACE_BYTES + 16;

/// The first message of `IK` also has the encrypted public key of its sender, with a tag.
pub(super) const KEY_MESSAGE_BYTES: usize = HANDSHAKE_MESSAGE_BYTES + 32 + 16;

pub(super) fn with_secret<'a>(key: &'a Key, cluster: &'a str) -> Result<Builder<'a>, Error> {
    Builder::new(SECRET_PATTERN.parse()?)
        .psk(0, key.bytes())?
        .prologue(cluster.as_bytes())
}

pub(super) fn with_key<'a>(ours: &'a KeyPair, cluster: &'a str) -> Result<Builder<'a>, Error> {
    Builder::new(KEY_PATTERN.parse()?)
        .local_private_key(ours.private().bytes())?
        .prologue(cluster.as_bytes())
}

pub(super) fn to_hub(
    ours: &KeyPair,
    hub: &PublicKey,
    cluster: &str,
) -> Result<Box<HandshakeState>, Error> {
    with_key(ours, cluster)?
        .remote_public_key(hub.bytes())?
        .build_initiator()
        .map(Box::new)
}
