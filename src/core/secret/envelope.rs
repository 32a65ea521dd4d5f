//! A message from the owner of one key pair to the owner of another, without a connection.
//!
//! It is the one-way pattern `X` of Noise (section 7.4 of its specification). Anybody who has
//! copied the recipient's private key can forge the sender, and a message can be replayed. So the
//! sender must also [sign](KeyPair::sign) it, together with the data that it belongs to.

use snow::Builder;
use zeroize::Zeroizing;

use crate::{KeyPair, PublicKey};

const PATTERN: &str = "Noise_X_25519_ChaChaPoly_BLAKE2s";
const PROLOGUE: &[u8] = b"grapevine 2026 envelope v1";
/// Two public keys and two authentication tags.
const OVERHEAD_BYTES: usize = 2 * 32 + 2 * 16;

fn builder(own: &KeyPair) -> Result<Builder<'_>, snow::Error> {
    Builder::new(PATTERN.parse()?)
        .prologue(PROLOGUE)?
        .local_private_key(own.private().bytes())
}

/// Encrypts `payload`. Returns `None` if the result would have 64 KiB or more.
#[must_use]
pub fn seal(sender: &KeyPair, recipient: &PublicKey, payload: &[u8]) -> Option<Vec<u8>> {
    let mut message = vec![0; payload.len() + OVERHEAD_BYTES];
    builder(sender)
        .and_then(|builder| builder.remote_public_key(recipient.bytes()))
        .and_then(Builder::build_initiator)
        .and_then(|mut handshake| handshake.write_message(payload, &mut message))
        .ok()?;
    Some(message)
}

/// Returns the sender and the payload; `None` if `message` is damaged or for another recipient.
#[must_use]
pub fn open(recipient: &KeyPair, message: &[u8]) -> Option<(PublicKey, Zeroizing<Vec<u8>>)> {
    let mut handshake = builder(recipient).and_then(Builder::build_responder).ok()?;
    let mut payload = Zeroizing::new(vec![0; message.len()]);
    let length = handshake.read_message(message, &mut payload).ok()?;
    payload.truncate(length);
    let sender = PublicKey::from_slice(handshake.get_remote_static()?)?;
    Some((sender, payload))
}
