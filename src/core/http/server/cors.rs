//! Cross-origin requests (the Fetch standard, section 3.3): which web pages may call this node from
//! a browser.
//!
//! Off unless a setting names origins. This protects only against web pages: other programs ignore
//! it.
//!
//! The layer of `tower-http` 0.7 does not fit. It responds to every `OPTIONS` itself, also to that
//! of `CardDAV`, and lists the exposed headers in every response.

use std::net::IpAddr;

use axum::{
    body::Body,
    http::{
        HeaderMap, HeaderValue, Method, StatusCode,
        header::{
            ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
            ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
            ACCESS_CONTROL_REQUEST_METHOD, HOST, ORIGIN, VARY,
        },
    },
    response::Response,
};

use crate::request::header_lookup;

/// Any origin.
const ANY: &str = "*";
const METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, POST, PUT, PATCH, DELETE");
const REQUEST_HEADERS: HeaderValue = HeaderValue::from_static(
    "Authorization, Content-Type, If-Match, If-None-Match, Idempotency-Key, Grapevine-Token, \
     Grapevine-Lease, Grapevine-Fencing-Token, Grapevine-Write-Concern, Grapevine-Skip-Damaged, \
     Grapevine-File-Key, Last-Event-ID, X-Request-Id, Accept, Prefer, traceparent, tracestate",
);
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "ETag, Location, Retry-After, Allow, Grapevine-Token, Grapevine-Expires, Grapevine-Version, \
     Idempotent-Replayed, WWW-Authenticate, X-Request-Id, Content-Disposition, Accept-Encoding, \
     Grapevine-Api",
);
/// How long a browser may cache the response to a preflight request, in seconds.
const MAX_AGE_S: HeaderValue = HeaderValue::from_static("86400");

/// The origins whose pages may call this node.
#[derive(Debug, Default)]
pub(crate) struct Cors {
    origins: Vec<String>,
}

impl Cors {
    pub(crate) const fn new(origins: Vec<String>) -> Self {
        Self { origins }
    }

    /// Returns the value of `Access-Control-Allow-Origin`, or `None` if the origin is not allowed
    /// or the request has none. `allows_this_machine` says whether pages on loopback are allowed.
    pub(crate) fn allowed(
        &self,
        headers: &HeaderMap,
        allows_this_machine: impl FnOnce() -> bool,
    ) -> Option<HeaderValue> {
        let origin = header_lookup::first(headers, &ORIGIN)?;
        if self.origins.iter().any(|allowed| allowed == ANY) {
            return Some(HeaderValue::from_static(ANY));
        }
        let known = self
            .origins
            .iter()
            .any(|allowed| allowed.as_bytes() == origin.as_bytes());
        (known || (is_on_this_machine(headers) && allows_this_machine())).then(|| origin.clone())
    }

    /// Returns true if the name in `Host` is known to be this node's: an IP address, a name without
    /// a dot (`localhost`, an nginx `upstream`) or the host of an allowed origin. An attacker can
    /// make any other name point here (DNS rebinding). Browsers always send `Host`.
    pub(crate) fn knows_host(&self, headers: &HeaderMap) -> bool {
        let Some(host) = headers.get(HOST) else {
            return true;
        };
        // A `Host` header has no user name.
        let host = match host.to_str() {
            Ok(host) if !host.is_empty() && !host.contains('@') => without_port(host),
            _ => return false,
        };
        let is_of = |origin: &String| {
            origin == ANY
                || origin_host(origin).is_some_and(|allowed| allowed.eq_ignore_ascii_case(host))
        };
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        (!host.is_empty() && host.bytes().all(is_plain))
            || ip_address(host).is_some()
            || self.origins.iter().any(is_of)
    }

    /// Returns the response to a preflight request, or `None` if the request is not one.
    pub(crate) fn preflight(
        &self,
        method: &Method,
        headers: &HeaderMap,
        allowed: Option<HeaderValue>,
    ) -> Option<Response> {
        if method != Method::OPTIONS || !headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
            return None;
        }
        if self.origins.is_empty() && allowed.is_none() {
            return None;
        }
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        if let Some(allowed) = allowed {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
            headers.insert(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
            headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, REQUEST_HEADERS);
            headers.insert(ACCESS_CONTROL_MAX_AGE, MAX_AGE_S);
        }
        headers.append(VARY, HeaderValue::from_static("Origin"));
        Some(response)
    }

    /// Adds the headers that let the page of the origin `allowed` read the response.
    pub(crate) fn put(&self, allowed: Option<HeaderValue>, headers: &mut HeaderMap) {
        if self.origins.is_empty() && allowed.is_none() {
            return;
        }
        headers.append(VARY, HeaderValue::from_static("Origin"));
        if let Some(allowed) = allowed {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        }
    }
}

/// Returns true if a page of the machine on which the browser runs asks a node on that machine: a
/// page of another node, or one that somebody is developing. Browsers do not let a page choose
/// `Origin` and `Host`.
fn is_on_this_machine(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name)?.to_str().ok();
    text(ORIGIN).and_then(origin_host).is_some_and(is_local)
        && text(HOST).map(without_port).is_some_and(is_local)
}

/// Returns true for a host, without a port, that always stands for the client's own machine.
pub(super) fn is_local(host: &str) -> bool {
    host == "localhost" || ip_address(host).is_some_and(|address| address.is_loopback())
}

fn origin_host(origin: &str) -> Option<&str> {
    Some(without_port(origin.split_once("://")?.1))
}

pub(super) fn without_port(authority: &str) -> &str {
    let before_digits = authority.trim_end_matches(|character: char| character.is_ascii_digit());
    before_digits.strip_suffix(':').unwrap_or(authority)
}

/// Parses a host that is an IP address. One of version 6 is in brackets.
fn ip_address(host: &str) -> Option<IpAddr> {
    let bracketed = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    bracketed.unwrap_or(host).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_of_the_same_machine_may_use_a_node_on_loopback() {
        let allows = |origin: &'static str, host: &'static str| {
            let origin = HeaderValue::from_static(origin);
            let host = HeaderValue::from_static(host);
            let headers = HeaderMap::from_iter([(ORIGIN, origin), (HOST, host)]);
            Cors::default().allowed(&headers, || true).is_some()
        };
        for origin in [
            "http://localhost:8000",
            "http://127.0.0.1:7802",
            "https://[::1]",
        ] {
            assert!(allows(origin, "127.0.0.1:7801"), "{origin}");
            assert!(!allows(origin, "192.0.2.7:7801"), "{origin}");
        }
        for origin in [
            "null",
            "http://localhost.evil.example",
            "http://192.0.2.7:7801",
            "http://a@localhost.evil",
        ] {
            assert!(!allows(origin, "localhost:7801"), "{origin}");
        }
    }

    #[test]
    fn addresses_names_without_a_dot_and_hosts_of_origins_are_known() {
        let cors = Cors::new(vec!["https://book.example:8443".to_owned()]);
        let knows = |cors: &Cors, host: &'static str| {
            let headers = HeaderMap::from_iter([(HOST, HeaderValue::from_static(host))]);
            cors.knows_host(&headers)
        };
        for host in [
            "127.0.0.1:7801",
            "192.0.2.7",
            "[::1]:7801",
            "localhost:7801",
            "LOCALHOST",
            "grapevine",
            "book.example",
        ] {
            assert!(knows(&cors, host), "{host}");
        }
        for host in [
            "evil.example:7801",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "a@b@c",
            "",
        ] {
            assert!(!knows(&cors, host), "{host}");
        }
        assert!(cors.knows_host(&HeaderMap::new()));
        assert!(knows(&Cors::new(vec![ANY.to_owned()]), "any.example"));
    }
}
