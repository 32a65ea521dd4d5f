//! A request, and the program that sent it.

use axum::http::{HeaderMap, header};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use grapevine_contacts::cards::Program;
use grapevine_service::{Caller, Preconditions};

use crate::service::Client;

/// A request whose client was admitted.
pub(crate) struct Request<'a> {
    /// The program that sent it.
    pub(crate) client: Client,
    /// The method, such as `PROPFIND`.
    pub(crate) method: &'a str,
    /// The path, as it was sent.
    pub(crate) path: &'a str,
    /// The headers.
    pub(crate) headers: &'a HeaderMap,
    /// The preconditions among the headers.
    pub(crate) preconditions: Preconditions,
    /// The body.
    pub(crate) body: &'a [u8],
}

/// Returns the program that sent a request.
pub(super) fn program(headers: &HeaderMap, caller: &Caller) -> Program {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let login = text(header::AUTHORIZATION).and_then(|value| value.split_once(' '));
    let login = login.and_then(|(_, encoded)| BASE64_STANDARD.decode(encoded).ok());
    let login = String::from_utf8_lossy(login.as_deref().unwrap_or_default()).into_owned();
    let user = login.split_once(':').map_or("", |(user, _password)| user);
    let agent = text(header::USER_AGENT).unwrap_or_default();
    Program::new(agent, user, caller.writer())
}
