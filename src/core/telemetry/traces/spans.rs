//! The spans of requests, of the writes that they make, and of writes received from peers.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};

use grapevine_crdt::raw::Dot;
use grapevine_model::{Claim, Op, PartitionId};
use http::HeaderMap;
use opentelemetry::{
    Context, KeyValue,
    propagation::TextMapPropagator as _,
    time::now,
    trace::{
        Link, Span as _, SpanContext, SpanKind, Status, TraceContextExt as _, TraceState,
        Tracer as _,
    },
};
use opentelemetry_http::HeaderExtractor;
use opentelemetry_sdk::{propagation::TraceContextPropagator, trace::Span};

use super::{
    collector::{collector, under_ids_of},
    write_name::WriteName,
};

/// Maximum number of spans for the writes of one step.
const MAX_SPANS_PER_STEP: usize = 64;

/// Routes without spans: they are called all the time and say nothing about the use of the node.
const ROUTES_WITHOUT_SPANS: [&str; 4] = ["/ping", "/healthz", "/readyz", "/metrics"];

type SharedSpan = Arc<Mutex<Span>>;

tokio::task_local! {
    /// The span of the request that this task handles.
    static CURRENT: SharedSpan;
}

/// The span of a request. It ends with the headers of the response.
#[derive(Debug)]
pub struct RequestSpan(Option<SharedSpan>);

impl RequestSpan {
    /// Begins a span, below the span that the header `traceparent` names (W3C Trace Context).
    #[must_use]
    pub fn begin(method: &'static str, route: &str, headers: &HeaderMap) -> Self {
        let collector = collector().filter(|_| !ROUTES_WITHOUT_SPANS.contains(&route));
        Self(collector.map(|collector| {
            let above = above(headers);
            let span = collector
                .tracer
                .span_builder(format!("{method} {route}"))
                .with_kind(SpanKind::Server)
                .with_attributes([
                    KeyValue::new("http.request.method", method),
                    KeyValue::new("http.route", route.to_owned()),
                ])
                .start_with_context(&collector.tracer, &above);
            Arc::new(Mutex::new(span))
        }))
    }

    /// Runs `handler`. The writes that it makes are linked with this span.
    pub async fn scope<F: Future>(&self, handler: F) -> F::Output {
        match &self.0 {
            Some(span) => CURRENT.scope(Arc::clone(span), handler).await,
            None => handler.await,
        }
    }

    /// Ends the span with the status of the response.
    pub fn end(self, status: u16) {
        let Some(span) = self.0 else {
            return;
        };
        let mut span = span.lock().unwrap_or_else(PoisonError::into_inner);
        span.set_attribute(KeyValue::new(
            "http.response.status_code",
            i64::from(status),
        ));
        if status >= 500 {
            span.set_status(Status::error(""));
        }
        span.end();
    }
}

/// Returns the context of the span that `headers` name. Its trace state is left out: it may be
/// long, and nothing uses it.
fn above(headers: &HeaderMap) -> Context {
    let named = TraceContextPropagator::new();
    let named = named.extract_with_context(&Context::new(), &HeaderExtractor(headers));
    let named = named.span().span_context().clone();
    // A sampler would take an invalid parent for one that is not sampled.
    if !named.is_valid() {
        return Context::new();
    }
    let trace = named.trace_id();
    let span = named.span_id();
    let flags = named.trace_flags();
    let named = SpanContext::new(trace, span, flags, true, TraceState::default());
    Context::new().with_remote_span_context(named)
}

/// The spans of the writes of one step of this node. All clones share them.
#[derive(Clone, Debug)]
pub struct WriteSpans(Option<Arc<WriteTrace>>);

#[derive(Debug)]
struct WriteTrace {
    request: Option<SharedSpan>,
    began: SystemTime,
    writes: Mutex<Vec<WriteName>>,
}

impl WriteSpans {
    /// Begins the spans, for the request that this task handles, if there is one.
    #[must_use]
    pub fn begin() -> Self {
        Self(collector().map(|_| {
            Arc::new(WriteTrace {
                request: CURRENT.try_with(Arc::clone).ok(),
                began: now(),
                writes: Mutex::default(),
            })
        }))
    }

    /// Adds a write. The step may still be rolled back.
    pub fn wrote(&self, partition: PartitionId, dot: Dot) {
        if let Some(writing) = &self.0 {
            let mut writes = writing
                .writes
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            if writes.len() < MAX_SPANS_PER_STEP {
                writes.push(WriteName { partition, dot });
            }
        }
    }

    /// Ends and sends the spans, because the step is durable.
    pub fn durable(self) {
        let Some(writing) = self.0 else {
            return;
        };
        let writes = writing
            .writes
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        for write in writes.iter() {
            commit_span(*write, writing.began, writing.request.as_ref());
        }
    }
}

/// Sends the commit span of a write, linked with the span of the request in both directions.
fn commit_span(write: WriteName, began: SystemTime, request: Option<&SharedSpan>) {
    let Some(collector) = collector() else {
        return;
    };
    let name = || KeyValue::new("grapevine.write", write.to_string());
    let mut request = request.map(|span| span.lock().unwrap_or_else(PoisonError::into_inner));
    let request_context = request.as_ref().map(|span| span.span_context().clone());
    let links = request_context.map(Link::with_context).into_iter();
    let builder = collector
        .tracer
        .span_builder("commit")
        .with_kind(SpanKind::Producer)
        .with_start_time(began)
        .with_attributes([name()])
        .with_links(links.collect());
    let mut span = under_ids_of(write, || {
        builder.start_with_context(&collector.tracer, &Context::new())
    });
    if let Some(request) = &mut request {
        request.add_link(span.span_context().clone(), vec![name()]);
    }
    span.end();
}

/// The spans of the writes in a step from a peer.
#[derive(Debug)]
pub struct ApplySpans(Option<(SystemTime, BTreeSet<WriteName>)>);

impl ApplySpans {
    /// Begins the spans, if `op` brings writes that are new to this node.
    #[must_use]
    pub fn begin(op: &Op) -> Self {
        let brings = match &op.claim {
            Claim::Nothing | Claim::Advance { .. } | Claim::Absorb { .. } => true,
            Claim::Repair
            | Claim::Restore
            | Claim::Index(_)
            | Claim::Collect { .. }
            | Claim::Rejoin(_)
            | Claim::Transition(_) => false,
        };
        let active = collector().filter(|_| brings);
        Self(active.map(|_| (now(), writes_of(op))))
    }

    /// Ends and sends the spans, because the step is durable.
    pub fn applied(self) {
        let (Some((began, writes)), Some(collector)) = (self.0, collector()) else {
            return;
        };
        for write in writes {
            let commit: SpanContext = collector.commit(write);
            let below = Context::new().with_remote_span_context(commit);
            let mut span = collector
                .tracer
                .span_builder("apply")
                .with_kind(SpanKind::Consumer)
                .with_start_time(began)
                .with_attributes([KeyValue::new("grapevine.write", write.to_string())])
                .start_with_context(&collector.tracer, &below);
            span.end();
        }
    }
}

/// Returns the writes whose cells are in a step, at most [`MAX_SPANS_PER_STEP`].
fn writes_of(op: &Op) -> BTreeSet<WriteName> {
    let mut writes = BTreeSet::new();
    for field_cell in op.entities.iter().flat_map(|entity| &entity.cells) {
        if writes.len() >= MAX_SPANS_PER_STEP {
            break;
        }
        writes.insert(WriteName {
            partition: op.partition,
            dot: field_cell.cell.dot,
        });
    }
    writes
}
