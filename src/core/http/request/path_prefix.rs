//! The path under which a proxy serves this node, such as `/gv`.
//!
//! The proxy removes it from each request, and names it in `X-Forwarded-Prefix`. Anyone may send
//! this header, because it only changes paths in the sender's own response, and never the host.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header::LOCATION};

use crate::request::header_lookup;

const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const MAX_PREFIX_BYTES: usize = 128;

/// Returns what belongs in front of an absolute path in the response, without a slash at its end.
///
/// It is empty unless all segments have only unreserved characters (RFC 3986, section 2.3), so it
/// needs no escaping in headers, XML or JSON.
#[must_use]
pub fn path_prefix(headers: &HeaderMap) -> &str {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    let is_segment =
        |text: &str| !matches!(text, "" | "." | "..") && text.bytes().all(is_unreserved);
    header_lookup::first(headers, &FORWARDED_PREFIX)
        .and_then(|value| value.to_str().ok())
        .map(|prefix| prefix.trim_end_matches('/'))
        .filter(|prefix| prefix.starts_with('/') && prefix.len() <= MAX_PREFIX_BYTES)
        .filter(|prefix| prefix.split('/').skip(1).all(is_segment))
        .unwrap_or_default()
}

/// Adds the path at which a program has mounted the API to the prefix of a request.
pub(crate) fn extend_prefix(headers: &mut HeaderMap, mount_path: &str) {
    if let Ok(prefix) = HeaderValue::try_from([path_prefix(headers), mount_path].concat()) {
        headers.insert(FORWARDED_PREFIX, prefix);
    }
}

/// Puts `prefix` in front of the `Location` of a response, if that is an absolute path.
pub(crate) fn prefix_location(prefix: &str, headers: &mut HeaderMap) {
    if !prefix.is_empty()
        && let Some(location) = headers.get_mut(LOCATION)
        && location.as_bytes().starts_with(b"/")
    {
        let path = [prefix.as_bytes(), location.as_bytes()].concat();
        *location = HeaderValue::try_from(path).expect("both parts are from header values");
    }
}
