//! An HTTP request: path, parameters, headers (tags, idempotency keys, content types), cursors, and
//! every kind of body.
//!
//! The input has the form `METHOD target`, header lines, an empty line, and the body.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    body::Body,
    http::{HeaderName, HeaderValue, Method, Request, StatusCode, Uri},
};
use grapevine_carddav::CardDav;
use grapevine_contacts::{Contacts, STORE_HOOKS, SortLocale};
use grapevine_http::{HttpLimits, HttpState, InProcessApi};
use grapevine_service::{Service, ServiceOptions};
use grapevine_store::{Store, StoreOptions};
use grapevine_test_support::nodes::FakeCluster;
use grapevine_util::clock::SystemClock;

const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream");

const MAX_BODY_BYTES: usize = 64 * 1024;
const MAX_RESPONSE_BYTES: usize = 64 * 1024 * 1024;

/// A server without a socket, shared by all inputs.
struct Server {
    runtime: tokio::runtime::Runtime,
    api: InProcessApi,
    _directory: tempfile::TempDir,
}

fn server() -> &'static Server {
    static SERVER: OnceLock<Server> = OnceLock::new();
    SERVER.get_or_init(|| {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let options = StoreOptions::new(directory.path(), STORE_HOOKS);
        let store = Store::open(options, Arc::new(SystemClock)).expect("a new store opens");
        let limits = HttpLimits {
            max_body_bytes: MAX_BODY_BYTES,
            request_timeout: Duration::from_secs(10),
            ..HttpLimits::default()
        };
        let options = ServiceOptions {
            features: vec![grapevine_contacts::FEATURE, grapevine_carddav::FEATURE],
            token_wait: Duration::ZERO,
            ..ServiceOptions::default()
        };
        let service = Service::new(store, Arc::new(FakeCluster::default()), options);
        let mut state = HttpState::new(Arc::new(service), limits);
        state.spool = directory.path().into();
        let contacts = Contacts::new(
            Arc::clone(&state.service),
            SortLocale::default(),
            directory.path(),
        );
        let cards = CardDav::new(Arc::clone(&state.service), true);
        let routes = vec![
            grapevine_contacts::http::routes(Arc::new(contacts)),
            grapevine_carddav::http::routes(Arc::new(cards)),
            grapevine_web::http::routes(),
        ];
        Server {
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("the runtime starts"),
            api: InProcessApi::new(state, routes),
            _directory: directory,
        }
    })
}

pub(super) fn run(bytes: &[u8]) {
    let Some(request) = request(bytes) else {
        return;
    };
    let summary = format!("{} {}", request.method(), request.uri());
    let Server { runtime, api, .. } = server();
    let (status, body) = runtime.block_on(async {
        let response = api.respond(request).await;
        let status = response.status();
        if response.headers().get("content-type") == Some(&EVENTS) {
            // A stream of events never ends.
            return (status, axum::body::Bytes::new());
        }
        let body = axum::body::to_bytes(response.into_body(), MAX_RESPONSE_BYTES).await;
        (status, body.expect("the response is complete"))
    });
    assert_ne!(status, StatusCode::INTERNAL_SERVER_ERROR, "{summary}");
    let text = String::from_utf8_lossy(&body);
    assert!(!text.contains("panicked"), "{summary}: {text}");
}

fn request(bytes: &[u8]) -> Option<Request<Body>> {
    let (mut head, body) = match bytes.windows(2).position(|pair| pair == b"\n\n") {
        Some(end) => (&bytes[..end], &bytes[end + 2..]),
        None => (bytes, &[][..]),
    };
    let mut line = || {
        let end = head.iter().position(|byte| *byte == b'\n');
        let line = &head[..end.unwrap_or(head.len())];
        head = end.map_or(&[][..], |end| &head[end + 1..]);
        line
    };
    let first = line();
    let space = first.iter().position(|byte| *byte == b' ')?;
    let mut request = Request::new(Body::from(body.to_vec()));
    *request.method_mut() = Method::from_bytes(&first[..space]).ok()?;
    *request.uri_mut() = Uri::try_from(&first[space + 1..]).ok()?;
    // This request would wait.
    if request.uri().path().ends_with("/convergence") {
        return None;
    }
    loop {
        let header = line();
        if header.is_empty() {
            return Some(request);
        }
        let colon = header.iter().position(|byte| *byte == b':')?;
        let name = HeaderName::from_bytes(&header[..colon]).ok()?;
        let value = HeaderValue::from_bytes(header[colon + 1..].trim_ascii()).ok()?;
        request.headers_mut().append(name, value);
    }
}
