//! Counts commands and connections.
//!
//! Invariant: the number of series is bounded. A label is the name of a known command, or
//! `unknown`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_telemetry::metrics::Exposition;
use prometheus_client::metrics::{
    gauge::Gauge,
    histogram::{Histogram, exponential_buckets},
};

use super::pipeline::CommandIndex;

/// The results of a command.
const OUTCOMES: [&str; 2] = ["ok", "error"];

/// The metrics of the server for Redis clients.
#[derive(Debug)]
pub struct Meter {
    names: Vec<&'static str>,
    /// By the index of the command, then by the result. The last entry is for unknown commands.
    commands: Vec<[AtomicU64; OUTCOMES.len()]>,
    seconds: Histogram,
    connections: Gauge,
    accepted: AtomicU64,
}

impl Meter {
    /// Creates the metrics for the commands with these names.
    #[must_use]
    pub fn new(names: Vec<&'static str>) -> Self {
        Self {
            commands: std::iter::repeat_with(Default::default)
                .take(names.len() + 1)
                .collect(),
            // 14 buckets from 0.1 ms to 15 s, each 2.5 times the one before.
            seconds: Histogram::new(exponential_buckets(0.000_1, 2.5, 14)),
            connections: Gauge::default(),
            accepted: AtomicU64::default(),
            names,
        }
    }

    /// Counts an answered command.
    pub(super) fn record_command(&self, index: Option<CommandIndex>, is_error: bool) {
        let counts = &self.commands[index.unwrap_or(self.names.len())];
        counts[usize::from(is_error)].fetch_add(1, Ordering::Relaxed);
    }

    /// Notes how long the replies to some commands took that had arrived together.
    pub(super) fn took(&self, time: Duration) {
        self.seconds.observe(time.as_secs_f64());
    }

    /// Counts an accepted connection. It counts as open until the returned value is dropped.
    pub(super) fn connected(self: &Arc<Self>) -> ConnectionGuard {
        self.connections.inc();
        let id = self.accepted.fetch_add(1, Ordering::Relaxed) + 1;
        ConnectionGuard {
            meter: Arc::clone(self),
            id,
        }
    }

    /// Returns the numbers of open and of accepted connections.
    pub(super) fn connections(&self) -> (i64, u64) {
        (
            self.connections.get(),
            self.accepted.load(Ordering::Relaxed),
        )
    }

    /// Returns the numbers of commands that succeeded and that failed.
    pub(super) fn outcomes(&self) -> [u64; OUTCOMES.len()] {
        std::array::from_fn(|outcome| {
            let counts = self.commands.iter();
            counts.map(|it| it[outcome].load(Ordering::Relaxed)).sum()
        })
    }

    /// Writes the metrics to `out`.
    pub fn measure(&self, out: &mut Exposition) {
        let names = self.names.iter().copied();
        let names = names.chain(["unknown"]).zip(&self.commands);
        let counts = names.flat_map(|(name, counts)| {
            OUTCOMES.iter().zip(counts).map(move |(outcome, count)| {
                let labels = vec![
                    ("command", name.to_owned()),
                    ("outcome", (*outcome).to_owned()),
                ];
                (labels, count.load(Ordering::Relaxed))
            })
        });
        out.counts(
            "grapevine_redis_commands",
            "Answered commands of Redis clients",
            counts.filter(|(_, count)| *count > 0),
        );
        out.histogram(
            "grapevine_redis_commands_duration_seconds",
            "Time to answer the commands of a Redis client that arrived together",
            &self.seconds,
        );
        out.metric(
            "grapevine_redis_connections",
            "Open connections of Redis clients",
            self.connections.clone(),
        );
        out.count(
            "grapevine_redis_connections_accepted",
            "Accepted connections of Redis clients since the start",
            self.accepted.load(Ordering::Relaxed),
        );
    }
}

/// An open connection.
pub(super) struct ConnectionGuard {
    meter: Arc<Meter>,
    /// The number of the connection, from 1.
    pub(super) id: u64,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.meter.connections.dec();
    }
}
