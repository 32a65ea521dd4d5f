//! Sends requests to one of several nodes, and retries them. `retry` decides which node is next.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::BytesMut;
use grapevine_api::WriteConcern;
use hyper::{
    Request, Response,
    body::Incoming,
    header::{self, HeaderValue},
};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{self, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use super::{
    address::NodeAddress,
    body::Body,
    call::{BufferedResponse, Call, escaped},
    deadline::{Uploads, next_chunk},
    error::ClientError,
    options::ClientOptions,
    retry::{Failure, RetryState},
    session::Session,
    trust,
};
use crate::error::root_cause;

/// Maximum number of bytes of a response that is held in memory. The largest is a page of a list: 8
/// MiB and one entity.
const MAX_RESPONSE_BYTES: usize = 32 * 1_024 * 1_024;
/// The timeouts to connect to a node: a short one in the first round, to find a live node quickly,
/// and then one that suits a slow link.
const CONNECT_TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(10)];
/// A connection is closed if the other side has acknowledged nothing for this long.
const LOST_AFTER: Duration = Duration::from_secs(120);
/// A download would have to begin again, so it may be silent this many times as long as others.
const DOWNLOAD_PATIENCE: u32 = 4;
/// How long an idle connection is kept open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// A client for a cluster. Clones share the connections and the session.
#[derive(Clone, Debug)]
pub struct Client(Arc<Inner>, WriteOptions);

/// The options that differ between clients of one session.
#[derive(Clone, Debug)]
struct WriteOptions {
    lease: Option<Arc<HeldLease>>,
    concern: Option<WriteConcern>,
}

/// A lease under which a client writes.
#[derive(Debug)]
struct HeldLease {
    name: HeaderValue,
    token: HeaderValue,
}

#[derive(Debug)]
struct Inner {
    /// One pool of connections for each of [`CONNECT_TIMEOUTS`].
    http: [legacy::Client<HttpsConnector<HttpConnector>, Body>; 2],
    uploads: Arc<Uploads>,
    options: ClientOptions,
    /// The index of the node that answered last. The next request starts with it.
    preferred: AtomicUsize,
    session: Session,
}

impl ClientOptions {
    /// Creates the client. It connects with the first request.
    pub fn connect(self) -> Result<Client, ClientError> {
        Client::new(self)
    }
}

impl Client {
    fn new(options: ClientOptions) -> Result<Self, ClientError> {
        if options.nodes.is_empty() {
            return Err(ClientError::NoNode);
        }
        let encrypted = options.nodes.iter().any(NodeAddress::is_encrypted);
        let tls = trust::tls(options.authorities.as_deref(), encrypted)?;
        let http = CONNECT_TIMEOUTS.map(|connect_timeout| {
            let mut connector = HttpConnector::new();
            connector.set_connect_timeout(Some(connect_timeout));
            connector.set_keepalive(Some(LOST_AFTER / 2));
            #[cfg(target_os = "linux")]
            connector.set_tcp_user_timeout(Some(LOST_AFTER));
            connector.set_nodelay(true);
            connector.enforce_http(false);
            let connector = HttpsConnectorBuilder::new()
                .with_tls_config(tls.clone())
                .https_or_http()
                .enable_http1()
                .wrap_connector(connector);
            legacy::Client::builder(TokioExecutor::new())
                .pool_idle_timeout(IDLE_TIMEOUT)
                .pool_timer(TokioTimer::new())
                .build(connector)
        });
        let (lease, concern) = (None, options.write_concern);
        let inner = Inner {
            http,
            uploads: Arc::default(),
            options,
            preferred: AtomicUsize::new(0),
            session: Session::default(),
        };
        Ok(Self(Arc::new(inner), WriteOptions { lease, concern }))
    }

    /// Returns a client with the same nodes and connections, and a new session that continues from
    /// `token`.
    ///
    /// With `None`, the new client waits for no earlier write. Use it when the node with the last
    /// writes is gone. If that node returns, its writes merge as concurrent ones.
    #[must_use]
    pub fn new_session(&self, token: Option<&str>) -> Self {
        let inner = Inner {
            http: self.0.http.clone(),
            uploads: Arc::clone(&self.0.uploads),
            options: self.0.options.clone(),
            preferred: AtomicUsize::new(self.0.preferred.load(Ordering::Relaxed)),
            session: Session::starting_with(token),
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

    /// Returns the session token, or `None` before the first write. Another client can continue the
    /// session with it.
    #[must_use]
    pub fn token(&self) -> Option<String> {
        self.0.session.token()
    }

    /// Adds `token` to the session.
    pub(super) fn join_session(&self, token: &str) {
        if self.0.options.session {
            self.0.session.join(token);
        }
    }

    /// Returns the addresses of the nodes, in the order in which they were given.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeAddress> {
        self.0.options.nodes.iter()
    }

    /// Returns one client for each node, each with its own session.
    pub fn each_node(&self) -> Result<Vec<Self>, ClientError> {
        let nodes = self.0.options.nodes.iter();
        nodes
            .map(|node| {
                let mut options = self.0.options.clone();
                options.nodes = vec![node.clone()];
                options.write_concern = self.1.concern;
                Self::new(options)
            })
            .collect()
    }

    /// Checks that a node answers, and returns its address.
    pub async fn ping(&self) -> Result<String, ClientError> {
        Ok(self.send(Call::get("/ping")).await?.node)
    }

    /// Checks that a node responds and that its store works.
    pub async fn check_health(&self) -> Result<(), ClientError> {
        self.send(Call::get("/healthz")).await.map(drop)
    }

    /// Sends `call` until a node answers with success, and returns the response.
    pub(super) async fn send(&self, call: Call) -> Result<BufferedResponse, ClientError> {
        let mut retry = self.retry(&call);
        while let Some(node) = retry.next().await {
            let result = match self.open(node, &call, &retry).await {
                Ok(response) => read_response(node, response, self.limit(&call)).await,
                Err(failure) => Err(failure),
            };
            match result {
                Ok(response) => {
                    self.0.preferred.store(retry.node(), Ordering::Relaxed);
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
    pub(super) async fn stream(
        &self,
        call: &Call,
    ) -> Result<(String, Response<Incoming>), ClientError> {
        let mut retry = self.retry(call);
        while let Some(node) = retry.next().await {
            match self.open(node, call, &retry).await {
                Ok(response) => {
                    self.0.preferred.store(retry.node(), Ordering::Relaxed);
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
    ) -> Result<(), ClientError> {
        let target_error = |source| ClientError::Target { source };
        let (node, response) = self.stream(call).await?;
        let mut body = response.into_body();
        let mut bytes = 0;
        let silence = self.limit(call) * DOWNLOAD_PATIENCE;
        let no_response = |why| ClientError::NoResponse {
            node: node.clone(),
            why,
            write: false,
        };
        while let Some(data) = next_chunk(&mut body, silence).await.map_err(no_response)? {
            target.write_all(&data).await.map_err(target_error)?;
            bytes += data.len() as u64;
            progress(bytes);
        }
        target.flush().await.map_err(target_error)
    }

    fn retry<'a>(&'a self, call: &'a Call) -> RetryState<'a> {
        let first = self.0.preferred.load(Ordering::Relaxed);
        RetryState::new(&self.0.options, call, first + call.skip)
    }

    /// Returns how long a node may be silent.
    fn limit(&self, call: &Call) -> Duration {
        call.timeout.unwrap_or(self.0.options.response_timeout)
    }

    /// Sends a request to one node. Returns the response without its body, if it is a success.
    async fn open(
        &self,
        node: &NodeAddress,
        call: &Call,
        retry: &RetryState<'_>,
    ) -> Result<Response<Incoming>, Failure> {
        let (body, bytes) = call.payload.open().await?;
        let mut request = Request::new(body);
        *request.method_mut() = call.method.clone();
        *request.uri_mut() = node.uri(&call.path)?;
        *request.headers_mut() = call.headers.clone();
        if self.0.options.session {
            self.0.session.put(request.headers_mut());
        }
        if let Some(concern) = self.1.concern.filter(|_| call.is_write()) {
            let value = HeaderValue::try_from(concern.to_string()).expect("a concern is ASCII");
            let headers = request.headers_mut();
            headers.insert("grapevine-write-concern", value);
        }
        if let Some(lease) = self.1.lease.as_ref().filter(|_| call.is_write()) {
            let headers = request.headers_mut();
            headers.insert("grapevine-lease", lease.name.clone());
            headers.insert("grapevine-fencing-token", lease.token.clone());
        }
        if let Some(authorization) = &self.0.options.authorization {
            let headers = request.headers_mut();
            headers.insert(header::AUTHORIZATION, authorization.clone());
        }
        let token = Session::sent(request.headers()).cloned();
        let limit = self.limit(call);
        let response = self.0.http[usize::from(retry.is_later_round())].request(request);
        let response = self.0.uploads.run(bytes, limit, response).await;
        let response = response.ok_or_else(|| Failure::timed_out(limit))?;
        let response = response.map_err(|error| {
            let why = root_cause(&error);
            if error.is_connect() {
                Failure::Unreachable(why)
            } else {
                Failure::NoResponse(why)
            }
        })?;
        if self.0.options.session {
            self.0.session.take(token.as_ref(), response.headers());
        }
        if response.status().is_success() {
            return Ok(response);
        }
        let refusal = read_response(node, response, limit).await?;
        Err(Failure::Refused(Box::new(refusal.problem())))
    }
}

/// Reads the body of a response, unless it stops for `silence`.
async fn read_response(
    node: &NodeAddress,
    response: Response<Incoming>,
    silence: Duration,
) -> Result<BufferedResponse, Failure> {
    let (parts, mut incoming) = response.into_parts();
    let mut body = BytesMut::new();
    while let Some(data) = next_chunk(&mut incoming, silence)
        .await
        .map_err(Failure::NoResponse)?
    {
        if body.len() + data.len() > MAX_RESPONSE_BYTES {
            return Err(Failure::NoResponse("the answer is too long".to_owned()));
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
