//! Advice that the errors of both servers and clients give.

/// The ways to get a certificate that our clients accept.
pub const NEW_CERTIFICATE: &str = "create one with `grapevine cert new --host HOST`, or give \
    `openssl req -x509` the options `-addext basicConstraints=CA:FALSE -addext \
    subjectAltName=DNS:HOST`";
