//! Looks for headers that most requests do not have.
//!
//! A request has few headers, so comparing their names costs less than hashing the wanted one.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header::UPGRADE};

/// A header that may have only one value has several.
pub(crate) struct RepeatedHeader;

#[inline]
pub(crate) fn contains(headers: &HeaderMap, name: &HeaderName) -> bool {
    headers.keys().any(|key| key == name)
}

/// Returns the first value of a header.
#[inline]
pub(crate) fn first<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a HeaderValue> {
    contains(headers, name).then(|| &headers[name])
}

/// Returns the only value of a header. It is empty if it is not visible ASCII.
#[inline]
pub(crate) fn single<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> Result<Option<&'a str>, RepeatedHeader> {
    match first(headers, name) {
        Some(_) if headers.get_all(name).iter().count() > 1 => Err(RepeatedHeader),
        value => Ok(value.map(|value| value.to_str().unwrap_or_default())),
    }
}

/// Returns true if a request asks for a WebSocket. The server ignores other upgrades, such as the
/// `h2c` that Java offers (RFC 9110, section 7.8).
pub(crate) fn is_websocket_upgrade(headers: &HeaderMap) -> bool {
    first(headers, &UPGRADE)
        .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"websocket"))
}
