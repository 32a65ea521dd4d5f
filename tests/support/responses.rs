//! Sends requests and checks their responses.

use reqwest::{RequestBuilder, Response, StatusCode};
use serde_json::Value;

pub const NO_CONTENT: StatusCode = StatusCode::NO_CONTENT;

pub async fn send(request: RequestBuilder) -> Response {
    request.send().await.expect("the server answers")
}

pub async fn body(response: Response) -> Value {
    response.json().await.expect("the response is JSON")
}

/// Returns the body of a response, which must have `status`.
pub async fn expect(response: Response, status: u16) -> Value {
    let actual = response.status();
    let text = response.text().await.expect("the response is text");
    assert_eq!(actual.as_u16(), status, "{text}");
    if text.is_empty() {
        return Value::Null;
    }
    serde_json::from_str(&text).expect("the response is JSON")
}

/// Checks that the response is a problem with `status` about `field`, and returns it.
pub async fn expect_problem(response: Response, status: u16, field: Option<&str>) -> Value {
    let content_type = response.headers().get("content-type").cloned();
    let problem = expect(response, status).await;
    assert_eq!(
        content_type.expect("a problem has a content type"),
        "application/problem+json"
    );
    let kind = problem["type"].as_str().expect("a problem has a type");
    assert!(kind.starts_with("urn:problem-type:grapevine:"), "{problem}");
    assert_eq!(problem["status"], status, "{problem}");
    assert!(problem["title"].is_string(), "{problem}");
    assert!(problem["detail"].is_string(), "{problem}");
    assert_eq!(
        problem.get("field").and_then(Value::as_str),
        field,
        "{problem}"
    );
    problem
}

pub fn etag(response: &Response) -> String {
    let tag = response.headers().get("etag").expect("a tag");
    tag.to_str().expect("a tag is ASCII").to_owned()
}

/// Returns the session token of a response.
pub fn token(response: &Response) -> String {
    let token = response.headers().get("grapevine-token").expect("a token");
    token.to_str().expect("a token is ASCII").to_owned()
}
