//! The access token that a node gets with its join. It is derived, because hubs store only its
//! hash.

use grapevine_model::{Bearer, GrantDraft, Role, Scope};
use grapevine_secret::{InvitationSecret, JoinRequest, Key, KeyPair, NodeKind, PublicKey};
use serde::{Deserialize, Serialize};

use super::entry::InvitationTerms;

const CONTEXT: &[u8] = b"grapevine 2026 tokens of invited nodes v1";

/// The hubs' half of a token. The other half is the secret of the invitation, so a stolen hub
/// reveals no token.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TokenSeed {
    kind: NodeKind,
    role: Role,
    key: Key,
}

impl TokenSeed {
    /// Returns `None` if the invitation gives no token.
    pub(super) fn new(hubs: &KeyPair, node: &PublicKey, terms: &InvitationTerms) -> Option<Self> {
        Some(Self {
            kind: terms.kind,
            role: terms.role?,
            key: hubs.private().derive(CONTEXT).derive(node.bytes()),
        })
    }

    pub(super) fn token(&self, secret: &InvitationSecret, name: &str) -> (GrantDraft, Bearer) {
        let draft = GrantDraft {
            name: format!("{} {name}", self.kind),
            role: self.role,
            scope: Scope::All,
            expires_ms: None,
        };
        let request = JoinRequest {
            secret: secret.clone(),
            name: name.to_owned(),
        };
        let bearer = draft.bearer(*self.key.derive(&request.to_bytes()).bytes());
        (draft, bearer)
    }
}
