//! The secret that the hubs of a cluster share, and the keys that are derived from it.
//!
//! Anyone with the secret can join the cluster: it seals gossip, peer connections and bundles.
//! [`Secret`] is one secret and its text form. [`Secrets`] has the one or two secrets that a node
//! was given. [`SecretKeys`] has the keys of one secret for one cluster. [`Keyring`] has the
//! current keys of a running node, which follow its [`SecretFile`], also during a [`Rotation`].
//!
//! A leaf never has the secret. It makes a [`KeyPair`], sends the secret of its [`Invitation`] in a
//! [`JoinRequest`], and then stores a [`LeafCredential`].
//!
//! Invariants: no `Debug`, error or log line shows a secret or a key, only the [`Fingerprint`]. The
//! memory of a secret is wiped when it is dropped. A file or variable is checked completely before
//! any of it is used.
//!
//! This crate must not know what is sealed with the keys.

mod credential;
mod encoding;
pub mod envelope;
mod file;
mod invitation;
mod join;
mod key;
mod key_pair;
mod keyring;
mod keys;
mod rotation;
mod secret_file;
mod secrets;
mod value;

pub use credential::{CREDENTIAL_FILE, LeafCredential};
pub use file::{is_stream, open_input, read_bounded, read_bounded_bytes, write_private};
pub use invitation::{Invitation, InvitationError, InvitationSecret, NodeKind};
pub use join::{JoinGrant, JoinRefusal, JoinRequest, JoinResponse};
pub use key::Key;
pub use key_pair::{KEY_FILE, KeyPair, PublicKey};
pub use keyring::{Keyring, KeyringWriter};
pub use keys::SecretKeys;
pub use rotation::{Rotation, RotationState, SecretProof};
pub use secret_file::SecretFile;
pub use secrets::{SecretFileError, Secrets, warn_if_shared};
pub(crate) use value::MAX_SECRETS;
pub use value::{Fingerprint, Secret, SecretError};
