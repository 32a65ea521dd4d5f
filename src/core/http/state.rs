//! The state that every handler gets.

use std::{
    env,
    net::{Ipv4Addr, SocketAddr},
    ops::Deref,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use grapevine_config::NodeConfig;
use grapevine_server::{DrainTimes, Tls};
use grapevine_service::Service;
use ipnet::IpNet;
use tokio_util::sync::CancellationToken;

use super::{
    contacts::import::MAX_IMPORT_BYTES,
    server::{client_address::TrustedProxies, cors::Cors, meter::Meter},
};

/// The maximum time for the headers of a request. It also limits the pause between two requests.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(60);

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
    /// The maximum size in bytes of one import of contacts.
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

/// The service, and what only HTTP needs. Cheap to clone.
#[derive(Clone)]
pub struct HttpState {
    /// Everything that clients can ask for.
    pub(super) service: Arc<Service>,
    /// The limits.
    pub(crate) limits: HttpLimits,
    /// The directory for request bodies that are written to files.
    pub(super) spool: PathBuf,
    /// The web pages that may use the API.
    pub(super) cors: Arc<Cors>,
    /// The request metrics.
    pub(super) meter: Arc<Meter>,
    /// Cancelled when this node begins to shut down.
    pub(super) draining: CancellationToken,
    /// The proxies whose headers about the client's address are trusted.
    pub(super) proxies: TrustedProxies,
    /// TLS, if HTTP uses it.
    pub(super) tls: Option<Arc<Tls>>,
}

impl Deref for HttpState {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}

impl HttpState {
    /// The state of an API over `service`.
    #[must_use]
    pub fn new(service: Arc<Service>, limits: HttpLimits) -> Self {
        Self {
            service,
            proxies: TrustedProxies::default(),
            tls: None,
            limits,
            spool: env::temp_dir(),
            cors: Arc::default(),
            meter: Arc::default(),
            draining: CancellationToken::new(),
        }
    }

    /// Lets web pages of `origins` use the API. An origin is a scheme and a host, as browsers send
    /// it, or `*` for all.
    #[must_use]
    pub fn allowing(mut self, origins: Vec<String>) -> Self {
        self.cors = Arc::new(Cors::new(origins));
        self
    }

    /// Trusts what proxies in `networks` say about the client's address.
    #[must_use]
    pub fn trusting(mut self, networks: Vec<IpNet>) -> Self {
        self.proxies = TrustedProxies::new(networks);
        self
    }

    /// Serves over TLS.
    #[must_use]
    pub fn with_tls(mut self, tls: Arc<Tls>) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Writes large request bodies to files in `directory`, not in the system's temporary
    /// directory.
    #[must_use]
    pub fn spooling_in(mut self, directory: PathBuf) -> Self {
        self.spool = directory;
        self
    }
}
