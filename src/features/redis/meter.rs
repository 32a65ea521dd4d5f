//! Counts commands and connections, and warns of refusals, because some clients hide them.
//!
//! Invariant: the number of series is bounded. A label is the name of a known command, or
//! `unknown`.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_telemetry::metrics::Exposition;
use grapevine_util::mutex::lock;
use prometheus_client::metrics::{
    gauge::Gauge,
    histogram::{Histogram, exponential_buckets},
};

use crate::protocol::reply::Reply;

/// The results of a command.
const OUTCOMES: [&str; 2] = ["ok", "error"];

/// Maximum number of unknown commands that get a warning.
const MAX_UNKNOWN_NAMES: usize = 256;
/// A longer name is not logged: it is no command of Redis, and may be a secret.
const MAX_NAME_BYTES: usize = 24;

/// The metrics of the server for Redis clients.
#[derive(Debug)]
pub struct Meter {
    names: Vec<&'static str>,
    /// By the index of the command, then by the result. The last entry is for unknown commands.
    commands: Vec<[AtomicU64; OUTCOMES.len()]>,
    /// The errors that Redis would not return, in the same order.
    refusals: Vec<AtomicU64>,
    /// The unknown commands that have had their warning.
    unknown_names: Mutex<BTreeSet<String>>,
    seconds: Histogram,
    connections: Gauge,
    accepted: AtomicU64,
}

impl Meter {
    /// Creates the metrics for the commands with these names.
    #[must_use]
    pub(super) fn new(names: Vec<&'static str>) -> Self {
        Self {
            commands: (0..=names.len()).map(|_| Default::default()).collect(),
            refusals: (0..=names.len()).map(|_| AtomicU64::default()).collect(),
            unknown_names: Mutex::default(),
            // 14 buckets from 0.1 ms to 15 s, each 2.5 times the one before.
            seconds: Histogram::new(exponential_buckets(0.000_1, 2.5, 14)),
            connections: Gauge::default(),
            accepted: AtomicU64::default(),
            names,
        }
    }

    /// Counts an answered command, by its index in the table.
    pub(super) fn record_command(&self, index: Option<usize>, reply: &Reply) {
        let index = index.unwrap_or(self.names.len());
        self.commands[index][usize::from(reply.is_error())].fetch_add(1, Ordering::Relaxed);
        if let Reply::Error(error) = reply
            && error.is_refusal
            && self.refusals[index].fetch_add(1, Ordering::Relaxed) == 0
            && let Some(name) = self.names.get(index)
        {
            warn(name, &error.text);
        }
    }

    /// Logs the first use of an unknown command, without its arguments.
    pub(super) fn warn_of_unknown(&self, name: &[u8]) {
        let mut names = lock(&self.unknown_names);
        if name.len() <= MAX_NAME_BYTES && names.len() < MAX_UNKNOWN_NAMES {
            let name = name.to_ascii_lowercase().escape_ascii().to_string();
            if names.insert(name.clone()) {
                warn(&name, "ERR unknown command");
            }
        }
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
            counts
                .map(|by_outcome| by_outcome[outcome].load(Ordering::Relaxed))
                .sum()
        })
    }

    /// Writes the metrics to `out`.
    pub fn measure(&self, out: &mut Exposition) {
        let names = self.names.iter().copied().chain(["unknown"]);
        let refusals = names.clone().zip(&self.refusals).map(|(name, count)| {
            let labels = vec![("command", name.to_owned())];
            (labels, count.load(Ordering::Relaxed))
        });
        out.counts(
            "grapevine_redis_refusals",
            "Commands that got an error that Redis would not return",
            refusals.filter(|(_, count)| *count > 0),
        );
        let names = names.zip(&self.commands);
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

fn warn(command: &str, error: &str) {
    tracing::warn!(
        command,
        error,
        "a Redis command was refused, which clients may hide; this is logged once"
    );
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
