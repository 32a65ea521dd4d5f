//! Follows a feed, and waits while no node can be reached.

use std::time::Duration;

use grapevine_client::{ClientError, Feed, ProblemKind};
use grapevine_util::backoff::Backoff;
use tokio::time::sleep;

use super::output::printable;

/// The first pause before a new attempt when no node answers. Each pause is twice as long as the
/// one before.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Returns the next event. It retries without end, and says so once on standard error.
pub(crate) async fn next<T>(feed: &mut Feed<T>) -> Result<T, ClientError> {
    let mut backoff = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
    loop {
        match feed.next().await.ok_or(ClientError::Stopped)? {
            Err(error) if error.is_retryable() => {
                if backoff.delay() == FIRST_PAUSE {
                    let error = printable(&error.to_string());
                    eprintln!("grapevine: {error}; trying again until a node answers");
                }
                sleep(backoff.next_delay()).await;
            }
            Err(error) if error.is(ProblemKind::Gone) => {
                let error = printable(&error.to_string());
                eprintln!("grapevine: {error}; some events may be missing here");
            }
            next => return next,
        }
    }
}
