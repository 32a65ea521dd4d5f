//! Turns the errors of TLS into sentences that say what is wrong and what to do.

use std::{
    error::Error,
    io,
    iter::successors,
    time::{Duration, UNIX_EPOCH},
};

use grapevine_util::advice::NEW_CERTIFICATE;
use rustls::{AlertDescription, CertificateError, InvalidMessage, pki_types::UnixTime};

/// Explains `error`, if TLS has caused it. `trust` says how the user trusts another authority.
#[must_use]
pub fn explain_tls_error(error: &(dyn Error + 'static), trust: &str) -> Option<String> {
    successors(Some(error), |error| cause(*error)).find_map(|error| match error.downcast_ref() {
        Some(rustls::Error::InvalidCertificate(error)) => Some(format!(
            "the server's certificate {}",
            certificate_problem(error, trust)
        )),
        Some(error) => Some(protocol_problem(error)),
        // `tokio-rustls` has no type for this error.
        None => (error.to_string() == "tls handshake eof").then(|| {
            "the server closed the connection during the TLS handshake; check that this port \
             serves HTTPS"
                .to_owned()
        }),
    })
}

/// Like [`Error::source`], which skips the error inside an [`io::Error`].
fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(inner) => Some(inner),
        None => error.source(),
    }
}

fn protocol_problem(error: &rustls::Error) -> String {
    use rustls::Error::{AlertReceived, InvalidMessage as Invalid, PeerIncompatible};
    match error {
        Invalid(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion) => {
            "the server does not speak TLS on this port; check the port, or use http:// instead \
             of https://"
                .to_owned()
        }
        AlertReceived(AlertDescription::CertificateRequired) => {
            "the server demands a client certificate, which Grapevine cannot send; switch that \
             off on the server"
                .to_owned()
        }
        AlertReceived(AlertDescription::UnrecognisedName) => {
            "the server has no certificate for this host name; check the URL".to_owned()
        }
        PeerIncompatible(_)
        | AlertReceived(
            AlertDescription::ProtocolVersion
            | AlertDescription::HandshakeFailure
            | AlertDescription::InsufficientSecurity,
        ) => "the TLS settings of the server do not fit; let it offer TLS 1.3, or TLS 1.2 with \
             ECDHE and AES-GCM, without client certificates"
            .to_owned(),
        _ => format!("TLS failed ({error}); check the log of the server, and of each proxy"),
    }
}

fn certificate_problem(error: &CertificateError, trust: &str) -> String {
    match error {
        CertificateError::UnknownIssuer => format!(
            "is from an unknown authority; check that the server sends its intermediate \
             certificates, or {trust}"
        ),
        CertificateError::BadSignature => format!(
            "is from an unknown authority with the name of a trusted one, or has a weak key; \
             {trust}"
        ),
        CertificateError::ExpiredContext { time, not_after } => format!(
            "expired at {}; renew it, or correct the clock of this machine, which shows {}",
            date(*not_after),
            date(*time)
        ),
        CertificateError::NotValidYetContext { time, not_before } => format!(
            "is not valid before {}; wait, or correct the clock of this machine, which shows {}",
            date(*not_before),
            date(*time)
        ),
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            format!("names no host in its subjectAltName; {NEW_CERTIFICATE}")
        }
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => {
            // The names have the form `DnsName("a.example")`.
            let names = presented.iter().map(|name| {
                name.split(['(', ')'])
                    .nth(1)
                    .unwrap_or(name)
                    .trim_matches('"')
            });
            format!(
                "is for {}, not for {}; change the host in the URL, or add it to the certificate",
                names.collect::<Vec<_>>().join(", "),
                expected.to_str()
            )
        }
        CertificateError::InvalidPurposeContext { .. } => {
            "is not meant for servers; issue it with extendedKeyUsage=serverAuth".to_owned()
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "uses an unsupported algorithm; issue it with SHA-256, and with RSA, P-256 or Ed25519"
                .to_owned()
        }
        // `rustls` does not export the type of these errors.
        CertificateError::Other(other) => match other.to_string().as_str() {
            "CaUsedAsEndEntity" => format!(
                "is that of an authority (CA:TRUE), but a server needs its own; {NEW_CERTIFICATE}"
            ),
            "EndEntityUsedAsCa" => {
                "has an issuer that is no authority; sign it with a certificate that has CA:TRUE"
                    .to_owned()
            }
            "UnsupportedCertVersion" => format!("is older than X.509 v3; {NEW_CERTIFICATE}"),
            reason => format!("is not valid ({reason}); {NEW_CERTIFICATE}"),
        },
        _ => format!("is not valid ({error}); {NEW_CERTIFICATE}"),
    }
}

fn date(time: UnixTime) -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(time.as_secs()))
}
