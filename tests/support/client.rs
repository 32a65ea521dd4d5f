//! An HTTP client for a node, as a user's program would be.

use std::time::Duration;

use reqwest::{Client, Method, Response, StatusCode};
use serde_json::{Value, json};

/// The longest time that a request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// An HTTP client that ignores the proxy variables of the person who runs the tests.
pub fn http_client() -> Client {
    let client = Client::builder().no_proxy().build();
    client.expect("the client can be built")
}

/// The reason why a request did not succeed, as a user's program would see it.
#[derive(Debug)]
pub struct RequestError(pub String);

/// A node, by its address.
#[derive(Clone, Debug)]
pub struct NodeClient {
    url: String,
    http: Client,
}

impl NodeClient {
    pub fn new(url: impl Into<String>) -> Self {
        let http = Client::builder()
            .timeout(REQUEST_TIMEOUT)
            .no_proxy()
            .build()
            .expect("the client can be built");
        Self {
            url: url.into(),
            http,
        }
    }

    /// Sends a request and returns its response, whatever the status.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<(&str, Vec<u8>)>,
    ) -> Result<Response, RequestError> {
        let mut request = self.http.request(method, format!("{}{path}", self.url));
        if let Some((content_type, bytes)) = body {
            request = request.header("content-type", content_type).body(bytes);
        }
        request
            .send()
            .await
            .map_err(|error| RequestError(format!("{path}: {error:?}")))
    }

    /// Sends a request and returns the body of a successful answer.
    pub async fn bytes(
        &self,
        method: Method,
        path: &str,
        body: Option<(&str, Vec<u8>)>,
    ) -> Result<Vec<u8>, RequestError> {
        let response = self.send(method, path, body).await?;
        let status = response.status();
        let bytes = response
            .bytes()
            .await
            .map_err(|error| RequestError(format!("{path}: {error:?}")))?;
        if status.is_success() {
            return Ok(bytes.to_vec());
        }
        let text = String::from_utf8_lossy(&bytes);
        Err(RequestError(format!("{path}: {status}: {text}")))
    }

    /// Sends a request with JSON and returns the JSON of a successful answer.
    pub async fn json(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, RequestError> {
        let merge_patch = method == Method::PATCH;
        let body = body.map(|body| {
            let content_type = if merge_patch {
                "application/merge-patch+json"
            } else {
                "application/json"
            };
            (content_type, body.to_string().into_bytes())
        });
        let bytes = self.bytes(method, path, body).await?;
        serde_json::from_slice(&bytes).map_err(|error| RequestError(format!("{path}: {error}")))
    }

    pub async fn get(&self, path: &str) -> Result<Value, RequestError> {
        self.json(Method::GET, path, None).await
    }

    pub async fn put_kv(&self, key: &str, value: &str) -> Result<(), RequestError> {
        let body = Some(("text/plain", value.as_bytes().to_vec()));
        self.bytes(Method::PUT, &format!("/v1/kv/{key}"), body)
            .await
            .map(drop)
    }

    /// Returns `None` if the key does not exist.
    pub async fn get_kv(&self, key: &str) -> Result<Option<String>, RequestError> {
        let path = format!("/v1/kv/{key}");
        let response = self.send(Method::GET, &path, None).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let response = response
            .error_for_status()
            .map_err(|error| RequestError(format!("{path}: {error}")))?;
        let text = response
            .text()
            .await
            .map_err(|error| RequestError(format!("{path}: {error}")))?;
        Ok(Some(text))
    }

    pub async fn increment(&self, counter: &str, by: u64) -> Result<(), RequestError> {
        self.json(
            Method::POST,
            &format!("/v1/counters/{counter}/increment"),
            Some(json!({ "by": by })),
        )
        .await
        .map(drop)
    }

    pub async fn decrement(&self, counter: &str, by: u64) -> Result<(), RequestError> {
        self.json(
            Method::POST,
            &format!("/v1/counters/{counter}/increment"),
            Some(json!({ "by": -i128::from(by) })),
        )
        .await
        .map(drop)
    }

    /// Increments with an idempotency key.
    pub async fn increment_keyed(
        &self,
        counter: &str,
        key: &str,
        by: u64,
    ) -> Result<(), RequestError> {
        let path = format!("/v1/counters/{counter}/increment");
        let request = self.http.post(format!("{}{path}", self.url));
        let request = request.header("idempotency-key", key);
        let response = request.json(&json!({ "by": by })).send().await;
        response
            .and_then(Response::error_for_status)
            .map(drop)
            .map_err(|error| RequestError(format!("{path}: {error:?}")))
    }

    /// Sets the external count of `writer`.
    pub async fn tally(&self, counter: &str, writer: &str, value: u64) -> Result<(), RequestError> {
        let path = format!("/v1/counters/{counter}/tallies/{writer}");
        let body = Some(json!({ "value": value }));
        self.json(Method::PUT, &path, body).await.map(drop)
    }

    pub async fn reset(&self, counter: &str) -> Result<(), RequestError> {
        let path = format!("/v1/counters/{counter}/reset");
        self.json(Method::POST, &path, None).await.map(drop)
    }

    pub async fn delete_counter(&self, counter: &str) -> Result<(), RequestError> {
        let path = format!("/v1/counters/{counter}");
        self.bytes(Method::DELETE, &path, None).await.map(drop)
    }

    pub async fn counter(&self, counter: &str) -> Result<i64, RequestError> {
        let path = format!("/v1/counters/{counter}");
        let response = self.get(&path).await?;
        response["value"]
            .as_i64()
            .ok_or_else(|| RequestError(format!("{path}: {response}")))
    }

    /// Creates a contact and returns its id.
    pub async fn create_contact(&self, contact: Value) -> Result<String, RequestError> {
        let response = self
            .json(Method::POST, "/v1/contacts", Some(contact))
            .await?;
        response["id"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| RequestError(format!("no id in {response}")))
    }

    pub async fn patch_contact(&self, id: &str, patch: Value) -> Result<Value, RequestError> {
        self.json(Method::PATCH, &format!("/v1/contacts/{id}"), Some(patch))
            .await
    }

    pub async fn delete_contact(&self, id: &str) -> Result<(), RequestError> {
        self.bytes(Method::DELETE, &format!("/v1/contacts/{id}"), None)
            .await
            .map(drop)
    }

    pub async fn contact(&self, id: &str) -> Result<Value, RequestError> {
        self.get(&format!("/v1/contacts/{id}")).await
    }

    /// Returns the items on all pages of a list.
    pub async fn whole_list(&self, path: &str) -> Result<Vec<Value>, RequestError> {
        let mut items = Vec::new();
        let mut cursor: Option<String> = None;
        loop {
            let separator = if path.contains('?') { '&' } else { '?' };
            let page = match &cursor {
                Some(cursor) => format!("{path}{separator}cursor={cursor}"),
                None => path.to_owned(),
            };
            let response = self.get(&page).await?;
            let page = response["items"]
                .as_array()
                .ok_or_else(|| RequestError(format!("{path}: no items in {response}")))?;
            items.extend(page.iter().cloned());
            match response["next"].as_str() {
                Some(next) => cursor = Some(next.to_owned()),
                None => return Ok(items),
            }
        }
    }
}
