//! Requests from web pages: an allowed origin may read the responses, others may not.

use reqwest::Response;
use serde_json::Value;

use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

const ALLOWED: &str = "https://a.example";
const OTHER: &str = "https://b.example";

#[tokio::test]
async fn a_page_of_an_allowed_origin_counts_a_visit_with_one_request() {
    let server = TestNode::start_api().await;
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
    assert!(exposed.contains("Grapevine-Api"), "{exposed}");
    assert_eq!(counted.headers()["grapevine-api"], "1");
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
    let server = TestNode::start_api().await;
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

#[tokio::test]
async fn a_page_may_use_each_header_of_the_api_description() {
    let server = TestNode::start_api().await;
    let description = expect(server.get("/openapi.json").await, 200).await;
    let mut allowed = vec!["Authorization", "Content-Type", "traceparent"];
    let mut exposed = vec!["Content-Disposition", "WWW-Authenticate", "X-Request-Id"];
    for operation in members(&description["paths"]).flat_map(members) {
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            if parameter["in"] == "header" {
                allowed.push(parameter["name"].as_str().expect("a name"));
            }
        }
        for response in members(&operation["responses"]) {
            if let Some(headers) = response["headers"].as_object() {
                exposed.extend(headers.keys().map(String::as_str));
            }
        }
    }
    assert!(allowed.contains(&"If-Match") && exposed.contains(&"ETag"));

    let request = |method: &str| server.request(method, "/v1/kv").header("Origin", ALLOWED);
    let preflight = send(request("OPTIONS").header("Access-Control-Request-Method", "GET")).await;
    assert_lists(&preflight, "access-control-allow-headers", &allowed);
    let response = send(request("GET")).await;
    assert_lists(&response, "access-control-expose-headers", &exposed);
}

fn members(object: &Value) -> impl Iterator<Item = &Value> {
    object
        .as_object()
        .into_iter()
        .flat_map(serde_json::Map::values)
}

fn assert_lists(response: &Response, header: &str, names: &[&str]) {
    let list = response.headers()[header].to_str().expect("ASCII");
    for name in names {
        let is_listed = list.split(", ").any(|item| item.eq_ignore_ascii_case(name));
        assert!(is_listed, "{header} lacks {name}");
    }
}
