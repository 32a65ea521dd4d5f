//! An invitation: the one string with which a machine joins a cluster.

use core::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::{Key, PublicKey, encoding, value::INVITATION_PREFIX};

const HASH_CONTEXT: &str = "grapevine 2026 invitation hash v1";
const ID_DIGITS: usize = 16;

/// The kind of node that an invitation admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeKind {
    /// It gets the cluster secret.
    Hub,
    /// It has only its own key.
    Leaf,
}

/// Proves that a machine has an invitation. Hubs store only its hash. `Debug` does not show it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationSecret(pub(crate) Key);

/// The content of an invitation. A hub trusts only its own record of the kind and the name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// The kind of the new node.
    pub kind: NodeKind,
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the new node; `None` if the node chooses it.
    pub name: Option<String>,
    /// The peer addresses or URLs of hubs.
    pub seeds: Vec<String>,
    /// Only a node with the private half of this key gets to see the secret.
    pub hub_key: PublicKey,
    /// The only part that must stay confidential.
    pub secret: InvitationSecret,
    /// The write prefixes of a leaf with a scope; `None` for any other node.
    #[serde(deserialize_with = "encoding::last_field")]
    pub write_prefixes: Option<Vec<String>>,
    /// True if the node looks for hubs on the local network too, now and after the join.
    #[serde(deserialize_with = "encoding::last_field")]
    pub discover: bool,
}

/// The reason why a text is not an invitation. The error does not repeat the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvitationError {
    /// The prefix is missing.
    #[error(
        "an invitation must begin with `{INVITATION_PREFIX}`; create one on a hub with \
         `grapevine cluster invite`"
    )]
    Prefix,
    /// The checksum is wrong.
    #[error("the invitation is incomplete or has a typing error; copy the whole string again")]
    Checksum,
}

impl InvitationSecret {
    /// Creates a random secret of 32 bytes.
    #[must_use]
    pub fn random() -> Self {
        Self(Key::random())
    }

    /// Returns the hash by which hubs recognize the secret.
    #[must_use]
    pub fn hash(&self) -> [u8; 32] {
        blake3::derive_key(HASH_CONTEXT, self.0.bytes())
    }

    /// Returns the id for lists and logs: the first 16 hexadecimal digits of the hash.
    #[must_use]
    pub fn id(&self) -> String {
        blake3::Hash::from_bytes(self.hash()).to_hex()[..ID_DIGITS].to_owned()
    }
}

impl Invitation {
    /// Parses the text form. Spaces and line breaks do not matter.
    pub fn parse(text: &str) -> Result<Self, InvitationError> {
        if !text.trim_start().starts_with(INVITATION_PREFIX) {
            return Err(InvitationError::Prefix);
        }
        encoding::decode(INVITATION_PREFIX, text).ok_or(InvitationError::Checksum)
    }

    /// Returns the text form, which includes the secret.
    #[must_use]
    pub fn reveal(&self) -> Zeroizing<String> {
        encoding::encode(INVITATION_PREFIX, self)
    }
}

impl fmt::Display for NodeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hub => "hub",
            Self::Leaf => "leaf",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KeyPair, Secret};

    fn invitation() -> Invitation {
        Invitation {
            kind: NodeKind::Leaf,
            cluster: "shops".to_owned(),
            name: Some("shop7".to_owned()),
            seeds: vec!["https://hub.example".to_owned()],
            hub_key: KeyPair::from_private(Key::from_bytes([1; 32])).public(),
            secret: InvitationSecret(Key::from_bytes([2; 32])),
            write_prefixes: None,
            discover: false,
        }
    }

    #[test]
    fn each_optional_field_survives_with_and_without_the_other() {
        for write_prefixes in [None, Some(vec!["shops/".to_owned()])] {
            for discover in [false, true] {
                let invitation = Invitation {
                    write_prefixes: write_prefixes.clone(),
                    discover,
                    ..invitation()
                };
                assert_eq!(Invitation::parse(&invitation.reveal()), Ok(invitation));
            }
        }
    }

    #[test]
    fn a_text_that_ends_before_the_optional_fields_is_read() {
        let Invitation {
            kind,
            cluster,
            name,
            seeds,
            hub_key,
            secret,
            ..
        } = invitation();
        let start = (kind, cluster, name, seeds, hub_key, secret);
        let text = encoding::encode(INVITATION_PREFIX, &start);
        assert_eq!(Invitation::parse(&text), Ok(invitation()));
        let write_prefixes = Some(vec!["shops/".to_owned()]);
        let text = encoding::encode(INVITATION_PREFIX, &(start, &write_prefixes));
        let scoped = Invitation {
            write_prefixes,
            ..invitation()
        };
        assert_eq!(Invitation::parse(&text), Ok(scoped));
    }

    #[test]
    fn a_mistyped_or_truncated_invitation_is_refused_and_a_wrapped_one_is_accepted() {
        let invitation = invitation();
        let text = invitation.reveal();
        for index in INVITATION_PREFIX.len()..text.len() {
            let (start, rest) = text.split_at(index);
            let typo = if rest.starts_with('A') { 'B' } else { 'A' };
            for wrong in [start, &format!("{start}{typo}{}", &rest[1..])] {
                assert_eq!(Invitation::parse(wrong), Err(InvitationError::Checksum));
            }
            let wrapped = Invitation::parse(&format!(" {start}\r\n{rest}\n"));
            assert_eq!(wrapped.as_ref(), Ok(&invitation));
        }
        assert_eq!(Invitation::parse(&text[1..]), Err(InvitationError::Prefix));
    }

    #[test]
    fn messages_do_not_show_the_secret_of_an_invitation() {
        let other = Invitation {
            secret: InvitationSecret::random(),
            ..invitation()
        };
        assert_eq!(format!("{other:?}"), format!("{:?}", invitation()));
        assert!(Secret::is_like(&other.reveal()));
    }
}
