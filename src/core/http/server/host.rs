//! Finds the host that a request is for (RFC 9112, section 3.2).

use axum::http::{HeaderValue, Request, Version, header::HOST};

use crate::problem::Problem;

/// Refuses a `Host` header that is missing, repeated or invalid. If the URI has a host, as in
/// HTTP/2, that host replaces the header.
pub(super) fn normalize<B>(request: &mut Request<B>) -> Result<(), Problem> {
    if !has_valid_header(request) {
        let detail = "send exactly one `Host` header, with the name or the address of this node";
        return Err(Problem::malformed("Host", detail));
    }
    let authority = request.uri().authority();
    let host = authority.and_then(|host| HeaderValue::from_str(host.as_str()).ok());
    if let Some(host) = host {
        request.headers_mut().insert(HOST, host);
    }
    Ok(())
}

fn has_valid_header<B>(request: &Request<B>) -> bool {
    let mut values = request.headers().get_all(HOST).iter();
    let Some(host) = values.next() else {
        return request.version() != Version::HTTP_11;
    };
    // RFC 3986, section 3.2.2.
    let is_allowed =
        |byte: &u8| byte.is_ascii_alphanumeric() || b".:-_[]~%!$&'()*+,;=".contains(byte);
    values.next().is_none() && host.as_bytes().iter().all(is_allowed)
}
