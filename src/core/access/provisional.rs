//! The access token of a leaf that waits for its first bundle.
//!
//! Such a leaf knows no token of its cluster, but somebody must export its request and import the
//! response. The token follows from the leaf's key. It is not in the store, so no other node
//! accepts it.

use grapevine_model::{Bearer, Grant, GrantDraft, Role, Scope};
use grapevine_secret::{KeyPair, LeafCredential};

const CONTEXT: &[u8] = b"grapevine 2026 provisional token v1";

/// The final token has the same name, so a browser keeps its unsent edits.
fn draft(name: &str) -> GrantDraft {
    GrantDraft {
        name: format!("leaf {name}"),
        role: Role::Write,
        scope: Scope::All,
        expires_ms: None,
    }
}

/// Returns the token that the leaf `name` accepts until its join is complete.
#[must_use]
pub fn provisional_token(name: &str, key_pair: &KeyPair) -> Bearer {
    draft(name).bearer(*key_pair.private().derive(CONTEXT).bytes())
}

pub(crate) fn provisional_grant(leaf: &LeafCredential) -> Option<Grant> {
    let token = provisional_token(&leaf.name, &leaf.key_pair);
    Grant::new(&token, draft(&leaf.name), 0).ok()
}
