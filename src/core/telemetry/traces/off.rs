//! Replaces the spans in a program that was built without the feature `otlp`.

use std::{convert::Infallible, env};

use grapevine_crdt::raw::Dot;
use grapevine_model::{Op, PartitionId};
use http::HeaderMap;

/// Sends no spans.
#[derive(Debug)]
pub struct Traces(());

/// Without spans, nothing can fail.
pub type TracesError = Infallible;

impl Traces {
    /// Logs a warning if a collector is configured.
    #[allow(
        clippy::unnecessary_wraps,
        reason = "with the feature `otlp` this may fail"
    )]
    pub fn start(_instance: &str) -> Result<Self, TracesError> {
        if env::var_os("OTEL_EXPORTER_OTLP_ENDPOINT").is_some() {
            tracing::warn!(
                "OTEL_EXPORTER_OTLP_ENDPOINT is set, but this program was built without the feature `otlp` and sends no spans"
            );
        }
        Ok(Self(()))
    }

    /// Does nothing.
    #[allow(clippy::unused_async, reason = "with the feature `otlp` this waits")]
    pub async fn close(self) {}
}

/// Stands for the span of a request.
#[derive(Debug)]
pub struct RequestSpan(());

impl RequestSpan {
    /// Does nothing.
    #[must_use]
    pub const fn begin(_method: &'static str, _route: &str, _headers: &HeaderMap) -> Self {
        Self(())
    }

    /// Runs `handler`.
    pub async fn scope<F: Future>(&self, handler: F) -> F::Output {
        handler.await
    }

    /// Does nothing.
    pub const fn end(self, _status: u16) {}
}

/// Stands for the spans of the writes of one step.
#[derive(Clone, Debug)]
pub struct WriteSpans(());

impl WriteSpans {
    /// Does nothing.
    #[must_use]
    pub const fn begin() -> Self {
        Self(())
    }

    /// Does nothing.
    pub const fn wrote(&self, _partition: PartitionId, _dot: Dot) {}

    /// Does nothing.
    pub fn durable(self) {}
}

/// Stands for the spans of writes received from a peer.
#[derive(Debug)]
pub struct ApplySpans(());

impl ApplySpans {
    /// Does nothing.
    #[must_use]
    pub const fn begin(_op: &Op) -> Self {
        Self(())
    }

    /// Does nothing.
    pub const fn applied(self) {}
}
