//! Sends requests to one of several nodes, and retries them. `retry` decides which node is next.

use std::{sync::Arc, time::Duration};

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use grapevine_api::{SKIP_DAMAGED_HEADER, Ttl, WriteConcern};
use hyper::{
    Request, Response,
    header::{self, HeaderName, HeaderValue},
};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt as _},
    runtime::Handle,
};

use crate::{
    connection::{
        address::NodeAddress,
        body::Body,
        call::{BufferedResponse, Call, escaped},
        deadline::{Uploads, next_chunk},
        failover::Failover,
        retry::{Failure, RetryState},
        session::Session,
        transport::{Responder, Transport},
    },
    error::{ClientError, Result},
    options::ClientOptions,
    problem::{Problem, ProblemKind},
    record_locks::RecordLocks,
};

/// Maximum number of bytes of a response that is held in memory. No node sends more at once.
const MAX_RESPONSE_BYTES: usize = 256 * 1_024 * 1_024;
/// A node is checked when its response has not begun after this time.
const CHECK_AFTER: Duration = Duration::from_secs(1);
/// A larger request may itself delay the pings on a slow link, so it is never given up for them.
const MAX_SMALL_BYTES: u64 = 4 * 1_024;
/// A download would have to begin again, so it may be silent this many times as long as others.
const DOWNLOAD_PATIENCE: u32 = 4;

/// A client for a cluster. Clones share the connections and the session.
#[derive(Clone, Debug)]
pub struct Client(Arc<Inner>, RequestOptions);

/// The options that differ between clients of one session.
#[derive(Clone, Debug)]
struct RequestOptions {
    lease: Option<Arc<HeldLease>>,
    concern: Option<WriteConcern>,
    /// The parameter `ttl` or `initial_ttl`, with its value.
    lifetime: Option<(&'static str, Ttl)>,
    /// If it is set, reads go on without damaged entities.
    on_damage: Option<fn(&Problem)>,
}

/// A lease under which a client writes.
#[derive(Debug)]
struct HeldLease {
    name: HeaderValue,
    token: HeaderValue,
}

#[derive(Debug)]
struct Inner {
    failover: Arc<Failover>,
    uploads: Arc<Uploads>,
    options: ClientOptions,
    session: Session,
    record_locks: RecordLocks,
}

impl ClientOptions {
    /// Creates the client. It connects with the first request.
    ///
    /// # Errors
    /// [`NoNode`](crate::ClientError::NoNode) without a node, and
    /// [`Options`](crate::ClientError::Options) if TLS cannot be set up, or if the access token
    /// would cross a network in clear: see [`Self::allow_plaintext`].
    pub fn connect(self) -> Result<Client> {
        if self.nodes.is_empty() {
            return Err(ClientError::NoNode);
        }
        self.check_plaintext()?;
        let transport = Transport::http(&self)?;
        Ok(Client::with_transport(self, transport))
    }
}

impl Client {
    /// Returns a client of a node in this process. Only the crate `grapevine` uses it.
    #[doc(hidden)]
    #[must_use]
    pub fn in_process(runtime: Handle, respond: Responder) -> Self {
        let options = ClientOptions::default().rounds(1).node("http://embedded:1");
        Self::with_transport(
            options.expect("the address is valid"),
            Transport::InProcess(runtime, respond),
        )
    }

    fn with_transport(options: ClientOptions, transport: Transport) -> Self {
        let request_options = RequestOptions {
            lease: None,
            concern: options.write_concern,
            lifetime: None,
            on_damage: None,
        };
        let inner = Inner {
            failover: Failover::new(transport, options.nodes.clone()),
            uploads: Arc::default(),
            options,
            session: Session::default(),
            record_locks: RecordLocks::default(),
        };
        Self(Arc::new(inner), request_options)
    }

    pub(super) fn record_locks(&self) -> &RecordLocks {
        &self.0.record_locks
    }

    /// Returns a client with the same nodes and connections, and a new session that continues from
    /// `token`.
    ///
    /// With `None`, the new client waits for no earlier write. Use it when the node with the last
    /// writes is gone. If that node returns, its writes merge as concurrent ones.
    #[must_use]
    pub fn new_session(&self, token: Option<&str>) -> Self {
        let inner = Inner {
            failover: Arc::clone(&self.0.failover),
            uploads: Arc::clone(&self.0.uploads),
            options: self.0.options.clone(),
            session: Session::starting_with(token),
            record_locks: RecordLocks::default(),
        };
        Self(Arc::new(inner), self.1.clone())
    }

    /// Returns a client of the same session that writes key-values and maps under the lease `name`,
    /// with the fencing token `token`. From its first write on, a key belongs to the lease: nobody
    /// else can write to it, and a write of an earlier holder never replaces that of a later one.
    #[must_use]
    pub fn under_lease(&self, name: &str, token: u64) -> Self {
        let name = HeaderValue::try_from(escaped(name)).expect("escaped text is ASCII");
        let token = token.into();
        let mut client = self.clone();
        client.1.lease = Some(Arc::new(HeldLease { name, token }));
        client
    }

    /// Returns a client of the same session whose writes have this write concern. If too few
    /// replicas confirm a write in time, the error is [`ProblemKind::Unconfirmed`], and the write
    /// is not undone.
    ///
    /// [`ProblemKind::Unconfirmed`]: crate::ProblemKind::Unconfirmed
    #[must_use]
    pub fn with_write_concern(&self, concern: WriteConcern) -> Self {
        let mut client = self.clone();
        client.1.concern = Some(concern);
        client
    }

    /// Returns a client of the same session whose puts, patches and increments set the lifetime of
    /// a key-value, counter, map or set. [`Ttl::None`] removes it. Batches are not affected.
    #[must_use]
    pub fn with_ttl(&self, ttl: impl Into<Ttl>) -> Self {
        let mut client = self.clone();
        client.1.lifetime = Some(("ttl", ttl.into()));
        client
    }

    /// Like [`Self::with_ttl`], but a write sets the lifetime only if it creates the item. For
    /// example, the window of a rate limiter begins with the first count.
    #[must_use]
    pub fn with_initial_ttl(&self, ttl: Duration) -> Self {
        let mut client = self.clone();
        client.1.lifetime = Some(("initial_ttl", ttl.into()));
        client
    }

    /// Adds `ttl_s` to a write, or else the lifetime of this client.
    pub(super) fn apply_lifetime(&self, call: Call, ttl_s: Option<u64>) -> Call {
        match self.1.lifetime {
            Some((name, ttl)) if ttl_s.is_none() => call.parameter(name, ttl),
            _ => call.optional("ttl", ttl_s),
        }
    }

    /// Returns `ttl` or `initial_ttl` with its value, if the writes of this client have one.
    pub(super) fn lifetime_parameter(&self) -> Option<(&'static str, Ttl)> {
        self.1.lifetime
    }

    /// Returns a client of the same session for exports from a damaged node. If no node has an
    /// intact copy of some entities, it calls `on_damage` with the problem that names them, and
    /// reads the rest.
    #[must_use]
    pub fn skip_damaged(&self, on_damage: fn(&Problem)) -> Self {
        let mut client = self.clone();
        client.1.on_damage = Some(on_damage);
        client
    }

    /// Returns the session token, or `None` before the first write. Another client can continue the
    /// session with it.
    #[must_use]
    pub fn token(&self) -> Option<String> {
        self.0.session.token()
    }

    /// Returns the session, unless the options turn it off.
    pub(super) fn session(&self) -> Option<&Session> {
        self.0.options.session.then_some(&self.0.session)
    }

    /// Returns the addresses of the nodes, in the order in which they were given.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeAddress> {
        self.0.options.nodes.iter()
    }

    /// Returns one client for each node, each with its own session.
    ///
    /// # Errors
    /// It does not fail.
    pub fn each_node(&self) -> Result<Vec<Self>> {
        let client_of = |node: &NodeAddress| {
            let mut options = self.0.options.clone();
            options.nodes = vec![node.clone()];
            options.write_concern = self.1.concern;
            Self::with_transport(options, self.0.failover.transport.clone())
        };
        Ok(self.nodes().map(client_of).collect())
    }

    /// Checks that a node answers, and returns its address.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn ping(&self) -> Result<String> {
        Ok(self.send(Call::get("/ping")).await?.node)
    }

    /// Checks that a node responds and that its store works.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn check_health(&self) -> Result<()> {
        self.send(Call::get("/healthz")).await.map(drop)
    }

    /// Sends `call` until a node answers with success, and returns the response.
    pub(super) fn send(&self, call: Call) -> BoxFuture<'_, Result<BufferedResponse>> {
        Box::pin(async move {
            let send = |call| self.in_runtime(Box::pin(self.send_with_retries(call)));
            let without_damaged = match send(&call).await {
                Err(error) => self.without_damaged(&call, error)?,
                response => return response,
            };
            send(&without_damaged).await
        })
    }

    /// Returns the call that reads all but the damaged entities, if `error` is about such entities
    /// and this client skips them. Otherwise it returns `error`.
    fn without_damaged(&self, call: &Call, error: ClientError) -> Result<Call> {
        match (self.1.on_damage, error.problem()) {
            (Some(on_damage), Some(problem)) if error.is(ProblemKind::Damaged) => {
                on_damage(problem);
                call.clone()
                    .header(HeaderName::from_static(SKIP_DAMAGED_HEADER), "true")
            }
            _ => Err(error),
        }
    }

    /// See [`Transport::in_runtime`].
    pub(super) fn in_runtime<F: Future>(&self, future: F) -> impl Future<Output = F::Output> {
        self.0.failover.transport.in_runtime(future)
    }

    /// Waits for more of a stream from `node`. Returns `None` if that is frozen after `silence`.
    pub(super) async fn unless_frozen<F: Future>(
        &self,
        node: &str,
        silence: Duration,
        more: F,
    ) -> Option<F::Output> {
        let index = self
            .nodes()
            .position(|address| address.to_string() == node)?;
        self.0
            .failover
            .unless_frozen(index, silence, true, more)
            .await
    }

    async fn send_with_retries(&self, call: &Call) -> Result<BufferedResponse> {
        let mut retry = self.retry(call);
        while let Some(node) = retry.next().await {
            let result = match self.open(node, call, &retry).await {
                Ok(response) => read_response(node, response, self.limit(call)).await,
                Err(failure) => Err(failure),
            };
            match result {
                Ok(response) => {
                    self.0.failover.prefer(retry.node());
                    return Ok(response);
                }
                Err(Failure::Refused(problem)) if retry.deleted_before(&problem) => {
                    return Ok(BufferedResponse::for_deletion(node));
                }
                Err(failure) => retry.failed(failure)?,
            }
        }
        Err(retry.into_error())
    }

    /// Like [`Self::send`], but returns as soon as the response begins, with the address of the
    /// node. The length of the response is not limited.
    pub(super) async fn stream(&self, call: &Call) -> Result<(String, Response<Body>)> {
        let mut retry = self.retry(call);
        while let Some(node) = retry.next().await {
            let opening = self.open(node, call, &retry);
            match self.in_runtime(opening).await {
                Ok(response) => {
                    self.0.failover.prefer(retry.node());
                    return Ok((node.to_string(), response));
                }
                Err(failure) => retry.failed(failure)?,
            }
        }
        Err(retry.into_error())
    }

    /// Writes a response of any length to `target`. Calls `progress` with the number of bytes so
    /// far.
    pub(super) async fn download(
        &self,
        call: &Call,
        target: &mut (impl AsyncWrite + Unpin + Send),
        progress: &mut (dyn FnMut(u64) + Send),
    ) -> Result<()> {
        let target_error = |source| ClientError::Target { source };
        let (node, response) = match self.stream(call).await {
            Err(error) => self.stream(&self.without_damaged(call, error)?).await?,
            Ok(opened) => opened,
        };
        let mut body = response.into_body();
        let mut bytes = 0;
        let silence = self.limit(call) * DOWNLOAD_PATIENCE;
        let no_response = |why| ClientError::no_response(&node, why, false);
        while let Some(data) = self
            .in_runtime(next_chunk(&mut body, silence))
            .await
            .map_err(no_response)?
        {
            target.write_all(&data).await.map_err(target_error)?;
            bytes += data.len() as u64;
            progress(bytes);
        }
        target.flush().await.map_err(target_error)
    }

    fn retry<'a>(&'a self, call: &'a Call) -> RetryState<'a> {
        let first = self.0.failover.preferred();
        RetryState::new(&self.0.options, call, first + call.skip)
    }

    /// Returns how long a node may be silent.
    fn limit(&self, call: &Call) -> Duration {
        call.timeout.unwrap_or(self.0.options.response_timeout)
    }

    /// Sends a request to one node. Returns the response without its body, if it is a success.
    fn open<'a>(
        &'a self,
        node: &'a NodeAddress,
        call: &'a Call,
        retry: &'a RetryState<'a>,
    ) -> BoxFuture<'a, Result<Response<Body>, Failure>> {
        Box::pin(async move {
            let (body, bytes) = call.payload.open().await?;
            let mut request = Request::new(body);
            *request.method_mut() = call.method.clone();
            *request.uri_mut() = node.uri(&call.path)?;
            let headers = request.headers_mut();
            headers.clone_from(&call.headers);
            let token = self.session().and_then(|session| session.put(headers));
            if let Some(concern) = self.1.concern.filter(|_| call.writes_user_data()) {
                let value = HeaderValue::try_from(concern.to_string()).expect("a concern is ASCII");
                headers.insert("grapevine-write-concern", value);
            }
            if let Some(lease) = self.1.lease.as_ref().filter(|_| call.writes_user_data()) {
                headers.insert("grapevine-lease", lease.name.clone());
                headers.insert("grapevine-fencing-token", lease.token.clone());
            }
            if let Some(authorization) = &self.0.options.authorization {
                headers.insert(header::AUTHORIZATION, authorization.clone());
            }
            let limit = self.limit(call);
            let failover = &self.0.failover;
            let response = Box::pin(failover.transport.send(request, retry.is_later_round()));
            let response = self.0.uploads.run(bytes, limit, response);
            let may_give_up = call.is_harmless_when_late && bytes <= MAX_SMALL_BYTES;
            let response = failover
                .unless_frozen(retry.node(), CHECK_AFTER, may_give_up, response)
                .await;
            let response =
                response.ok_or_else(|| Failure::NoResponse("it is frozen".to_owned()))?;
            let response = response.ok_or_else(|| Failure::timed_out(limit))??;
            if let Some(session) = self.session() {
                session.take(token.as_ref(), response.headers());
            }
            if response.status().is_success() {
                return Ok(response);
            }
            let refusal = read_response(node, response, limit).await?;
            Err(Failure::Refused(Box::new(refusal.problem())))
        })
    }
}

/// Reads the body of a response, unless it stops for `silence`.
async fn read_response(
    node: &NodeAddress,
    response: Response<Body>,
    silence: Duration,
) -> Result<BufferedResponse, Failure> {
    let (parts, mut incoming) = response.into_parts();
    let mut body = BytesMut::new();
    while let Some(data) = next_chunk(&mut incoming, silence)
        .await
        .map_err(Failure::NoResponse)?
    {
        if body.len() + data.len() > MAX_RESPONSE_BYTES {
            return Err(Failure::NoResponse("the response is too long".to_owned()));
        }
        body.extend_from_slice(&data);
    }
    Ok(BufferedResponse {
        node: node.to_string(),
        status: parts.status,
        headers: parts.headers,
        body: body.freeze(),
    })
}
