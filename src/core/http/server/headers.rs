//! The limit on the headers of a request, and the security headers that every response has.
//!
//! Clients choose the bytes and the content type of stored values, so a value can be HTML or a
//! script. With these headers, a browser shows it in a sandbox without scripts, forms or an origin.
//! The browser does not guess another type, and pages of other origins cannot load the value.

use axum::http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{
        CACHE_CONTROL, CONTENT_SECURITY_POLICY, ETAG, STRICT_TRANSPORT_SECURITY,
        X_CONTENT_TYPE_OPTIONS,
    },
};

use crate::request::header_lookup;

/// The maximum size in bytes of the request line and headers together. hyper also allows at most
/// 100 headers.
pub(super) const MAX_HEADER_BYTES: usize = 32 * 1_024;

/// With this header, a client can tell a node's response from the page of a firewall.
const API: HeaderName = HeaderName::from_static("grapevine-api");
const API_VERSION: HeaderValue = HeaderValue::from_static("1");
const NOSNIFF: HeaderValue = HeaderValue::from_static("nosniff");
/// Nothing is loaded, framed or run.
const NOTHING: HeaderValue =
    HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'; sandbox");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
const SAME_ORIGIN: HeaderValue = HeaderValue::from_static("same-origin");
/// A response with an entity tag may be cached, but must be revalidated each time.
const REVALIDATE: HeaderValue = HeaderValue::from_static("private, no-cache");
pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
/// Two years. Without `includeSubDomains`, because this node cannot decide for other services of
/// the host.
const TLS_ONLY: HeaderValue = HeaderValue::from_static("max-age=63072000");

/// Returns true if a request says `no-store`. The response repeats that, because the HTTP cache of a
/// phone may look only there.
pub(crate) fn forbids_storing(request: &HeaderMap) -> bool {
    request.get(CACHE_CONTROL) == Some(&NO_STORE)
}

/// Adds the headers to a response. Values that the handler set stay.
pub(crate) fn add_security_headers(headers: &mut HeaderMap, sends_hsts: bool) {
    headers.insert(API, API_VERSION);
    headers.insert(X_CONTENT_TYPE_OPTIONS, NOSNIFF);
    headers.insert(RESOURCE_POLICY, SAME_ORIGIN);
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(NOTHING);
    let has_tag = header_lookup::contains(headers, &ETAG);
    let cache = if has_tag { REVALIDATE } else { NO_STORE };
    headers.entry(CACHE_CONTROL).or_insert(cache);
    if sends_hsts {
        headers.insert(STRICT_TRANSPORT_SECURITY, TLS_ONLY);
    }
}
