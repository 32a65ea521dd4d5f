//! The parts that the HTTPS clients of a node share.

use std::{env, error::Error, iter::successors, sync::Arc};

use grapevine_client::{explain_tls_error, tls_config};
use hyper::Uri;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::{
        legacy::connect::{HttpConnector, proxy::Tunnel},
        proxy::matcher::Matcher,
    },
    rt::TokioIo,
};
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::either::Either;
use tower::ServiceExt as _;

/// The variables that [`Matcher::from_env`] reads.
const PROXY_VARIABLES: [&str; 6] = [
    "HTTPS_PROXY",
    "https_proxy",
    "HTTP_PROXY",
    "http_proxy",
    "ALL_PROXY",
    "all_proxy",
];

pub(super) type BoxError = Box<dyn Error + Send + Sync>;

/// Reads the certificate authorities of the system, or those that `SSL_CERT_FILE` and
/// `SSL_CERT_DIR` name.
pub(super) fn client_config() -> ClientConfig {
    let found = rustls_native_certs::load_native_certs();
    if let Some(error) = found.errors.first() {
        tracing::warn!(%error, "cannot read all certificate authorities");
    }
    tls_config(found.certs)
}

/// Returns the message of an error with those of its sources, where hyper keeps the details.
pub(super) fn with_causes(error: &(dyn Error + 'static)) -> String {
    let trust = "restart this node with the certificate of the authority in SSL_CERT_FILE";
    if let Some(explanation) = explain_tls_error(error, trust) {
        return explanation;
    }
    let causes = successors(Some(error), |error| (*error).source());
    causes
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

/// Returns the scheme, the host and the port. Without a port, a tunnel would always take 443.
fn origin(url: &Uri) -> Result<Uri, BoxError> {
    let scheme = url.scheme_str().unwrap_or_default();
    let host = url.host().unwrap_or_default();
    let default_port = if scheme == "https" { 443 } else { 80 };
    let port = url.port_u16().unwrap_or(default_port);
    Ok(format!("{scheme}://{host}:{port}").parse()?)
}

/// Refuses the URL of a proxy whose password has a character that must be escaped. hyper would take
/// a part of the password for the host, which goes into the log and to a DNS server.
fn check_proxy_variables() -> Result<(), BoxError> {
    for name in PROXY_VARIABLES {
        let url = env::var(name).unwrap_or_default();
        let rest = url.split_once("://").map_or(&*url, |(_, rest)| rest);
        if let Some((credentials, _)) = rest.rsplit_once('@')
            && credentials.contains(['/', '#', '?', '@'])
        {
            let advice = "write / as %2F, # as %23, ? as %3F and @ as %40";
            return Err(format!("the password in {name} must be escaped: {advice}").into());
        }
    }
    Ok(())
}

/// Connects to the host of `url`, through a proxy if `proxies` has one for it.
pub(super) async fn open_stream(
    url: &Uri,
    tls: Arc<ClientConfig>,
    proxies: &Matcher,
) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, BoxError> {
    let origin = origin(url)?;
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    let direct = HttpsConnector::from((tcp, Arc::clone(&tls)));
    let Some(proxy) = proxies.intercept(&origin) else {
        return Ok(Either::Left(TokioIo::new(direct.oneshot(origin).await?)));
    };
    check_proxy_variables()?;
    // This URI has no credentials, so it can be logged.
    let proxy_url = proxy.uri();
    let mut tunnel = Tunnel::new(proxy_url.clone(), direct);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    match HttpsConnector::from((tunnel, tls)).oneshot(origin).await {
        Ok(stream) => Ok(Either::Right(TokioIo::new(stream))),
        Err(error) => Err(format!("{} (proxy {proxy_url})", with_causes(&*error)).into()),
    }
}
