//! The parts that the HTTPS clients of a node share.

use std::{error::Error, iter::successors};

use grapevine_client::explain_tls_error;
use rustls::{ClientConfig, RootCertStore, crypto::ring};

pub(super) type BoxError = Box<dyn Error + Send + Sync>;

/// Reads the certificate authorities of the system, or those that `SSL_CERT_FILE` and
/// `SSL_CERT_DIR` name.
pub(super) fn client_config() -> ClientConfig {
    let found = rustls_native_certs::load_native_certs();
    if let Some(error) = found.errors.first() {
        tracing::warn!(%error, "cannot read all certificate authorities");
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    ClientConfig::builder_with_provider(ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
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
