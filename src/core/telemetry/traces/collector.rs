//! The collector that receives the spans of the whole process.
//!
//! OpenTelemetry's own variables configure it, such as `OTEL_EXPORTER_OTLP_ENDPOINT`. Without them,
//! no spans are sent. The exporter's queue is bounded. It drops further spans, and its warnings
//! count them.

use std::{cell::Cell, env, sync::OnceLock, time::Duration};

use opentelemetry::{
    InstrumentationScope, KeyValue,
    trace::{SpanContext, SpanId, SpanKind, TraceFlags, TraceId, TraceState, TracerProvider as _},
};
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::{
    Resource,
    trace::{
        Config, IdGenerator, RandomIdGenerator, SamplingDecision, SdkTracer, SdkTracerProvider,
        ShouldSample,
    },
};
use tokio::{runtime::Handle, task::spawn_blocking};

use super::{export_client::ExportClient, write_name::WriteName};

/// The variables with the collector's address. The first one that is set counts.
const ENDPOINTS: [&str; 2] = [
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_ENDPOINT",
];

/// Maximum time to send the last spans when the process stops.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why spans cannot be sent.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TracesError {
    /// The address of the collector is not supported.
    #[error(
        "{0}={1} must begin with http://, because spans are sent without TLS; run a collector on this machine or near it"
    )]
    Endpoint(&'static str, String),
    /// The OpenTelemetry variables are invalid.
    #[error("OpenTelemetry: {0}")]
    Exporter(String),
}

/// Sends spans while the process runs.
#[derive(Debug)]
pub struct Traces(Option<SdkTracerProvider>);

/// Makes spans.
pub(super) struct Collector {
    pub(super) tracer: SdkTracer,
    sampler: Box<dyn ShouldSample>,
}

static COLLECTOR: OnceLock<Collector> = OnceLock::new();

/// Returns the collector, if one is configured.
pub(super) fn collector() -> Option<&'static Collector> {
    COLLECTOR.get()
}

impl Traces {
    /// Starts to send spans as those of `instance`, if a variable names a collector. Must be called
    /// in a runtime.
    pub fn start(instance: &str) -> Result<Self, TracesError> {
        let named = ENDPOINTS
            .iter()
            .find_map(|name| Some((*name, env::var(name).ok()?)));
        let Some((name, endpoint)) = named else {
            return Ok(Self(None));
        };
        if !endpoint.starts_with("http://") {
            return Err(TracesError::Endpoint(name, endpoint));
        }
        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(ExportClient::new(Handle::current()))
            .with_protocol(Protocol::HttpBinary)
            .build()
            .map_err(|error| TracesError::Exporter(error.to_string()))?;
        let resource = Resource::builder()
            .with_service_name(
                env::var("OTEL_SERVICE_NAME").unwrap_or_else(|_| "grapevine".to_owned()),
            )
            .with_attribute(KeyValue::new("service.instance.id", instance.to_owned()))
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .build();
        let provider = SdkTracerProvider::builder()
            .with_id_generator(WriteIds::default())
            .with_resource(resource)
            .with_batch_exporter(exporter)
            .build();
        let collector = Collector {
            tracer: provider.tracer_with_scope(InstrumentationScope::builder("grapevine").build()),
            sampler: Config::default().sampler,
        };
        // A second node in the same process uses the collector of the first.
        let _already = COLLECTOR.set(collector);
        tracing::info!(endpoint, "sending spans to the collector");
        Ok(Self(Some(provider)))
    }

    /// Sends the remaining spans, within a time limit.
    pub async fn close(self) {
        if let Some(provider) = self.0 {
            let closing = spawn_blocking(move || provider.shutdown_with_timeout(FLUSH_TIMEOUT));
            match closing.await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "cannot send the last spans"),
                Err(error) => tracing::warn!(%error, "cannot send the last spans"),
            }
        }
    }
}

impl Collector {
    /// Returns the context of the span in which a write was committed, possibly on another node.
    /// All nodes with the same settings sample the same writes, because the choice depends only on
    /// the trace id.
    pub(super) fn commit(&self, write: WriteName) -> SpanContext {
        let (trace, span) = write.ids();
        let kind = SpanKind::Producer;
        let sampled = self
            .sampler
            .should_sample(None, trace, "commit", &kind, &[], &[]);
        let is_sampled = sampled.decision == SamplingDecision::RecordAndSample;
        let flags = TraceFlags::default().with_sampled(is_sampled);
        SpanContext::new(trace, span, flags, true, TraceState::default())
    }
}

thread_local! {
    /// The ids for the next span of this thread, if they must not be random.
    static NEXT_IDS: Cell<Option<(TraceId, SpanId)>> = const { Cell::new(None) };
}

/// Begins a span with the ids of `write`.
pub(super) fn under_ids_of<T>(write: WriteName, begin: impl FnOnce() -> T) -> T {
    NEXT_IDS.set(Some(write.ids()));
    let result = begin();
    NEXT_IDS.set(None);
    result
}

/// Makes random ids, unless the span is that of a write.
#[derive(Debug, Default)]
struct WriteIds(RandomIdGenerator);

impl IdGenerator for WriteIds {
    fn new_trace_id(&self) -> TraceId {
        let next = NEXT_IDS.get().map(|(trace, _)| trace);
        next.unwrap_or_else(|| self.0.new_trace_id())
    }

    fn new_span_id(&self) -> SpanId {
        let next = NEXT_IDS.get().map(|(_, span)| span);
        next.unwrap_or_else(|| self.0.new_span_id())
    }
}
