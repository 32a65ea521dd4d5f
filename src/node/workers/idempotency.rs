//! Runs the rounds of [`IdempotencyKeys`]: after each change of the data, and when a key expires.

use std::{sync::Arc, time::Duration};

use grapevine_service::{IdempotencyKeys, Service, StableVectors};
use grapevine_store::StoreError;
use grapevine_util::clock::WallClock as _;
use tokio::{
    sync::{Mutex, watch},
    time::sleep,
};

use super::worker::Worker;
use crate::context::NodeContext;

/// The least pause between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(50);
/// The least pause while no client uses idempotency keys.
const UNUSED_PAUSE: Duration = Duration::from_millis(500);
/// The pause is this many times as long as the last round has read the store.
const PAUSE_FACTOR: u32 = 10;
/// The time between two looks at the clock while keys wait to expire. The clock can be changed.
const CLOCK_PERIOD: Duration = Duration::from_secs(1);

/// The loop that corrects counters and deletes old idempotency records.
pub(crate) struct IdempotencyWorker {
    node: Arc<NodeContext>,
    service: Arc<Service>,
    schedule: Mutex<Schedule>,
}

struct Schedule {
    commits: watch::Receiver<()>,
    stable: watch::Receiver<StableVectors>,
    pause: Duration,
    due_ms: Option<u64>,
}

impl IdempotencyWorker {
    pub(crate) fn new(node: &Arc<NodeContext>, service: &Arc<Service>) -> Self {
        Self {
            node: Arc::clone(node),
            service: Arc::clone(service),
            schedule: Mutex::new(Schedule {
                commits: service.local.store.changes(),
                stable: node.driver.gc.stable(),
                pause: MIN_PAUSE,
                due_ms: Some(0),
            }),
        }
    }

    fn now_ms(&self) -> u64 {
        self.service.local.store.confirmed_clock().unix_ms()
    }
}

impl Worker for IdempotencyWorker {
    fn period(&self) -> Duration {
        CLOCK_PERIOD
    }

    fn failure(&self) -> &'static str {
        "cannot correct counters or delete old idempotency keys"
    }

    async fn wait_for_work(&self) {
        let schedule = &mut *self.schedule.lock().await;
        sleep(schedule.pause).await;
        while schedule.due_ms.is_none_or(|ms| self.now_ms() < ms) {
            tokio::select! {
                _ = schedule.commits.changed() => return,
                _ = schedule.stable.changed() => return,
                () = sleep(self.period()), if schedule.due_ms.is_some() => {}
            }
        }
    }

    async fn round(&self) -> Result<(), StoreError> {
        let mut schedule = self.schedule.lock().await;
        // A round that fails is repeated after this pause.
        schedule.pause = self.period() * PAUSE_FACTOR;
        schedule.due_ms = Some(0);
        // An absent member may have counted a request too. Only its record here can show that, so
        // during a hold no record counts as stable.
        let stable = if self
            .node
            .member_list
            .holds(&self.node.known().absent)
            .is_empty()
        {
            schedule.stable.borrow().clone()
        } else {
            StableVectors::default()
        };
        let now_ms = self.now_ms();
        let keys: &Arc<IdempotencyKeys> = &self.service.idempotency;
        let (elapsed, due_ms) = keys
            .round(&self.service.local.store, stable, now_ms)
            .await?;
        let is_behind = due_ms.is_some_and(|due_ms| due_ms <= now_ms);
        let least = if keys.is_empty() {
            UNUSED_PAUSE
        } else {
            MIN_PAUSE
        };
        schedule.pause = least.max(elapsed * if is_behind { 1 } else { PAUSE_FACTOR });
        schedule.due_ms = due_ms;
        Ok(())
    }
}
