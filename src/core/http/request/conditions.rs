//! Entity tags and conditional requests (RFC 9110, sections 8.8.3 and 13), as headers.

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use grapevine_crdt::raw::Fence;
use grapevine_service::{Preconditions, ServiceError, Tag, Tags};
use percent_encoding::percent_decode_str;
use serde::Serialize;

use super::body::{empty, json_bytes, to_json};
use crate::problem::Problem;

/// The lease under which a request writes.
const LEASE: HeaderName = HeaderName::from_static("grapevine-lease");
const FENCING_TOKEN: HeaderName = HeaderName::from_static("grapevine-fencing-token");
/// The maximum number of tags in one condition.
const MAX_TAGS: usize = 64;

/// Reads the preconditions of a request.
pub fn read(headers: &HeaderMap) -> Result<Preconditions, ServiceError> {
    let is_condition = |name| name == header::IF_MATCH || name == header::IF_NONE_MATCH;
    if !headers.keys().any(is_condition) {
        return Ok(Preconditions::default());
    }
    let text = |name: HeaderName| {
        headers.get(&name)?;
        let values = headers.get_all(name).iter();
        // A value that is not ASCII becomes `?`, which is refused as a list of tags.
        let texts: Vec<&str> = values.map(|value| value.to_str().unwrap_or("?")).collect();
        Some(texts.join(","))
    };
    read_texts(text(header::IF_MATCH), text(header::IF_NONE_MATCH))
}

/// Reads preconditions from the texts that the headers would have.
pub(crate) fn read_texts(
    if_match: Option<String>,
    if_none_match: Option<String>,
) -> Result<Preconditions, ServiceError> {
    let read = |name, text: Option<String>| text.map(|text| read_tags(&name, &text)).transpose();
    Ok(Preconditions {
        if_match: read(header::IF_MATCH, if_match)?,
        if_none_match: read(header::IF_NONE_MATCH, if_none_match)?,
        lease: None,
    })
}

/// Reads the lease under which a request writes, if it names one.
pub(crate) fn lease(headers: &HeaderMap) -> Result<Option<Fence>, ServiceError> {
    if !headers
        .keys()
        .any(|name| name == LEASE || name == FENCING_TOKEN)
    {
        return Ok(None);
    }
    let text = |name: HeaderName| Some(headers.get(name)?.to_str().unwrap_or(""));
    let lease = text(LEASE);
    let token = text(FENCING_TOKEN);

    let name = lease.map(|name| percent_decode_str(name).decode_utf8());
    let Some(Ok(name)) = name else {
        let detail = "must be the name of the lease, with %XX for each byte that is no visible ASCII character";
        return Err(ServiceError::malformed("Grapevine-Lease", detail));
    };
    let Some(token) = token.and_then(|token| token.parse().ok()) else {
        let detail = "must be the fencing token that the holder of the lease got";
        return Err(ServiceError::malformed("Grapevine-Fencing-Token", detail));
    };
    Ok(Some(Fence::new(name.into_owned(), token)))
}

fn read_tags(name: &HeaderName, text: &str) -> Result<Tags, ServiceError> {
    let malformed = || {
        let detail = "must be `*` or a list of quoted entity tags, such as \"a\", \"b\"";
        ServiceError::malformed(name.as_str(), detail)
    };
    let mut rest = text.trim();
    if rest == "*" {
        return Ok(Tags::Any);
    }
    let mut tags = Vec::new();
    while !rest.is_empty() {
        // A list may have empty elements (RFC 9110, section 5.6.1.2).
        if let Some(more) = rest.strip_prefix(',') {
            rest = more.trim_start();
            continue;
        }
        // A proxy weakens a tag when it compresses. Our tags name the stored data, and not the bytes
        // of a response, so such a tag is still exact, although RFC 9110 would let it match no write.
        let quoted = rest.strip_prefix("W/").unwrap_or(rest);
        let opaque = quoted.strip_prefix('"').ok_or_else(malformed)?;
        let (tag, after) = opaque.split_once('"').ok_or_else(malformed)?;
        if tags.len() == MAX_TAGS {
            let detail = format!("at most {MAX_TAGS} entity tags are allowed");
            return Err(ServiceError::malformed(name.as_str(), detail));
        }
        tags.push(tag.to_owned());
        rest = after.trim_start();
        if !rest.is_empty() && !rest.starts_with(',') {
            return Err(malformed());
        }
    }
    Ok(Tags::Listed(tags))
}

/// Answers a read with `value` as JSON, or with 304 if the client has it already.
pub fn read_response<T: Serialize>(
    preconditions: &Preconditions,
    value: &T,
) -> Result<Response, Problem> {
    let bytes = to_json(value)?;
    let tag = Tag::from_content(&bytes);
    tagged_response(preconditions, &tag, || json_bytes(StatusCode::OK, bytes))
}

/// Answers a read with `full`, or with 304 if the client has it already. Sets the entity tag.
pub fn tagged_response(
    preconditions: &Preconditions,
    tag: &Tag,
    full: impl FnOnce() -> Response,
) -> Result<Response, Problem> {
    preconditions.check_match(Some(tag))?;
    let mut response = if preconditions.is_unchanged(Some(tag)) {
        empty(StatusCode::NOT_MODIFIED)
    } else {
        full()
    };
    set_tag(&mut response, tag);
    Ok(response)
}

/// Sets the header `ETag`.
pub(crate) fn set_tag(response: &mut Response, tag: &Tag) {
    let quoted = String::with_capacity(tag.text().len() + 2) + "\"" + tag.text() + "\"";
    if let Ok(value) = HeaderValue::try_from(quoted) {
        response.headers_mut().insert(header::ETAG, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_that_a_proxy_has_weakened_counts_as_it_was() {
        let read = read_texts(Some("\"b\", W/\"a\"".to_owned()), Some("*".to_owned()));
        let read = read.expect("two conditions");
        let tags = vec!["b".to_owned(), "a".to_owned()];
        assert_eq!(read.if_match, Some(Tags::Listed(tags)));
        assert_eq!(read.if_none_match, Some(Tags::Any));
    }

    #[test]
    fn tags_without_quotes_are_refused() {
        for value in ["a", "\"a", "\"a\" \"b\"", "W/a"] {
            assert!(read_texts(Some(value.to_owned()), None).is_err(), "{value}");
        }
    }
}
