//! Says what is wrong with a certificate or a handshake, and what the operator can do.

use std::io;

use grapevine_util::advice::NEW_CERTIFICATE;
use rustls::{
    CertificateError, Error, RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

/// Explains why a certificate and a key cannot be loaded.
pub(super) fn unusable_pair(error: &Error) -> String {
    match error {
        Error::InconsistentKeys(_) => "the key belongs to another certificate; check `tls_key`, \
            and that the certificate of the node comes first in `tls_cert`"
            .to_owned(),
        Error::InvalidCertificate(_) => format!(
            "the certificate is older than X.509 v3, or has an unsupported extension; \
             {NEW_CERTIFICATE}"
        ),
        _ => "the type of the key is not supported; use RSA with 2048 to 4096 bits, ECDSA with \
              P-256 or P-384, or Ed25519"
            .to_owned(),
    }
}

/// Returns the reason why our clients refuse `certificate` even if they trust its issuer.
pub(super) fn defect(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    let certificate = ParsedCertificate::try_from(certificate).ok()?;
    // The check of the certificate itself comes before the search for its issuer.
    let roots = RootCertStore::empty();
    let result =
        verify_server_cert_signed_by_trust_anchor(&certificate, &roots, &[], UnixTime::now(), &[]);
    match result {
        Err(error) if error.to_string().contains("CaUsedAsEndEntity") => {
            return Some("is that of an authority (CA:TRUE)");
        }
        Err(Error::InvalidCertificate(CertificateError::InvalidPurposeContext { .. })) => {
            return Some("lacks serverAuth in its extendedKeyUsage");
        }
        _ => {}
    }
    match verify_server_name(&certificate, &ServerName::try_from("invalid").ok()?) {
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            presented,
            ..
        })) if presented.is_empty() => Some("names no host in its subjectAltName"),
        _ => None,
    }
}

/// Adds advice to the error of a handshake.
pub(super) fn failed_handshake(error: io::Error) -> io::Error {
    let advice = match error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<Error>())
    {
        Some(Error::AlertReceived(_)) => {
            "the client gave up; check that it trusts the certificate, and uses one of its names"
        }
        Some(_) => "the client must use TLS 1.2 or 1.3 with a modern cipher; update it",
        None => return error,
    };
    io::Error::new(error.kind(), format!("{advice} ({error})"))
}
