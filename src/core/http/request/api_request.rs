//! The request that the handlers of the API get.

use std::sync::Arc;

use axum::{
    body::{Body, Bytes},
    extract::{FromRequest, Request},
    http::{HeaderMap, HeaderName, request::Parts},
    response::Response,
};
use grapevine_api::SKIP_DAMAGED_HEADER;
use grapevine_model::{EntityId, Role};
use grapevine_service::{
    Caller, Command, Preconditions, Reader, ReturnPreference, ServiceError, Session, Write,
};
use grapevine_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde_json::{Value, value::RawValue};

use super::{
    body, conditions, header_lookup, idempotency, json, prefer,
    query::{self, NoQuery},
    shares,
};
use crate::{problem::Problem, server::departure::Cancelable, state::HttpState};

const SKIP_DAMAGED: HeaderName = HeaderName::from_static(SKIP_DAMAGED_HEADER);

/// The result of a handler.
pub type ApiResult = Result<Response, Problem>;

/// An extension of a user's request: the time before it waited for a turn, in milliseconds since
/// 1970.
#[derive(Clone, Copy)]
pub(crate) struct ArrivalTime(pub(crate) u64);

/// Extracts a request whose client was admitted. `Q` has all query parameters that it may have. It
/// takes the body, so it is the last argument of a handler.
pub struct ApiRequest<Q = NoQuery> {
    /// The service, and the settings of the server.
    pub state: Arc<HttpState>,
    /// The client, with its rights.
    pub caller: Caller,
    /// The session of the client.
    pub session: Session,
    /// The query parameters.
    pub query: Q,
    pub(crate) parts: Parts,
    body: Body,
}

impl<S: Sync, Q: DeserializeOwned> FromRequest<S> for ApiRequest<Q> {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        let not_admitted = || Problem::internal(&"the handler of an open route needs a client");
        let mut caller: Caller = parts.extensions.remove().ok_or_else(not_admitted)?;
        let state: Arc<HttpState> = parts.extensions.remove().ok_or_else(not_admitted)?;
        if caller.principal.possible_member().is_some() {
            Box::pin(shares::resolve(&state, &mut caller, &mut parts)).await?;
        }
        caller.skips_damaged = skips_damaged(&parts.headers)?;
        Ok(Self {
            state,
            caller,
            session: session(&parts.headers)?,
            query: query::parse(&parts.uri)?,
            parts,
            body,
        })
    }
}

impl<Q> ApiRequest<Q> {
    /// Returns all headers of the request, for those that have no method of their own.
    #[must_use]
    pub const fn headers(&self) -> &HeaderMap {
        &self.parts.headers
    }

    /// Returns the method, the URI and the headers.
    #[must_use]
    pub const fn parts(&self) -> &Parts {
        &self.parts
    }

    /// Returns the time at which the headers arrived. Call it before the body is read.
    pub(crate) fn arrival_ms(&self) -> u64 {
        let arrival = self.parts.extensions.get::<ArrivalTime>();
        arrival.map_or_else(|| self.state.local.now_ms(), |arrival| arrival.0)
    }

    /// Reads `If-Match` and `If-None-Match`.
    pub fn preconditions(&self) -> Result<Preconditions, Problem> {
        Ok(conditions::read(&self.parts.headers)?)
    }

    /// Reads the header `Prefer`.
    pub(crate) fn return_preference(&self) -> ReturnPreference {
        prefer::read(&self.parts.headers)
    }

    /// Returns the idempotency key, if there is one.
    pub fn idempotency_key(&self) -> Result<Option<String>, Problem> {
        let key = idempotency::key(&self.parts.headers)?;
        // Otherwise one user could take the key of another's next message.
        Ok(key.map(|key| match self.caller.limited_token() {
            Some(token) => idempotency::key_of_client(token, &key),
            None => key,
        }))
    }

    /// Adds the rights of the shared folders in which the body writes `keys`.
    pub(crate) async fn resolve_shares(&mut self, keys: Vec<&str>) -> Result<(), ServiceError> {
        let reads = &self.state.reads;
        reads
            .resolve_shares(&mut self.caller, Role::Write, &keys)
            .await
    }

    /// Returns a reader for lists, which shows the writes of the session.
    pub fn read(&self) -> impl Future<Output = Result<Reader, ServiceError>> {
        self.state.reads.read(&self.caller, &self.session)
    }

    /// Like [`Self::read`], for a list within the partition of `id`.
    pub fn read_near(&self, id: &EntityId) -> impl Future<Output = Result<Reader, ServiceError>> {
        self.state
            .reads
            .read_partition(&self.caller, &self.session, id.partition())
    }

    /// Like [`Self::read`], for one entity.
    pub fn read_entity<'a>(
        &'a self,
        id: &'a EntityId,
    ) -> BoxFuture<'a, Result<Reader, ServiceError>> {
        self.state
            .reads
            .read_entity(&self.caller, &self.session, id)
    }

    /// Runs a command, under the lease that the request names, and answers with what it returns.
    pub async fn write(
        self,
        id: EntityId,
        command: impl Into<Command>,
        mut preconditions: Preconditions,
    ) -> ApiResult {
        preconditions.lease = conditions::lease(&self.parts.headers)?;
        let write = Write {
            id,
            command: command.into(),
            preconditions,
        };
        let written = self.state.writes.write(&self.caller, self.session, write);
        let (reply, token) = written.await?;
        self.state.respond(&reply, &token)
    }

    /// Drops the handler if the client disconnects. Otherwise, a write over HTTP/1 runs to its end.
    /// Call it after reading the body.
    pub fn cancel_on_disconnect(&self) {
        if let Some(cancelable) = self.parts.extensions.get::<Cancelable>() {
            cancelable.set(true);
        }
    }

    /// Takes the body out of the request.
    pub fn take_body(&mut self) -> Body {
        std::mem::take(&mut self.body)
    }

    /// Reads the whole body.
    pub async fn bytes(&mut self, max_bytes: usize) -> Result<Bytes, Problem> {
        body::read(self.take_body(), max_bytes).await
    }

    /// Reads the body as JSON.
    pub async fn json<T: DeserializeOwned>(&mut self) -> Result<T, Problem> {
        self.optional_json().await?.ok_or_else(no_body)
    }

    /// Reads the body as JSON, or returns the default if it is empty.
    pub async fn json_or_default<T: DeserializeOwned + Default>(&mut self) -> Result<T, Problem> {
        Ok(self.optional_json().await?.unwrap_or_default())
    }

    /// Reads the body as any JSON. No object may have a field twice.
    pub async fn any_json(&mut self) -> Result<Value, Problem> {
        self.optional_any_json().await?.ok_or_else(no_body)
    }

    /// Like [`Self::any_json`], but keeps the text, and so the order of the fields.
    pub(crate) async fn raw_json(&mut self) -> Result<Box<RawValue>, Problem> {
        let raw: Box<RawValue> = self.json().await?;
        json::read(raw.get().as_bytes())?;
        Ok(raw)
    }

    /// Like [`Self::any_json`], and returns `None` if the body is empty.
    pub(crate) async fn optional_any_json(&mut self) -> Result<Option<Value>, Problem> {
        let bytes = self.bytes(self.state.limits.max_body_bytes).await?;
        if bytes.is_empty() {
            return Ok(None);
        }
        body::check_is_json(&self.parts.headers)?;
        json::read(&bytes).map(Some)
    }

    async fn optional_json<T: DeserializeOwned>(&mut self) -> Result<Option<T>, Problem> {
        let bytes = self.bytes(self.state.limits.max_body_bytes).await?;
        body::parse(&self.parts.headers, &bytes)
    }
}

fn no_body() -> Problem {
    Problem::malformed("body", "this request needs a JSON body")
}

fn skips_damaged(headers: &HeaderMap) -> Result<bool, Problem> {
    match header_lookup::first(headers, &SKIP_DAMAGED) {
        Some(value) if value != "true" => Err(Problem::malformed(
            "Grapevine-Skip-Damaged",
            "the only value of this header is true",
        )),
        value => Ok(value.is_some()),
    }
}

/// Reads the session token. Without one, a new session begins.
fn session(headers: &HeaderMap) -> Result<Session, Problem> {
    let token = header_lookup::single(headers, &body::SESSION_TOKEN)
        .map_err(|_| Problem::malformed("Grapevine-Token", "the header is given twice"))?;
    Ok(Session::parse(token)?)
}
