//! Gives each user with a JWT their own ids of edits.
//!
//! A node takes a known id for a repeated edit. Without this, a user who learns one id of a
//! colleague could send the following ones first, and the colleague's edits would be skipped.

use grapevine_model::GrantId;
use serde_json::Value;
use uuid::{Builder, Uuid, Version};

use crate::Caller;

/// In an id of UUID version 8, so many bytes name the client. The others keep their order.
const CLIENT_BYTES: usize = 10;

/// Returns `edit` with the ids under which nodes know it. Clients with access tokens share their
/// ids, because such a client may come back with another token. No response shows them to others.
#[must_use]
pub fn with_user_ids(caller: &Caller, edit: &Value) -> Value {
    let Some(GrantId::User(user)) = caller.user_id() else {
        return edit.clone();
    };
    let mut edit = edit.clone();
    for name in ["id", "follows", "own_since"] {
        if let Some(Value::String(text)) = edit.get_mut(name)
            && let Ok(id) = Uuid::try_parse(text)
        {
            *text = user_edit_id(user, id).to_string();
        }
    }
    edit
}

fn user_edit_id(user: u128, id: Uuid) -> Uuid {
    let mut bytes = id.into_bytes();
    blake3::Hasher::new_derive_key("grapevine 2025 edit of a user")
        .update(&user.to_be_bytes())
        .update(&bytes[..CLIENT_BYTES])
        .finalize_xof()
        .fill(&mut bytes[..CLIENT_BYTES]);
    if id.get_version() == Some(Version::Custom) {
        Builder::from_custom_bytes(bytes).into_uuid()
    } else {
        Builder::from_random_bytes(bytes).into_uuid()
    }
}
