//! Runs the scrub in the background, with a pause after each step. So its load does not depend on
//! the amount of data.

use std::sync::Arc;

use grapevine_store::{ScrubCursor, scrub};
use tokio::time::sleep;

use super::shared::Shared;

/// Scrubs until the driver stops, unless the scrub is turned off. It begins at a random position,
/// so even a node that never runs for long checks all its data over time.
pub(super) async fn run(shared: Arc<Shared>) {
    let Some(pause) = shared.config.scrub_pause else {
        return;
    };
    let mut cursor = ScrubCursor::new(rand::random());
    while shared
        .stopping
        .run_until_cancelled(sleep(pause))
        .await
        .is_some()
    {
        let start = cursor.clone();
        match shared.read(move |snapshot| scrub(snapshot, start)).await {
            Ok(next) => cursor = next,
            Err(error) => shared.warn(&format!("the scrub cannot read the data: {error}")),
        }
    }
}
