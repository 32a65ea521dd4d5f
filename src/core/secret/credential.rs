//! The credential that a leaf has instead of the cluster secret.

use std::{io, path::Path};

use serde::{Deserialize, Serialize};

use crate::{Invitation, InvitationSecret, Key, KeyPair, PublicKey, encoding};

/// The file in the data directory of a leaf that has joined.
pub const CREDENTIAL_FILE: &str = "leaf.credential";

const PREFIX: &str = "gvleaf1_";

/// All that a leaf needs to connect to its hubs. After the join, it lacks the secret of the
/// invitation, so a thief cannot use it to join again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeafCredential {
    /// The name of the cluster.
    pub cluster: String,
    /// The only name under which the hubs accept the key.
    pub name: String,
    /// The peer addresses or URLs from the invitation.
    pub seeds: Vec<String>,
    /// Lets a later start recognize the invitation that it has already used.
    pub invitation_id: String,
    /// The key by which the leaf recognizes a hub.
    pub hub_key: PublicKey,
    /// The key by which a hub recognizes the leaf.
    pub key_pair: KeyPair,
    /// The key that signs the versions of entities.
    pub versions: Key,
    /// True if the cluster had access tokens at the join. The leaf then refuses clients without
    /// one, also before its first sync.
    pub requires_token: bool,
    /// The proof for a join by bundle, until the first bundle of a hub has arrived.
    pub pending_invitation: Option<InvitationSecret>,
    /// True if the leaf has a scope, and so only a part of the data.
    #[serde(deserialize_with = "encoding::last_field")]
    pub is_scoped: bool,
}

impl LeafCredential {
    /// Combines an invitation with the `name` and `versions` of the hub's response.
    #[must_use]
    pub fn new(invitation: &Invitation, key_pair: KeyPair, name: String, versions: Key) -> Self {
        Self {
            cluster: invitation.cluster.clone(),
            name,
            seeds: invitation.seeds.clone(),
            invitation_id: invitation.secret.id(),
            hub_key: invitation.hub_key,
            key_pair,
            versions,
            requires_token: false,
            pending_invitation: None,
            is_scoped: invitation.write_prefixes.is_some(),
        }
    }

    /// Reads the credential in a data directory. Returns `None` if it has none.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        encoding::read(PREFIX, &directory.join(CREDENTIAL_FILE))
    }

    /// Stores the credential in a data directory, readable only by its owner.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        encoding::write(PREFIX, &directory.join(CREDENTIAL_FILE), self)
    }
}
