//! The settings of write concern, and its metrics.

use std::{sync::Arc, time::Duration};

use grapevine_api::WriteConcern;
use grapevine_telemetry::metrics::Exposition;
use prometheus_client::{
    metrics::counter::Counter,
    metrics::histogram::{Histogram, exponential_buckets},
};

use super::replicas::ReplicaCache;
use crate::{Calls, LocalNode, ServiceOptions, Sessions};

/// Waits until as many stores have a write as its concern requires.
pub struct Confirmations {
    pub(super) local: Arc<LocalNode>,
    pub(super) calls: Arc<Calls>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) default: WriteConcern,
    pub(super) timeout: Duration,
    pub(super) replicas: ReplicaCache,
    pub(super) seconds: Histogram,
    pub(super) unconfirmed: Counter,
    pub(super) refused: Counter,
}

impl Confirmations {
    pub(crate) fn new(
        local: Arc<LocalNode>,
        calls: Arc<Calls>,
        sessions: Arc<Sessions>,
        options: &ServiceOptions,
    ) -> Self {
        Self {
            local,
            calls,
            sessions,
            default: options.write_concern,
            timeout: options.write_concern_timeout,
            replicas: ReplicaCache::default(),
            // 14 buckets from 0.1 ms to 15 s, each 2.5 times the one before.
            seconds: Histogram::new(exponential_buckets(0.000_1, 2.5, 14)),
            unconfirmed: Counter::default(),
            refused: Counter::default(),
        }
    }

    pub(crate) fn measure(&self, out: &mut Exposition) {
        let help = "Time that requests waited for replicas to confirm their writes";
        out.histogram("grapevine_write_concern_wait_seconds", help, &self.seconds);
        let help = "Requests whose writes too few replicas confirmed in time";
        let unconfirmed = self.unconfirmed.get();
        out.count("grapevine_write_concern_unconfirmed", help, unconfirmed);
        let help = "Requests that were refused, because the cluster has too few replicas for them";
        let refused = self.refused.get();
        out.count("grapevine_write_concern_refused", help, refused);
    }
}
