//! Waits for a condition, with a deadline.

use std::{
    fmt::Debug,
    future::Future,
    time::{Duration, Instant},
};

/// The time after which a test gives up. It is far above what a busy machine needs.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// The pause between two checks of a condition.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Calls `poll` until it returns a value, and returns that. The failure at the deadline shows the
/// last error of `poll`.
pub(crate) async fn until<T, E: Debug, F: Future<Output = Result<T, E>>>(
    what: &str,
    mut poll: impl FnMut() -> F,
) -> T {
    let start = Instant::now();
    loop {
        match poll().await {
            Ok(found) => return found,
            Err(seen) => assert!(
                start.elapsed() < DEADLINE,
                "timed out after {DEADLINE:?} while waiting for {what}; last seen: {seen:?}"
            ),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Calls `poll` until it returns a value, and returns that.
pub(crate) async fn eventually<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut poll: impl FnMut() -> F,
) -> T {
    until(what, || {
        let found = poll();
        async { found.await.ok_or("nothing") }
    })
    .await
}
