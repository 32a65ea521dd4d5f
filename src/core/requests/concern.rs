//! Write concern: a response waits until several stores have made the write durable.
//!
//! A [`WriteTracker`] in the caller records what the commits of a request have changed. After the
//! request, `wait` sends `ConfirmCall` to the replicas and counts their stores. A leaf lets its hub
//! do that (`relayed`).
//!
//! Invariants: a store confirms the whole version vector that the deciding replica had in the
//! partition, not only the new dots. So a request that changes nothing, such as a retry, waits for
//! the earlier write that made it unnecessary. A write that is not confirmed is never undone.
//!
//! Confirmations count by store id, so a node that restarts never counts twice.
//!
//! Limit: with a layout, a request that sends no write asks a replica for the vector afterwards. If
//! its route has changed to another replica by then, that vector may lack what the request has
//! read.

pub(crate) mod confirm;
pub(crate) mod relayed;
pub(crate) mod wait;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_api::WriteConcern;
use grapevine_cluster::calls::Endpoint;
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::mutex::lock;
use prometheus_client::metrics::{
    counter::Counter,
    histogram::{Histogram, exponential_buckets},
};
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    Calls, LocalNode, ReplicaSwitch, Sessions,
    concern::{confirm::ConfirmCall, relayed::ConfirmOnHubsCall},
};

/// A store whose call has failed gets no further call for this time.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Waits until as many stores have a write as its concern requires.
pub struct Confirmations {
    local: Arc<LocalNode>,
    replicas: Arc<ReplicaSwitch>,
    calls: Arc<Calls>,
    sessions: Arc<Sessions>,
    default: WriteConcern,
    timeout: Duration,
    /// The stores whose last call has failed, each with the time from which it gets calls again.
    paused: Mutex<BTreeMap<Uuid, Instant>>,
    seconds: Histogram,
    unconfirmed: Counter,
    refused: Counter,
}

impl Confirmations {
    /// `default` is the concern of requests that name none. A write waits at most `timeout`.
    #[must_use]
    pub fn new(
        local: Arc<LocalNode>,
        replicas: Arc<ReplicaSwitch>,
        calls: Arc<Calls>,
        sessions: Arc<Sessions>,
        default: WriteConcern,
        timeout: Duration,
    ) -> Self {
        Self {
            local,
            replicas,
            calls,
            sessions,
            default,
            timeout,
            paused: Mutex::default(),
            // 14 buckets from 0.1 ms to 15 s, each 2.5 times the one before.
            seconds: Histogram::new(exponential_buckets(0.000_1, 2.5, 14)),
            unconfirmed: Counter::default(),
            refused: Counter::default(),
        }
    }

    /// See [`ReplicaCopies::trusts_reports`](crate::ReplicaCopies::trusts_reports).
    #[must_use]
    pub fn trusts_reports(&self) -> bool {
        self.replicas.current().trusts_reports()
    }

    /// Lets other nodes ask this one for confirmations.
    pub fn register_calls(self: &Arc<Self>, endpoint: &mut Endpoint) {
        self.calls.register::<ConfirmCall>(endpoint, self.clone());
        self.calls
            .register::<ConfirmOnHubsCall>(endpoint, self.clone());
    }

    /// Adds the metrics of write concerns.
    pub fn measure(&self, out: &mut Exposition) {
        let help = "Time that requests waited for replicas to confirm their writes";
        out.histogram("grapevine_write_concern_wait_seconds", help, &self.seconds);
        let help = "Requests whose writes too few replicas confirmed in time";
        let unconfirmed = self.unconfirmed.get();
        out.count("grapevine_write_concern_unconfirmed", help, unconfirmed);
        let help = "Requests that were refused, because the cluster has too few replicas for them";
        let refused = self.refused.get();
        out.count("grapevine_write_concern_refused", help, refused);
    }

    /// Records a failed call, so that not every write dials a node that is down.
    fn pause(&self, store: Uuid) {
        let mut paused = lock(&self.paused);
        let now = Instant::now();
        paused.retain(|_, until| *until > now);
        paused.insert(store, now + RETRY_AFTER);
    }

    fn is_paused(&self, store: Uuid) -> bool {
        let until = lock(&self.paused).get(&store).copied();
        until.is_some_and(|until| until > Instant::now())
    }
}
