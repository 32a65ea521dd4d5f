//! Requests from web pages: an allowed origin may read the responses, others may not.

use crate::support::{
    responses::{expect, send},
    server::TestServer,
};

const ALLOWED: &str = "https://a.example";
const OTHER: &str = "https://b.example";

#[tokio::test]
async fn a_page_of_an_allowed_origin_counts_a_visit_with_one_request() {
    let server = TestServer::start().await;
    let count = async |origin: &str| {
        let request = server.request("POST", "/v1/counters/visits/increment");
        send(request.header("Origin", origin)).await
    };
    let counted = count(ALLOWED).await;
    assert_eq!(counted.headers()["access-control-allow-origin"], ALLOWED);
    assert_eq!(counted.headers()["vary"], "Origin");
    let exposed = counted.headers()["access-control-expose-headers"]
        .to_str()
        .expect("ASCII");
    assert!(exposed.contains("Grapevine-Token"), "{exposed}");
    assert_eq!(expect(counted, 200).await["value"], 1);
    let other = count(OTHER).await;
    assert!(!other.headers().contains_key("access-control-allow-origin"));
    let problem = server
        .request("GET", "/v1/kv/none")
        .header("Origin", ALLOWED);
    let problem = send(problem).await;
    assert_eq!(problem.headers()["access-control-allow-origin"], ALLOWED);
    assert_eq!(problem.status().as_u16(), 404);
}

#[tokio::test]
async fn a_preflight_request_is_answered() {
    let server = TestServer::start().await;
    let call = async |origin: &str| {
        let request = server.request("OPTIONS", "/v1/kv/a");
        let request = request.header("Origin", origin);
        send(request.header("Access-Control-Request-Method", "PUT")).await
    };
    let allowed = call(ALLOWED).await;
    assert_eq!(allowed.status().as_u16(), 204);
    assert_eq!(allowed.headers()["access-control-allow-origin"], ALLOWED);
    let methods = allowed.headers()["access-control-allow-methods"]
        .to_str()
        .expect("ASCII");
    assert!(methods.contains("PUT"), "{methods}");
    let headers = allowed.headers()["access-control-allow-headers"]
        .to_str()
        .expect("ASCII");
    assert!(headers.contains("Idempotency-Key"), "{headers}");
    let refused = call(OTHER).await;
    assert!(
        !refused
            .headers()
            .contains_key("access-control-allow-origin")
    );
}
