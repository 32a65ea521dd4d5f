//! The id of a request. It is in a problem response and in log lines about the request. The header
//! `X-Request-Id` of the response has it if the request had one, or if it failed.
//!
//! An id from the client or a proxy is kept if it is short and plain; otherwise the node makes one.
//! It is turned into text only when needed, so a successful request pays almost nothing for it.

use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use grapevine_service::RequestId;

use crate::request::header_lookup;

/// The header that carries the id.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// The maximum number of characters of an id that a client sends.
const MAX_REQUEST_ID_CHARS: usize = 64;
/// The step between two ids. It is odd, so all 2^64 numbers are used before one repeats, and large,
/// so two ids do not look alike.
const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

tokio::task_local! {
    /// The id of the request that this task answers.
    pub(crate) static CURRENT: RequestId;
}

/// Returns the id of the request that this task answers, if there is one.
pub(crate) fn current() -> Option<String> {
    CURRENT.try_with(ToString::to_string).ok()
}

/// Adds an id to the headers of a response.
pub(crate) fn put(id: &str, headers: &mut HeaderMap) {
    if let Ok(value) = HeaderValue::try_from(id) {
        headers.insert(REQUEST_ID, value);
    }
}

/// Makes request ids.
#[derive(Debug)]
pub(crate) struct RequestIds(AtomicU64);

impl Default for RequestIds {
    /// Starts at a random number, so that two nodes do not make the same ids.
    fn default() -> Self {
        Self(AtomicU64::new(rand::random()))
    }
}

impl RequestIds {
    /// Returns the id of a request with these headers.
    pub(crate) fn for_request(&self, headers: &HeaderMap) -> RequestId {
        match header_lookup::first(headers, &REQUEST_ID).map(HeaderValue::to_str) {
            Some(Ok(id)) if is_plain(id.as_bytes()) => RequestId::Given(id.into()),
            Some(_) | None => RequestId::Generated(self.0.fetch_add(STEP, Ordering::Relaxed)),
        }
    }
}

/// Returns true if an id is safe in log lines and headers.
fn is_plain(id: &[u8]) -> bool {
    let plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.:/+=".contains(byte);
    (1..=MAX_REQUEST_ID_CHARS).contains(&id.len()) && id.iter().all(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_with_unsafe_characters_is_replaced() {
        let ids = RequestIds::default();
        let mut headers = HeaderMap::new();
        let mut for_request = |text: &[u8]| {
            let value = HeaderValue::from_bytes(text).expect("the bytes are valid in a header");
            headers.insert(REQUEST_ID, value);
            ids.for_request(&headers)
        };
        assert_eq!(for_request(b"trace-7:a/b").to_string(), "trace-7:a/b");
        for bad in [
            &b""[..],
            b"a b",
            b"a\"b",
            b"a\tb",
            "\u{fc}".as_bytes(),
            &[b'x'; 65],
        ] {
            let id = for_request(bad);
            assert!(matches!(id, RequestId::Generated(_)), "{bad:?}");
            assert_eq!(id.to_string().len(), 16);
        }
        assert_ne!(for_request(b" "), for_request(b" "));
    }
}
