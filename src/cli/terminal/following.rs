//! Follows a feed, and waits while no node can be reached.

use std::time::Duration;

use grapevine_client::{ClientError, Feed, ProblemKind};
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use super::output::printable;

/// The first pause before a new attempt when no node answers. Each pause is twice as long as the
/// one before.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Returns the next event. After the first answer it retries without end, and says so once on
/// standard error. It does not retry before the first answer, because the address may be wrong.
pub(crate) async fn next<T: DeserializeOwned>(feed: &mut Feed) -> Result<T, ClientError> {
    let mut pause = FIRST_PAUSE;
    loop {
        match feed.next().await {
            Err(error) if feed.has_begun() && error.is_retryable() => {
                if pause == FIRST_PAUSE {
                    let error = printable(&error.to_string());
                    eprintln!("grapevine: {error}; trying again until a node answers");
                }
                sleep(pause).await;
                pause = (pause * 2).min(MAX_PAUSE);
            }
            Err(error) if feed.has_begun() && error.is(ProblemKind::Gone) => {
                let error = printable(&error.to_string());
                eprintln!("grapevine: {error}; some events may be missing here");
                feed.restart();
            }
            next => return next,
        }
    }
}
