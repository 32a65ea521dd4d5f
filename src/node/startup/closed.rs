//! Keeps a leaf that an admin has closed from starting again.
//!
//! Its hubs have locked it out, so it would acknowledge writes that nobody takes. The mark names
//! the invitation of the leaf, so it has no effect after a new one.

use std::{fs, sync::Arc};

use grapevine_config::NodeConfig;
use grapevine_secret::write_private;
use grapevine_service::Service;

use crate::{NodeError, context::NodeContext};

/// Refuses the start of a closed leaf.
pub(super) fn check(config: &NodeConfig) -> Result<(), NodeError> {
    let mark = fs::read_to_string(config.setup().closed());
    match (&config.leaf, mark) {
        (Some(leaf), Ok(id)) if id == leaf.invitation_id => Err(NodeError::Closed),
        _ => Ok(()),
    }
}

/// Lets a leaf leave its cluster when an admin closes it, and then stores the mark.
pub(super) fn close_on_request(node: &NodeContext, service: &Service) {
    let Some(leaf) = &node.config.leaf else {
        return;
    };
    let (path, id) = (node.config.setup().closed(), leaf.invitation_id.clone());
    let left = Arc::clone(&service.cluster).leave_on_request();
    node.spawn(async move {
        left.await;
        if let Err(error) = write_private(&path, id.as_bytes()) {
            tracing::error!(%error, "cannot mark this leaf as closed; do not start it again");
        }
    });
}
