//! Waits for a condition, with a deadline.

use std::{
    fmt::Debug,
    future::Future,
    future::poll_fn,
    task::Poll,
    time::{Duration, Instant, SystemTime},
};

/// The time after which a test gives up. It is far above what a busy machine needs.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// The pause between two checks of a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A long wait checks less often, because each check can be a request to a node.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Calls `poll` until it returns a value, and returns that. The failure at the deadline shows the
/// last error of `poll`.
pub async fn until<T, E: Debug, F: Future<Output = Result<T, E>>>(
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
        let pause = (start.elapsed() / 10).clamp(POLL_INTERVAL, MAX_POLL_INTERVAL);
        tokio::time::sleep(pause).await;
    }
}

/// Calls `poll` until it returns a value, and returns that.
pub async fn eventually<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut poll: impl FnMut() -> F,
) -> T {
    until(what, || {
        let found = poll();
        async { found.await.ok_or("nothing") }
    })
    .await
}

/// Waits until the system clock shows a later millisecond. Of two concurrent offline edits in one
/// millisecond, a hash of their ids decides which is later.
pub async fn next_millisecond() {
    let start = SystemTime::now();
    eventually("the next millisecond", async || {
        start.elapsed().ok().filter(|age| age.as_millis() > 0)
    })
    .await;
}

/// Drops `future` when it wakes up from its wait number `point`, or at once if that is 0. Returns
/// its output if it ends before.
pub async fn cancel_at<F: Future>(mut point: u32, future: F) -> Option<F::Output> {
    let mut future = Box::pin(future);
    poll_fn(|context| {
        if point == 0 {
            return Poll::Ready(None);
        }
        point -= 1;
        future.as_mut().poll(context).map(Some)
    })
    .await
}
