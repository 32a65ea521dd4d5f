//! Offline edits for tests without a node.

use grapevine_model::OfflineEdit;
use grapevine_service::Features;
use serde_json::Value;

/// Reads the JSON of an edit as a node does.
pub fn offline_edit(json: &Value) -> OfflineEdit {
    let features = Features::new(&[grapevine_contacts::FEATURE]);
    features.read_client_edit(json).expect("the edit is valid")
}
