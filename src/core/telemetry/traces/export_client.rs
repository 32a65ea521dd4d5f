//! Sends spans to the collector, with the HTTP client that the program already has.
//!
//! The exporter calls this from its own thread, which has no runtime. The requests run on the
//! runtime of the node.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use opentelemetry_http::{HttpClient, HttpError, Request, Response};
use tokio::{runtime::Handle, time::timeout};

/// Maximum time that the collector may take for one batch of spans.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of bytes of the collector's response.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;

/// Sends spans over HTTP without TLS.
#[derive(Debug)]
pub(super) struct ExportClient {
    client: Client<HttpConnector, Full<Bytes>>,
    runtime: Handle,
}

impl ExportClient {
    /// Makes a carrier that sends its requests on `runtime`.
    pub(super) fn new(runtime: Handle) -> Self {
        let client = Client::builder(TokioExecutor::new()).build_http();
        Self { client, runtime }
    }
}

#[async_trait]
impl HttpClient for ExportClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let client = self.client.clone();
        let asking = async move {
            let response = client.request(request.map(Full::new)).await?;
            let (parts, body) = response.into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?;
            Ok::<_, HttpError>(Response::from_parts(parts, body.to_bytes()))
        };
        // The timer needs the runtime too.
        let bounded = async { timeout(EXPORT_TIMEOUT, asking).await };
        self.runtime.spawn(bounded).await??
    }
}
