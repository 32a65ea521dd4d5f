//! The certificate authorities that the client trusts for TLS: those in the options, or else those
//! of the system.
//!
//! The authorities of the system are read only if there is an `https` node. The program has no
//! built-in list, because such a list gets out of date. Nothing is loaded over a network.

use std::sync::Arc;

use rustls::{
    ClientConfig, RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, pem::PemObject as _},
    version::{TLS12, TLS13},
};

use crate::error::{ClientError, Result};

const DAMAGED: &str = "a certificate in the file is damaged; copy the file again";
const NOT_PEM: &str = "the file contains no PEM certificate; it needs a line BEGIN CERTIFICATE";

/// Returns the TLS configuration. It trusts the `authorities` (PEM) if there are any, or else, if
/// `needed`, those of the system.
pub(crate) fn tls(authorities: Option<&[u8]>, needed: bool) -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    match authorities {
        Some(pem) => {
            for certificate in CertificateDer::pem_slice_iter(pem) {
                let certificate = certificate.map_err(|_| unreadable(&DAMAGED))?;
                roots.add(certificate).map_err(|_| unreadable(&DAMAGED))?;
            }
            if roots.is_empty() {
                return Err(unreadable(&NOT_PEM));
            }
        }
        None if needed => {
            let found = rustls_native_certs::load_native_certs();
            // Many systems have some certificates that cannot be parsed.
            let (_added, _ignored) = roots.add_parsable_certificates(found.certs);
        }
        None => {}
    }
    #[expect(
        deprecated,
        reason = "post-quantum key exchange needs aws-lc, a long build in C"
    )]
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| unreadable(&error))?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

fn unreadable(error: &dyn std::fmt::Display) -> ClientError {
    ClientError::Options(format!("cannot use the certificate authorities: {error}"))
}
