//! The state that every handler gets.

use std::{
    env,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::Deref,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    body::Bytes,
    http::{HeaderMap, HeaderValue},
    response::Response,
};
use grapevine_api::WriteBody;
use grapevine_config::NodeConfig;
use grapevine_model::EntityId;
use grapevine_server::{DrainTimes, RequestMemory, ResponseMemory, Tls};
use grapevine_service::{Command, Reply, Service, ServiceError};
use ipnet::IpNet;
use tokio_util::sync::CancellationToken;

use crate::{
    openapi::{Description, Usage, sections::Section},
    problem::Problem,
    request::outcome::{RenderReply, WriteOutcome},
    server::{
        client_address::TrustedProxies, cors::Cors, meter::HttpMetrics, request_id::RequestIds,
    },
};

/// The maximum time for the headers of a request. It also limits the pause between two requests.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of an import: 1 GiB.
const MAX_IMPORT_BYTES: u64 = 1_024 * 1_024 * 1_024;

/// The configurable limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpLimits {
    /// The maximum size in bytes of a request body.
    pub max_body_bytes: usize,
    /// How long a request may take before a problem is returned.
    pub request_timeout: Duration,
    /// The maximum time for the headers of a request, and for the pause between two requests. Not a
    /// setting: 60 s.
    pub headers_within: Duration,
    /// The maximum size in bytes of a file that a feature imports.
    pub max_import_bytes: u64,
    /// How the server shuts down.
    pub drain: DrainTimes,
}

impl Default for HttpLimits {
    /// The default limits.
    fn default() -> Self {
        let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self::from(&NodeConfig::new("", PathBuf::new(), nowhere, nowhere))
    }
}

impl From<&NodeConfig> for HttpLimits {
    fn from(config: &NodeConfig) -> Self {
        Self {
            max_body_bytes: config.max_body_bytes,
            request_timeout: Duration::from_millis(config.request_timeout_ms),
            headers_within: HEADER_READ_TIMEOUT,
            max_import_bytes: MAX_IMPORT_BYTES,
            drain: DrainTimes::from_ms(config.drain_notice_ms, config.drain_timeout_ms),
        }
    }
}

/// Parses a write of a batch from its collection, its operation, its other fields and its
/// idempotency key. It takes the fields that it uses out of the body. Returns `None` for an
/// operation that it does not know.
pub type ParseWrite = fn(
    &str,
    &str,
    &mut WriteBody,
    Option<&str>,
) -> Result<Option<(EntityId, Command)>, ServiceError>;

/// How the server parses and answers the writes of a feature.
#[derive(Clone, Copy, Debug)]
pub struct WriteHooks {
    /// For the writes of a batch.
    pub parse: ParseWrite,
    /// For batches and for single writes.
    pub render: RenderReply,
}

/// A feature that this node was built without.
#[derive(Clone, Copy, Debug)]
pub struct MissingFeature {
    /// The name of the Cargo feature. Writes of a batch to a collection of this name are refused.
    pub name: &'static str,
    /// Requests for these paths, and for all paths below them, are refused.
    pub paths: &'static [&'static str],
}

impl MissingFeature {
    pub(crate) fn has_path(&self, path: &str) -> bool {
        let mut rests = self.paths.iter().filter_map(|own| path.strip_prefix(own));
        rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    pub(crate) fn refusal(&self) -> ServiceError {
        ServiceError::missing_feature(self.name)
    }
}

/// The service, and what only HTTP needs.
pub struct HttpState {
    /// Everything that clients can ask for.
    pub service: Arc<Service>,
    /// The maximum sizes and the timeouts of requests, and the times for a shutdown.
    pub limits: HttpLimits,
    /// The directory for request bodies that are written to files. The default is the system's
    /// temporary directory.
    pub spool: PathBuf,
    /// The web pages that may use the API.
    pub(super) cors: Cors,
    /// The request metrics.
    pub(super) meter: HttpMetrics,
    pub(super) request_ids: RequestIds,
    /// Cancelled when this node begins to shut down.
    pub(super) draining: CancellationToken,
    /// The proxies whose headers about the client's address are trusted.
    pub(super) proxies: TrustedProxies,
    /// TLS, if HTTP uses it.
    pub tls: Option<Arc<Tls>>,
    /// True if the node has made its certificate itself.
    pub has_own_certificate: bool,
    /// True if clients on other machines need no TLS.
    pub allows_plaintext: bool,
    /// True if proxies and all pages of this machine may use the node while it needs no token.
    pub is_open_on_purpose: bool,
    pub(super) request_memory: RequestMemory,
    pub(super) response_memory: ResponseMemory,
    /// For the responses that needed no access token.
    pub(super) anonymous_response_memory: ResponseMemory,
    pub(super) write_hooks: Vec<WriteHooks>,
    /// Requests of these features are refused with a problem that names the feature.
    pub missing_features: Vec<MissingFeature>,
    /// The parts of the API description.
    pub(super) descriptions: Vec<Description>,
    /// The API description, made for the first client that asks for it.
    pub(super) description_json: OnceLock<Bytes>,
    /// Made for the first request with a wrong body or method.
    pub(super) usages: OnceLock<Vec<Usage>>,
    pub(super) sections: OnceLock<Vec<Section>>,
}

impl Deref for HttpState {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}

impl HttpState {
    /// Returns the address of the client of a request from `peer`, also behind trusted proxies.
    #[must_use]
    pub fn client_ip(&self, peer: SocketAddr, headers: &HeaderMap) -> IpAddr {
        self.proxies.client(peer, headers).ip()
    }

    /// The state of an API over `service`.
    #[must_use]
    pub fn new(service: Arc<Service>, limits: HttpLimits) -> Self {
        Self {
            service,
            proxies: TrustedProxies::default(),
            tls: None,
            has_own_certificate: false,
            allows_plaintext: false,
            is_open_on_purpose: false,
            limits,
            spool: env::temp_dir(),
            cors: Cors::default(),
            meter: HttpMetrics::new(Vec::new()),
            request_ids: RequestIds::default(),
            draining: CancellationToken::new(),
            request_memory: RequestMemory::default(),
            response_memory: ResponseMemory::default(),
            anonymous_response_memory: ResponseMemory::for_anonymous(),
            write_hooks: Vec::new(),
            missing_features: Vec::new(),
            descriptions: Vec::new(),
            description_json: OnceLock::new(),
            usages: OnceLock::new(),
            sections: OnceLock::new(),
        }
    }

    /// Lets web pages of `origins` use the API. An origin is a scheme and a host, as browsers send
    /// it, or `*` for all.
    #[must_use]
    pub fn allowing(mut self, origins: Vec<String>) -> Self {
        self.cors = Cors::new(origins);
        self
    }

    /// Trusts what proxies in `networks` say about the client's address.
    #[must_use]
    pub fn trusting(mut self, networks: Vec<IpNet>) -> Self {
        self.proxies = TrustedProxies::new(networks);
        self
    }

    /// Returns the value of `Access-Control-Allow-Origin`, if the page of a request may use the API.
    pub(crate) fn allowed_origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        // A page has no token unless somebody has given it one.
        let allows_this_machine = || self.is_open_on_purpose || !self.clients.is_open();
        self.cors.allowed(headers, allows_this_machine)
    }

    /// Returns the result of a write, whether the core or a feature made `reply`.
    pub(crate) fn outcome(&self, reply: &Reply) -> Result<WriteOutcome, ServiceError> {
        for hooks in &self.write_hooks {
            if let Some(outcome) = (hooks.render)(reply.original())? {
                return Ok(outcome);
            }
        }
        WriteOutcome::from_reply(reply)
    }

    /// Answers a write. `token` is the new session token.
    pub fn respond(&self, reply: &Reply, token: &str) -> Result<Response, Problem> {
        Ok(self.outcome(reply)?.into_response(reply, token))
    }
}
