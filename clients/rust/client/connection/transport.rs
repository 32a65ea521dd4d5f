//! Carries one request to one node: over HTTP, or within the process.

use std::{fmt, future::poll_fn, io, pin::pin, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use http_body_util::BodyExt as _;
use hyper::{Request, Response};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{self, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use super::{address::NodeAddress, body::Body, retry::Failure, trust};
use crate::{
    error::Result,
    error::{ClientError, root_cause},
    options::ClientOptions,
};

/// The timeouts to connect to a node: a short one in the first round, to find a live node quickly,
/// and then one that suits a slow link.
const CONNECT_TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(10)];
/// A connection is closed if the other side has acknowledged nothing for this long.
const LOST_AFTER: Duration = Duration::from_secs(120);
/// How long an idle connection is kept open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Begins the response of a node in this process; `None` once the node has stopped.
pub(crate) type Responder =
    Arc<dyn Fn(Request<Body>) -> Option<BoxFuture<'static, Response<Body>>> + Send + Sync>;

#[derive(Clone)]
pub(crate) enum Transport {
    /// One pool of connections for each of [`CONNECT_TIMEOUTS`].
    Http(Arc<[legacy::Client<HttpsConnector<HttpConnector>, Body>; 2]>),
    /// With the runtime of the node.
    InProcess(Handle, Responder),
}

impl Transport {
    pub(crate) fn http(options: &ClientOptions) -> Result<Self> {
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
        Ok(Self::Http(Arc::new(http)))
    }

    /// Returns the response as soon as it begins. `is_patient` chooses the longer time to connect.
    pub(crate) async fn send(
        &self,
        request: Request<Body>,
        is_patient: bool,
    ) -> Result<Response<Body>, Failure> {
        match self {
            Self::Http(pools) => match pools[usize::from(is_patient)].request(request).await {
                Ok(response) => {
                    Ok(response.map(|body| body.map_err(io::Error::other).boxed_unsync()))
                }
                Err(error) if error.is_connect() => Err(Failure::Unreachable(root_cause(&error))),
                Err(error) => Err(Failure::NoResponse(root_cause(&error))),
            },
            Self::InProcess(runtime, respond) => {
                let task = runtime.spawn(respond(request).ok_or(ClientError::Stopped)?);
                AbortOnDropHandle::new(task)
                    .await
                    .map_err(|error| Failure::NoResponse(error.to_string()))
            }
        }
    }

    /// Runs `future`, which uses timers, tasks or files of Tokio. A node in this process lends its
    /// runtime for these, so the caller can use any executor.
    pub(crate) async fn in_runtime<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| {
            let _entered = match self {
                Self::Http(_) => None,
                Self::InProcess(runtime, _) => Some(runtime.enter()),
            };
            future.as_mut().poll(context)
        })
        .await
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Transport").finish_non_exhaustive()
    }
}
