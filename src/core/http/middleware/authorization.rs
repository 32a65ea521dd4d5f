//! The part of authorization that only HTTP knows. It checks a request before its handler runs.
//!
//! It reads the access token, lets the service admit the client, and protects a node without tokens
//! from web pages. What a client may do is decided by the service, in each of its operations.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use axum::{
    extract::ConnectInfo,
    http::{
        HeaderMap, HeaderValue, Method, Uri,
        header::{
            ACCEPT_ENCODING, AUTHORIZATION, CONTENT_ENCODING, HOST, ORIGIN, RETRY_AFTER,
            WWW_AUTHENTICATE,
        },
        request::Parts,
    },
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use grapevine_model::Role;
use grapevine_server::ConnectionPermit;
use grapevine_service::{
    Caller, RequestSource, ServiceError,
    access::{Principal, Refusal},
};

use crate::{
    policy::{Credentials, Policy},
    problem::{INVALID_TOKEN, Problem, ProblemKind},
    request::{encrypted::Encrypted, header_lookup},
    server::request_id,
    state::HttpState,
};

/// RFC 6750, section 3.
const CHALLENGE: HeaderValue = HeaderValue::from_static("Bearer realm=\"grapevine\"");
/// Some programs know only this scheme (RFC 7617). The password is the access token.
const PASSWORD: HeaderValue =
    HeaderValue::from_static("Basic realm=\"grapevine\", charset=\"UTF-8\"");
const IDENTITY: HeaderValue = HeaderValue::from_static("identity");
const BEARER: &str = "bearer ";
const BASIC: &str = "basic ";
/// The headers by which proxies say that they have forwarded a request.
const PROXY_HEADERS: [&str; 6] = [
    "forwarded",
    "via",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-proto",
    "x-real-ip",
];

/// An extension of a request that may pass without an access token. Any other request needs one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// It passes while the cluster has no access token, if the settings allow that.
    OpenUntilFirstToken,
    /// It comes from the program that embeds the node. It has all rights, and no deadline.
    Owner,
}

impl HttpState {
    /// If a request has a new JWT, waits for the key of the issuer and for the turn of the address.
    pub(super) async fn wait_for_jwt_check(&self, request: &Parts, has_body: bool) {
        let Some(issuer) = self.clients.issuer() else {
            return;
        };
        let headers = &request.headers;
        let peer = peer(request);
        let password = self.password(request).ok().flatten();
        let token = bearer_token(headers).ok().flatten().or(password.as_deref());
        let Some(token) = token.filter(|token| issuer.needs_check(token)) else {
            return;
        };
        // Anybody can cause these waits, so a full node may close the connection meanwhile. A
        // connection with a body is idle already.
        let permit = request
            .extensions
            .get::<Arc<ConnectionPermit>>()
            .filter(|_| !has_body);
        if let Some(permit) = permit {
            permit.mark_idle();
        }
        Box::pin(issuer.wait_for_key(token)).await;
        let address = self.proxies.client(peer, headers).ip();
        Box::pin(self.clients.users().wait_for_signature_check(address)).await;
        if let Some(permit) = permit {
            permit.mark_busy();
        }
    }

    /// Checks a request. Returns the client, unless the route is open.
    pub(super) fn authorize(
        &self,
        request: &Parts,
        policy: &Policy,
        has_body: bool,
    ) -> Result<Option<Caller>, Problem> {
        check_encoding(&request.headers)?;
        let Some(role) = policy.role_for(&request.method) else {
            return Ok(None);
        };
        let start_ms = self.local.now_ms();
        let mut caller = self.authenticate(request, policy.credentials)?;
        if let Some(account) = &caller.account {
            account.check_rate().map_err(ServiceError::from)?;
            caller.count_connection().map_err(ServiceError::from)?;
        }
        // For a client without a token, the service decides what a new node allows.
        if caller.principal.grant().is_some() {
            caller.rights().require(role)?;
        }
        if let Some(feature) = policy.owner_feature {
            self.router.require_on_owners(feature)?;
        }
        if role == Role::Read || request.method.is_safe() {
            return Ok(Some(caller));
        }
        if has_body {
            caller.begin_upload(start_ms);
        }
        let concern = super::write_concern::read(&request.headers)?;
        Ok(Some(
            caller.with_tracker(self.confirmations.write_tracker(concern)),
        ))
    }

    /// Returns true if a request to an open route may come from a stranger: the node accepts JWTs,
    /// and the request has no token without a limit.
    pub(crate) fn may_be_stranger(&self, request: &Parts) -> bool {
        // A health probe has no token, and must not fill the audit log with refusals.
        let is_known = request.headers.contains_key(AUTHORIZATION)
            || request.extensions.get() == Some(&Admission::Owner);
        let is_operator = || {
            self.authenticate(request, Credentials::Bearer)
                .is_ok_and(|caller| !caller.is_user())
        };
        self.clients.issuer().is_some() && !(is_known && is_operator())
    }

    /// Finds out who has sent a request.
    fn authenticate(&self, request: &Parts, credentials: Credentials) -> Result<Caller, Problem> {
        let Parts {
            method,
            headers,
            extensions,
            ..
        } = request;
        let admission = extensions.get::<Admission>();
        if admission == Some(&Admission::Owner) {
            return Ok(self.clients.admit_owner());
        }
        let peer = peer(request);
        let source = RequestSource {
            client: self.proxies.client(peer, headers),
            id: request_id::CURRENT.get(),
        };
        let accepts_password = credentials == Credentials::BearerOrPassword;
        let password = if accepts_password {
            self.password(request)?
        } else {
            None
        };
        let ticket = ticket(&request.uri).filter(|_| credentials == Credentials::BearerOrTicket);
        let admitted = match (bearer_token(headers)?, ticket) {
            (None, Some(ticket)) => self.clients.admit_ticket(ticket, source),
            (token, _) => self.clients.admit(token.or(password.as_deref()), source),
        };
        let caller = admitted.map_err(|refusal| {
            if accepts_password && !matches!(refusal, Refusal::TooMany { .. }) {
                refused(refusal).with_header(WWW_AUTHENTICATE, PASSWORD)
            } else {
                refused(refusal)
            }
        })?;
        if matches!(caller.principal, Principal::Open) {
            if admission.is_none() {
                return Err(refused(Refusal::NoToken { has_tokens: true }));
            }
            self.check_open_request(request)?;
        } else if password.is_some() && may_act(method, headers) && self.is_of_foreign_page(headers)
        {
            return Err(foreign_page());
        }
        Ok(caller)
    }

    /// Protects a node without tokens from web pages, and from the clients of a proxy. With access
    /// tokens this is not needed: neither adds a token by itself.
    fn check_open_request(&self, request: &Parts) -> Result<(), Problem> {
        let headers = &request.headers;
        if !self.is_open_on_purpose && PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
        {
            // With another status, a local copy would give up its edits.
            let detail = "this node needs no token, so it refuses requests that a proxy has forwarded; \
                          create the first token with `grapevine token bootstrap`, or set `insecure`";
            return Err(Problem::new(ProblemKind::Unavailable, detail));
        }
        // Over TLS a foreign name that points here does not match the certificate.
        if !is_encrypted(request) && !self.cors.knows_host(headers) {
            let detail = "the `Host` header must be the IP address of this node, a name without a dot such as \
                          localhost, or the host of an origin in `cors_origins`; any name is accepted once \
                          access tokens are needed";
            return Err(Problem::new(ProblemKind::Misdirected, detail).about("Host"));
        }
        let is_checked = !self.is_open_on_purpose || may_act(&request.method, headers);
        if is_checked && self.is_of_foreign_page(headers) {
            return Err(foreign_page());
        }
        Ok(())
    }

    /// Returns the password of a request, which must be an access token. It is only accepted if
    /// nobody on the network can read it: over TLS, also that of a trusted proxy, or from this
    /// machine.
    fn password(&self, request: &Parts) -> Result<Option<String>, Problem> {
        let headers = &request.headers;
        let peer = peer(request);
        let value = headers
            .get(AUTHORIZATION)
            .and_then(|value| value.to_str().ok());
        let encoded = value.and_then(|value| after_scheme(value, BASIC));
        let Some(encoded) = encoded else {
            return Ok(None);
        };
        let client = self.proxies.client(peer, headers);
        let is_private = is_encrypted(request)
            || [peer.ip(), client.ip()]
                .iter()
                .all(|ip| ip.to_canonical().is_loopback())
            || self.proxies.received_by_tls(peer, headers);
        if !is_private {
            let detail = "passwords are accepted only over https://, because anyone on the network could read them";
            return Err(Problem::new(ProblemKind::Forbidden, detail).about("Authorization"));
        }
        let decoded = BASE64_STANDARD.decode(encoded).ok();
        let text = decoded.and_then(|decoded| String::from_utf8(decoded).ok());
        let password = text.and_then(|text| Some(text.split_once(':')?.1.to_owned()));
        let malformed =
            || Problem::malformed("Authorization", "the name and the password cannot be read");
        password.ok_or_else(malformed).map(Some)
    }

    /// Returns true for a request of a web page from an origin that is not allowed.
    fn is_of_foreign_page(&self, headers: &HeaderMap) -> bool {
        let Some(origin) = header_lookup::first(headers, &ORIGIN) else {
            return false;
        };
        let host = headers.get(HOST).map(HeaderValue::as_bytes);
        let origin_host = origin
            .to_str()
            .ok()
            .and_then(|origin| origin.split_once("://"));
        let is_own = origin_host.is_some_and(|(_, own)| host == Some(own.as_bytes()));
        !is_own && self.allowed_origin(headers).is_none()
    }
}

/// Returns true if a request could change something, or opens a WebSocket. Browsers let any page do
/// both.
fn may_act(method: &Method, headers: &HeaderMap) -> bool {
    !method.is_safe() || header_lookup::is_websocket_upgrade(headers)
}

fn is_encrypted(request: &Parts) -> bool {
    request.extensions.get() == Some(&Encrypted)
}

fn peer(request: &Parts) -> SocketAddr {
    match request.extensions.get() {
        Some(ConnectInfo(peer)) => *peer,
        None => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
    }
}

/// Returns the ticket in the URL of a live stream. It has no characters that a URL escapes.
fn ticket(uri: &Uri) -> Option<&str> {
    uri.query()?
        .split('&')
        .find_map(|parameter| parameter.strip_prefix("ticket="))
}

/// Returns the access token of a request, if it has one (RFC 6750, section 2.1).
fn bearer_token(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    let detail = "the header `Authorization` must not be repeated";
    let value = header_lookup::single(headers, &AUTHORIZATION)
        .map_err(|_| Problem::malformed("Authorization", detail))?;
    // Another scheme counts as no token.
    Ok(value.and_then(|value| after_scheme(value, BEARER)))
}

/// Returns the credentials in `value`, if it has this scheme.
fn after_scheme<'a>(value: &'a str, scheme: &str) -> Option<&'a str> {
    let found = value.get(..scheme.len());
    let is_it = found.is_some_and(|found| found.eq_ignore_ascii_case(scheme));
    is_it.then(|| value[scheme.len()..].trim())
}

fn foreign_page() -> Problem {
    let detail = "this request comes from a web page of another origin; add the origin to `cors_origins` to allow it";
    Problem::new(ProblemKind::Forbidden, detail).about("Origin")
}

/// Returns the problem for a refused request.
fn refused(refusal: Refusal) -> Problem {
    let unauthorized = |detail: &str, challenge| {
        let problem = Problem::new(ProblemKind::Unauthorized, detail);
        problem
            .about("Authorization")
            .with_header(WWW_AUTHENTICATE, challenge)
    };
    match refusal {
        Refusal::NoToken { has_tokens: true } => {
            let detail = "send the header `Authorization: Bearer TOKEN`; an admin creates tokens with `grapevine token new`";
            unauthorized(detail, CHALLENGE)
        }
        Refusal::NoToken { has_tokens: false } => {
            let detail = "this node can be reached from the network or has accepted JWTs, and the cluster has no access \
                          token yet: create the first with `grapevine token bootstrap --data DIR` while the node is stopped, or on a member \
                          that listens on loopback only; or set `insecure` to let everybody in";
            unauthorized(detail, CHALLENGE)
        }
        Refusal::BadToken => unauthorized("this token is not valid, or was revoked", INVALID_TOKEN),
        Refusal::BadJwt(error) => unauthorized(&error.to_string(), INVALID_TOKEN),
        Refusal::NoKeys => ServiceError::no_issuer_keys().into(),
        Refusal::NotSynced => ServiceError::tokens_not_synced().into(),
        Refusal::Expired => unauthorized("this token has expired", INVALID_TOKEN),
        Refusal::TooMany { wait } => {
            let seconds = wait.as_secs() + 1;
            let detail = format!("too many attempts with bad tokens; try again in {seconds} s");
            let problem = Problem::new(ProblemKind::TooManyAttempts, detail);
            problem.with_header(RETRY_AFTER, seconds.into())
        }
        Refusal::Store(error) => ServiceError::from(error).into(),
    }
}

/// Refuses compressed bodies: a small one could unpack to a giant one.
fn check_encoding(headers: &HeaderMap) -> Result<(), Problem> {
    let is_plain = |value: &HeaderValue| {
        value.is_empty() || value.as_bytes().eq_ignore_ascii_case(b"identity")
    };
    if !header_lookup::contains(headers, &CONTENT_ENCODING)
        || headers.get_all(CONTENT_ENCODING).iter().all(is_plain)
    {
        return Ok(());
    }
    let detail = "compressed bodies are not supported; send the body without `Content-Encoding`";
    Err(Problem::new(ProblemKind::UnsupportedMediaType, detail)
        .about("Content-Encoding")
        .with_header(ACCEPT_ENCODING, IDENTITY))
}
