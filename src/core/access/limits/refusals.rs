//! Logs and counts the requests that a limit refuses.

use std::sync::atomic::{AtomicU64, Ordering};

use grapevine_util::warnings::Warnings;

/// A limit that can refuse a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitKind {
    /// Requests per second.
    Rate,
    /// HTTP requests in progress, and Redis connections.
    Connections,
    /// Live streams and subscriptions.
    Streams,
    /// Requests that wait for a session or a counter.
    Waits,
    /// The bytes of requests in progress.
    RequestMemory,
    /// The bytes of unread responses.
    ResponseMemory,
    /// The stored bytes under a prefix.
    Quota,
    /// The remembered deletions and idempotency records under a prefix.
    Allowance,
}

impl LimitKind {
    const ALL: [Self; 8] = [
        Self::Rate,
        Self::Connections,
        Self::Streams,
        Self::Waits,
        Self::RequestMemory,
        Self::ResponseMemory,
        Self::Quota,
        Self::Allowance,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Rate => "rate",
            Self::Connections => "connections",
            Self::Streams => "streams",
            Self::Waits => "waits",
            Self::RequestMemory => "request_memory",
            Self::ResponseMemory => "response_memory",
            Self::Quota => "quota",
            Self::Allowance => "allowance",
        }
    }
}

/// A user has exceeded its rate or a share. Nothing was changed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this user has reached its limit of {} on this node; try again later", .0.name().replace('_', " "))]
pub struct LimitExceeded(pub LimitKind);

/// The refusals since the start of the node.
#[derive(Debug, Default)]
pub struct Refusals {
    counts: [AtomicU64; LimitKind::ALL.len()],
    warnings: Warnings,
}

impl Refusals {
    /// Counts a refusal. Logs it at most once a minute for each user and limit.
    pub fn note(&self, kind: LimitKind, user: Option<&str>) {
        self.counts[kind as usize].fetch_add(1, Ordering::Relaxed);
        let limit = kind.name();
        if let Some(repeated) = self.warnings.due(&format!("{limit} {user:?}")) {
            tracing::warn!(limit, user, repeated, "a limit has refused a request");
        }
    }

    /// Returns the name of each limit, and its number of refusals.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = self
            .counts
            .iter()
            .map(|count| count.load(Ordering::Relaxed));
        LimitKind::ALL.map(LimitKind::name).into_iter().zip(counts)
    }
}
