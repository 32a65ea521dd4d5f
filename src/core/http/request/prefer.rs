//! The header `Prefer` (RFC 7240). A node knows the preference `return`, and ignores all others.

use axum::http::{HeaderMap, HeaderName};
use grapevine_service::ReturnPreference;

const PREFER: HeaderName = HeaderName::from_static("prefer");

/// Reads the preference `return`. If a request has it several times, the first one counts.
pub(super) fn read(headers: &HeaderMap) -> ReturnPreference {
    let lines = headers.get_all(PREFER).into_iter();
    let preferences = lines.flat_map(|line| split(line.to_str().unwrap_or_default()));
    let value = preferences
        .filter_map(|preference| preference.split(';').next()?.split_once('='))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("return"));
    match value.map(|(_, value)| value.trim()) {
        Some("minimal" | "\"minimal\"") => ReturnPreference::Minimal,
        _ => ReturnPreference::Representation,
    }
}

/// Splits a list at the commas that are outside of quoted strings.
fn split(list: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    list.split(move |character| {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == ',' && !is_quoted
    })
}
