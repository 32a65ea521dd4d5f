//! The request with which a machine uses its invitation, and the response of a hub. Both travel
//! encrypted, over a connection or in a bundle.

use core::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::{InvitationSecret, Key};

/// Asks a hub to admit the key that has encrypted this request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The proof of the invitation.
    pub secret: InvitationSecret,
    /// The name that the node wants.
    pub name: String,
}

/// The decision of a hub.
pub type JoinResponse = Result<JoinGrant, JoinRefusal>;

/// The values that a new node gets. `Debug` shows only the name.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinGrant {
    /// The hubs now accept the key of the leaf.
    Leaf {
        /// The only name under which they accept it.
        name: String,
        /// The key that signs the versions of entities.
        versions: Key,
        /// The leaf's own access token, if the invitation has a role.
        token: Option<String>,
        /// True if the cluster has access tokens.
        requires_token: bool,
    },
    /// The node becomes a hub.
    Hub {
        /// The name of the node.
        name: String,
        /// The text for its file of cluster secrets.
        secrets: String,
        /// An access token for the command line on that machine.
        token: Option<String>,
    },
}

/// The reason why a hub refuses a join. The attempt does not count as a use of the invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinRefusal {
    /// This hub has no such invitation. Another hub may have it.
    #[error(
        "the invitation is unknown: it is wrong, or the hub has not synced since it was created, \
         or was restored from an older backup; {NEW_INVITATION}"
    )]
    Unknown,
    /// Its time is over, by the clock of the hub.
    #[error("the invitation has expired; {NEW_INVITATION}")]
    Expired,
    /// Other keys have taken all its uses.
    #[error("the invitation is already used; {NEW_INVITATION}")]
    Used,
    /// An admin has revoked the invitation.
    #[error("the invitation was revoked; {NEW_INVITATION}")]
    Revoked,
    /// An admin has revoked the key that asks.
    #[error("the node is locked out: its key was revoked, and it needs a new invitation")]
    LockedOut,
    /// Another node has this name.
    #[error(
        "the name {0:?} belongs to another node; choose another name, or forget that node with \
         `grapevine cluster forget --revoke`"
    )]
    NameTaken(String),
    /// The request cannot succeed, for this reason.
    #[error("{0}")]
    Invalid(String),
    /// This hub cannot decide now, for example because its disk is full.
    #[error("the hub cannot accept a join now: {0}")]
    Unavailable(String),
}

const NEW_INVITATION: &str = "create a new one with `grapevine cluster invite`";

impl JoinRequest {
    /// Returns the secret, followed by the name. Strangers can send requests, so the encoding has
    /// no length that could make a hub allocate memory.
    #[must_use]
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new([&self.secret.0.bytes()[..], self.name.as_bytes()].concat())
    }

    /// Decodes the result of [`Self::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (secret, name) = bytes.split_first_chunk()?;
        Some(Self {
            secret: InvitationSecret(Key::from_bytes(*secret)),
            name: String::from_utf8(name.to_vec()).ok()?,
        })
    }
}

impl JoinGrant {
    /// Returns the name under which the node has joined.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Leaf { name, .. } | Self::Hub { name, .. } => name,
        }
    }
}

impl fmt::Debug for JoinGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinGrant({})", self.name())
    }
}
