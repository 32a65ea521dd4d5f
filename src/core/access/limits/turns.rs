//! Limits the time for which one user occupies a thread.
//!
//! The cost of an operation is known only afterwards. So the node measures it, and lets the next
//! operations of that user wait. The other clients have the thread meanwhile.
//!
//! A small credit lets ordinary requests pass without a wait. The log, the flush and the pushes
//! serve many clients at once, so a user pays for them by the byte. A user who is alone gets two
//! thirds of the writer, and not all of it, because the other nodes repeat its writes.
//!
//! With a layout, a replica returns the remaining writes of a long batch to the coordinator, which
//! sends them again. So a busy user does not make the replica look dead.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex},
    task::Poll,
    time::{Duration, Instant},
};

use cpu_time::ThreadTime;
use grapevine_util::mutex::lock;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::sleep,
};

use super::client_id::ClientId;

/// A user gets a third of a thread.
pub(super) const SHARE: f64 = 1.0 / 3.0;
/// A stranger gets a tenth while other users are active. Each replica repeats its writes, so with
/// a third on each of three nodes, it would keep all their writers busy.
const CONTENDED_SHARE: f64 = 0.1;
/// A user counts as active for this time after its last operation.
const ACTIVE_FOR: Duration = Duration::from_secs(2);
/// The longest rest. The user's next request must not time out.
const MAX_REST: Duration = Duration::from_secs(10);
/// The length of a turn on the writer. A rest earns this much work, because each turn ends in a
/// sync of the disk. It is short, because all other writes wait meanwhile.
pub(super) const SHORT_TURN: Duration = Duration::from_millis(4);

/// The last operations of the users of a node.
#[derive(Debug, Default)]
pub(super) struct Activity {
    last: Option<(ClientId, Instant)>,
    /// The time of the last operation of any user but that in `last`.
    other_at: Option<Instant>,
}

impl Activity {
    /// Notes an operation of `client`. Returns true if another user is active.
    fn note(&mut self, client: ClientId, now: Instant) -> bool {
        if client.is_user()
            && let Some((previous, time)) = self.last.replace((client, now))
            && previous != client
        {
            self.other_at = Some(time);
        }
        self.other_at.is_some_and(|time| now < time + ACTIVE_FOR)
    }
}

/// The work for which a user has not rested yet: a leaky bucket.
#[derive(Debug)]
struct Debt {
    work: Duration,
    updated_at: Instant,
    /// The part of the time for which the user may work.
    share: f64,
}

impl Debt {
    fn at(&self, now: Instant) -> Duration {
        let repayment = now
            .saturating_duration_since(self.updated_at)
            .mul_f64(self.share);
        self.work.saturating_sub(repayment)
    }
}

/// The turns of one user for one kind of work.
#[derive(Debug)]
pub struct Turns {
    client: ClientId,
    activity: Arc<Mutex<Activity>>,
    /// The debt up to which the user does not wait.
    length: Duration,
    /// The share while no other user is active.
    lone_share: f64,
    debt: Mutex<Debt>,
    /// Keeps the order of the operations that wait for the end of a rest.
    queue: tokio::sync::Mutex<()>,
    permits: Arc<Semaphore>,
}

impl Turns {
    /// A turn has about `length` of work. At most `concurrency` operations have a permit.
    pub(super) fn new(
        client: ClientId,
        activity: Arc<Mutex<Activity>>,
        length: Duration,
        lone_share: f64,
        concurrency: usize,
    ) -> Self {
        Self {
            client,
            activity,
            length,
            lone_share,
            debt: Mutex::new(Debt {
                work: Duration::ZERO,
                updated_at: Instant::now(),
                share: SHARE,
            }),
            queue: tokio::sync::Mutex::default(),
            permits: Arc::new(Semaphore::new(concurrency)),
        }
    }

    /// Waits until the user has rested for its earlier work.
    pub async fn rest(&self) {
        let _first = self.queue.lock().await;
        while let Some(rest) = self.remaining_rest(Instant::now()) {
            sleep(rest).await;
        }
    }

    /// Like [`Self::rest`], for work on another thread or node. Without the permit, any number of
    /// operations could begin before the first one is charged.
    pub async fn acquire(&self) -> OwnedSemaphorePermit {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        self.rest().await;
        permit.expect("the semaphore is never closed")
    }

    /// Begins a turn on this thread. The result returns true when the user must leave the thread.
    ///
    /// The debt alone cannot decide that: on a busy machine, the thread can be so slow that the
    /// debt never grows.
    pub fn begin(&self) -> impl Fn() -> bool {
        let start = ThreadTime::now();
        move || self.must_rest() || start.elapsed() > self.length
    }

    fn must_rest(&self) -> bool {
        self.remaining_rest(Instant::now()).is_some()
    }

    fn remaining_rest(&self, now: Instant) -> Option<Duration> {
        let debt = lock(&self.debt);
        let excess = debt.at(now).checked_sub(self.length)?;
        Some((excess + SHORT_TURN).div_f64(debt.share))
    }

    /// Adds the time of some work to the user's debt.
    pub fn charge(&self, work: Duration) {
        self.charge_at(work, Instant::now());
    }

    fn charge_at(&self, work: Duration, now: Instant) {
        let is_contended = lock(&self.activity).note(self.client, now);
        let share = match (is_contended, self.client.is_stranger()) {
            (false, _) => self.lone_share,
            (true, false) => SHARE,
            (true, true) => CONTENDED_SHARE,
        };
        let mut debt = lock(&self.debt);
        *debt = Debt {
            work: (debt.at(now) + work).min(self.length + MAX_REST.mul_f64(share)),
            updated_at: now,
            share,
        };
    }

    /// Runs `work`, and charges its CPU time. By the wall clock, a user would also pay for the
    /// threads of others that have interrupted it.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = ThreadTime::now();
        let result = work();
        self.charge(start.elapsed());
        result
    }

    /// Like [`Self::measure`], for each poll. It never delays `work`, which may have a lock that
    /// other clients need.
    pub async fn measure_polls<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| self.measure(|| work.as_mut().poll(context))).await
    }

    /// Waits for a turn, and then runs and charges `work`.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.rest().await;
        self.measure_polls(work).await
    }

    /// Like [`Self::run`], and also rests between two polls. `work` must have no shared lock.
    pub async fn throttle<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(self.measure_polls(work));
        loop {
            let turn = poll_fn(|context| {
                if self.must_rest() {
                    return Poll::Ready(None);
                }
                work.as_mut().poll(context).map(Some)
            });
            match turn.await {
                Some(result) => return result,
                None => self.rest().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use grapevine_model::GrantId;

    use super::*;

    #[test]
    fn a_turn_ends_even_if_the_debt_does_not_grow() {
        let client = ClientId::Subject(GrantId::User(1));
        let turns = Turns::new(client, Arc::default(), SHORT_TURN, SHARE, 1);
        let is_over = turns.begin();
        let start = ThreadTime::now();
        while start.elapsed() <= SHORT_TURN {}
        assert!(is_over());
        assert!(!turns.must_rest());
    }

    #[test]
    fn a_stranger_rests_longer_while_another_user_is_active() {
        let activity = Arc::default();
        let [ann, eve] = [1, 2].map(|id| {
            let client = ClientId::Subject(GrantId::User(id));
            Turns::new(client, Arc::clone(&activity), SHORT_TURN, 0.5, 1)
        });
        let work = Duration::from_millis(500);
        let mut now = Instant::now();
        for (is_alone, factor) in [(true, 2), (false, 10), (true, 2)] {
            if !is_alone {
                ann.charge_at(SHORT_TURN / 2, now);
            }
            eve.charge_at(work, now);
            assert_eq!(eve.remaining_rest(now), Some(work * factor));
            assert_eq!(ann.remaining_rest(now), None);
            now += work * factor;
            assert_eq!(eve.remaining_rest(now), None);
        }
    }
}
