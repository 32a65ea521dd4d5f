//! Traces: a write can be followed from its request to the nodes that receive it, no span contains
//! written data, and an absent collector does not slow a node down. `.ci/nightly otlp` runs these
//! tests.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
};

use axum::{Router, body::Bytes, extract::State, routing::post};
use grapevine_model::PartitionId;
use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::{KeyValue, any_value::Value as AnyValue},
    trace::v1::Span,
};
use prost::Message as _;
use reqwest::{Client, Response};
use serde_json::json;
use tokio::net::TcpListener;

use crate::support::{
    client::NodeClient,
    cluster::{all_agree, all_see_all},
    process::{NodeProcess, Start},
    program::{error_message, grapevine, run},
    wait::until,
};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const PARENT: &str = "b7ad6b7169203331";
const KEY: &str = "hush-hush-key";
const VALUE: &str = "hush-hush-value";

/// A span, and the name of the node that sent it.
type SentSpan = (String, Span);

/// A collector that keeps every span.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<SentSpan>>>);

impl Collector {
    /// Starts a collector, and returns it with its address.
    async fn start() -> (Self, String) {
        let collector = Self::default();
        let router = Router::new().route("/v1/traces", post(take));
        let router = router.with_state(collector.clone());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("the socket is bound");
        tokio::spawn(async move { axum::serve(listener, router).await });
        (collector, format!("http://{address}"))
    }

    fn received_spans(&self) -> Vec<SentSpan> {
        self.0.lock().expect("no holder of the lock panics").clone()
    }

    /// Waits for a span of `node` that `predicate` accepts, and returns it.
    async fn span(&self, node: &str, what: &str, predicate: impl Fn(&Span) -> bool) -> Span {
        until(what, async || {
            let received_spans = self.received_spans();
            let mut of_node = received_spans.iter().filter(|(teller, _)| teller == node);
            let found = of_node.find(|(_, span)| predicate(span));
            found.map(|(_, span)| span.clone()).ok_or_else(|| {
                received_spans
                    .iter()
                    .map(|(node, span)| format!("{node}: {}", span.name))
                    .collect::<Vec<_>>()
            })
        })
        .await
    }

    /// Follows a request in the trace of the test, from its span on `node` through its commits to
    /// the span in which `other` applies them.
    async fn follow(&self, node: &str, name: &str, other: &str) {
        let request = self
            .span(node, "a span of the request", |span| {
                span.name == name && hex(&span.trace_id) == TRACE
            })
            .await;
        assert_eq!(hex(&request.parent_span_id), PARENT);
        assert!(!request.links.is_empty(), "{request:?}");
        for link in &request.links {
            let commit = self
                .span(node, "a span of the commit", |span| {
                    span.span_id == link.span_id
                })
                .await;
            assert_eq!(
                (commit.name.as_str(), &commit.trace_id),
                ("commit", &link.trace_id)
            );
            assert_eq!(commit.links.len(), 1);
            assert_eq!(commit.links[0].span_id, request.span_id);
            assert_eq!(commit.links[0].trace_id, request.trace_id);
            let apply = self
                .span(other, "a span that applies the write", |span| {
                    span.parent_span_id == link.span_id
                })
                .await;
            assert_eq!(
                (apply.name.as_str(), &apply.trace_id),
                ("apply", &link.trace_id)
            );
            let write = |of: &[KeyValue]| texts(of).remove("grapevine.write");
            assert_eq!(write(&apply.attributes), write(&link.attributes));
            assert!(write(&link.attributes).is_some(), "{link:?}");
        }
    }
}

async fn take(State(collector): State<Collector>, body: Bytes) -> &'static str {
    let received_spans =
        ExportTraceServiceRequest::decode(body).expect("the frame holds a message");
    let mut spans = collector.0.lock().expect("no holder of the lock panics");
    for of_node in received_spans.resource_spans {
        let attributes = texts(&of_node.resource.unwrap_or_default().attributes);
        assert_eq!(attributes["service.name"], "grapevine");
        let node = &attributes["service.instance.id"];
        let received_spans = of_node
            .scope_spans
            .into_iter()
            .flat_map(|scope| scope.spans);
        spans.extend(received_spans.map(|span| (node.clone(), span)));
    }
    ""
}

fn texts(attributes: &[KeyValue]) -> BTreeMap<String, String> {
    let text = |attribute: &KeyValue| match attribute.value.as_ref()?.value.as_ref()? {
        AnyValue::StringValue(text) => Some((attribute.key.clone(), text.clone())),
        _ => None,
    };
    attributes.iter().filter_map(text).collect()
}

fn hex(bytes: &[u8]) -> String {
    let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    digits.concat()
}

/// Starts a node that sends its spans to `collector`.
async fn start(name: &str, directory: &Path, seeds: &[String], collector: &str) -> NodeProcess {
    let mut start = Start::new(name, directory, seeds);
    start.variables = vec![
        ("OTEL_EXPORTER_OTLP_ENDPOINT", collector.into()),
        ("OTEL_BSP_SCHEDULE_DELAY", "100".into()),
    ];
    tokio::task::spawn_blocking(|| NodeProcess::start(start))
        .await
        .expect("the node starts")
}

/// Sends a request with the trace headers of a client that is traced itself.
async fn traced(request: reqwest::RequestBuilder) -> Response {
    let parent = format!("00-{TRACE}-{PARENT}-01");
    let request = request.header("traceparent", parent);
    let response = request
        .header("tracestate", "vendor=hush-hush-state")
        .send()
        .await;
    response.expect("the node answers")
}

fn http() -> Client {
    let client = Client::builder().no_proxy().build();
    client.expect("the client can be built")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_can_be_traced_from_one_node_to_another() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (collector, address) = Collector::start().await;
    let ann = start("ann", directory.path(), &[], &address).await;
    let bob = start("bob", directory.path(), &[ann.seed()], &address).await;
    let nodes = [NodeClient::new(ann.url()), NodeClient::new(bob.url())];
    all_see_all(&nodes).await;
    let put = http().put(format!("{}/v1/kv/{KEY}", ann.url())).body(VALUE);
    assert_eq!(traced(put).await.status().as_u16(), 204);
    collector.follow("ann", "PUT /v1/kv/{*key}", "bob").await;
    // Several writes at once.
    let writes = json!({"writes": [
        {"collection": "kv", "op": "put", "key": "a", "text": VALUE},
        {"collection": "kv", "op": "put", "key": "b", "text": VALUE},
    ]});
    let batch = http().post(format!("{}/v1/batch", bob.url())).json(&writes);
    assert_eq!(traced(batch).await.status().as_u16(), 200);
    collector.follow("bob", "POST /v1/batch", "ann").await;
    let received_spans = collector.received_spans();
    let batch = received_spans
        .iter()
        .find(|(_, span)| span.name == "POST /v1/batch");
    // The request may also write a checkpoint for its session token.
    let checkpoints = format!("{}/", PartitionId::checkpoints().get());
    let links = batch.expect("the batch has a span").1.links.iter();
    let writes = links.filter_map(|link| texts(&link.attributes).remove("grapevine.write"));
    let of_keys = writes.filter(|write| !write.starts_with(&checkpoints));
    assert_eq!(of_keys.count(), 2);
    let received_spans = format!("{received_spans:?}");
    assert!(!received_spans.contains("/readyz"), "{received_spans}");
    assert!(!received_spans.contains("hush-hush"), "{received_spans}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_without_a_trace_begins_one() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (collector, address) = Collector::start().await;
    let ann = start("ann", directory.path(), &[], &address).await;
    let written = NodeClient::new(ann.url()).put_kv(KEY, VALUE).await;
    written.expect("the write is accepted");
    let is_put = |span: &Span| span.name == "PUT /v1/kv/{*key}";
    let span = collector
        .span("ann", "the span of the request", is_put)
        .await;
    assert_eq!(span.parent_span_id, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_a_node_pulls_later_can_be_traced() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (collector, address) = Collector::start().await;
    let ann = start("ann", directory.path(), &[], &address).await;
    let put = http().put(format!("{}/v1/kv/{KEY}", ann.url())).body(VALUE);
    assert_eq!(traced(put).await.status().as_u16(), 204);
    let bob = start("bob", directory.path(), &[ann.seed()], &address).await;
    all_agree(&[NodeClient::new(ann.url()), NodeClient::new(bob.url())]).await;
    collector.follow("ann", "PUT /v1/kv/{*key}", "bob").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_absent_collector_does_not_hold_a_node_up() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let nobody = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = format!(
        "http://{}",
        nobody.local_addr().expect("the socket is bound")
    );
    // The collector accepts connections and never answers, and the node makes more spans than its
    // queue holds.
    let ann = start("ann", directory.path(), &[], &address).await;
    let node = NodeClient::new(ann.url());
    for number in 0..1_200 {
        node.put_kv(&format!("k{}", number % 7), "v")
            .await
            .expect("the write is accepted");
    }
    tokio::task::spawn_blocking(move || ann.terminate())
        .await
        .expect("the node stops without an error");
    drop(nobody);
}

#[tokio::test]
async fn a_collector_address_with_https_is_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut command = grapevine();
    command.env("OTEL_EXPORTER_OTLP_ENDPOINT", "https://127.0.0.1:1");
    command.args([
        "serve",
        "--name",
        "ann",
        "--http",
        "127.0.0.1:0",
        "--peer",
        "127.0.0.1:0",
    ]);
    let ended = run(command.arg("--data").arg(directory.path().join("ann")));
    assert_eq!(ended.status.code(), Some(1));
    let error_message = error_message(&ended);
    assert!(error_message.contains("http://"), "{error_message}");
}
