//! TLS 1.2 and 1.3, by `rustls`. The certificate is read again when its files change.
//!
//! The files are read every few seconds and compared, not watched. This also works for symbolic
//! links, and for file systems without reliable timestamps. Files that cannot be used (for example
//! a new certificate with the old key, while only one of them is replaced) are logged once and
//! change nothing. Open connections keep their certificate.
//!
//! A certificate that has expired, or is not valid yet, does not replace a valid one. It waits
//! until it is valid.
//!
//! Invariant: no message contains a private key.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use arc_swap::ArcSwap;
use grapevine_secret::{read_bounded_bytes, warn_if_shared};
use grapevine_util::{
    advice::NEW_CERTIFICATE,
    clock::{SystemClock, WallClock as _},
};
use rustls::{
    CertificateError, Error, RootCertStore, ServerConfig,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::{Acceptor, ClientHello, ParsedCertificate, ResolvesServerCert},
    sign::CertifiedKey,
    version::{TLS12, TLS13},
};
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout_at},
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use tokio_util::either::Either;

use super::validity::Validity;

/// How often the files are read.
const POLL_PERIOD: Duration = Duration::from_secs(2);
/// How long a handshake may take. Handshakes run at the same time, so a silent client does not
/// block others.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The maximum size of each file in bytes.
const MAX_FILE_BYTES: u64 = 1_024 * 1_024;
/// HTTP/1.1 in the TLS handshake (RFC 7301, section 6).
const HTTP_1: &[u8] = b"http/1.1";
/// HTTP/2 in the TLS handshake (RFC 9113, section 3.2).
const HTTP_2: &[u8] = b"h2";
/// The first byte of a TLS handshake. No request of another protocol begins with it.
const HANDSHAKE: u8 = 0x16;
const NOT_POISONED: &str = "no holder of the lock panics";

/// The reason why TLS cannot be used with these files. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        /// The path of the certificate file or the key file, whichever failed.
        path: PathBuf,
        /// The I/O error, for example a missing file or a missing permission.
        source: io::Error,
    },
    /// A file does not have the expected content.
    #[error("{} does not hold {what} in PEM; {advice}", path.display())]
    NotPem {
        /// The path of the file that could be read, but does not contain `what`.
        path: PathBuf,
        /// The expected content.
        what: &'static str,
        /// The way to get such a file.
        advice: &'static str,
    },
    /// Certificate and key cannot be used.
    #[error("cannot use the certificate with its key: {}", unusable_pair(.0))]
    Unusable(rustls::Error),
}

/// The content of both files.
#[derive(Clone, Default, PartialEq, Eq)]
struct Files {
    cert: Vec<u8>,
    key: Vec<u8>,
}

/// TLS for the servers of a node.
pub struct Tls {
    cert: PathBuf,
    key: PathBuf,
    /// The configuration for clients that prefer HTTP/2.
    http2: Arc<ServerConfig>,
    /// The same for all other clients.
    http1: Arc<ServerConfig>,
    certificate: Arc<Certificate>,
    /// The content of the files when they were last read.
    seen: Mutex<Files>,
    /// The certificate in the files, if it is not in use yet.
    pending: Mutex<Option<Chain>>,
    handshake_within: Duration,
}

/// A certificate chain with its key.
struct Chain {
    certified: Arc<CertifiedKey>,
    validity: Validity,
}

/// The certificate of the next connection.
struct Certificate(ArcSwap<Chain>);

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.load().certified))
    }
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificate").finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the certificate chain in `cert` and its private key in `key`.
    pub fn open(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        #[expect(
            deprecated,
            reason = "post-quantum key exchange needs aws-lc, a long build in C"
        )]
        let provider = Arc::new(ring::default_provider());
        let files = Files::read(cert, key)?;
        warn_if_shared(key);
        let chain = files.chain(cert, key, &provider)?;
        if let Some(problem) = chain.validity.problem(now_s()) {
            let certificate = cert.display();
            tracing::warn!(
                %certificate,
                "the certificate {problem}; clients will refuse it, so renew it or check the clock"
            );
        }
        let certificate = Arc::new(Certificate(ArcSwap::from_pointee(chain)));
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13, &TLS12])
            .map_err(TlsError::Unusable)?
            .with_no_client_auth();
        let config = config.with_cert_resolver(certificate.clone());
        let offering = |protocol: &[u8]| {
            let mut config = config.clone();
            config.alpn_protocols = vec![protocol.to_vec()];
            Arc::new(config)
        };
        Ok(Self {
            cert: cert.to_owned(),
            key: key.to_owned(),
            http2: offering(HTTP_2),
            http1: offering(HTTP_1),
            certificate,
            seen: Mutex::new(files),
            pending: Mutex::default(),
            handshake_within: HANDSHAKE_WITHIN,
        })
    }

    /// Returns the time at which the certificate in use, or one of its intermediates, expires, in
    /// seconds since 1970-01-01T00:00:00Z.
    #[must_use]
    pub fn expiry_s(&self) -> u64 {
        u64::try_from(self.certificate.0.load().validity.not_after_s).unwrap_or_default()
    }

    /// Does the TLS handshake, within its time limit. If the client does not speak TLS, returns the
    /// connection unchanged on the right.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        allows_plaintext: bool,
    ) -> io::Result<Either<TlsStream<TcpStream>, TcpStream>> {
        let deadline = Instant::now() + self.handshake_within;
        let mut first = [0];
        match timeout_at(deadline, stream.peek(&mut first)).await {
            // A pool of Redis connections is silent until it has a command. A TLS client is not.
            Err(_) if allows_plaintext => {}
            peeked => drop(peeked??),
        }
        if first[0] != HANDSHAKE {
            return Ok(Either::Right(stream));
        }
        let handshake = timeout_at(deadline, self.handshake(stream)).await?;
        handshake.map(Either::Left).map_err(failed_handshake)
    }

    /// Agrees on the protocol that the client prefers, where `rustls` would take the server's.
    ///
    /// Browsers prefer HTTP/2. Node prefers HTTP/1.1, and needs it: with HTTP/2, it keeps sending
    /// its requests into a connection that the network has dropped, for two minutes.
    async fn handshake(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let config = if prefers_http2(&start.client_hello()) {
            &self.http2
        } else {
            &self.http1
        };
        start.into_stream(Arc::clone(config)).await
    }

    /// Reads the files again every few seconds, for ever.
    pub(crate) async fn reload_when_changed(self: Arc<Self>) {
        loop {
            sleep(POLL_PERIOD).await;
            let tls = self.clone();
            let reloaded = tokio::task::spawn_blocking(move || tls.reload(now_s()));
            match reloaded.await {
                Ok(Ok(true)) => tracing::info!(
                    certificate = %self.cert.display(),
                    "new connections use the new certificate"
                ),
                Ok(Ok(false)) | Err(_) => {}
                Ok(Err(error)) => tracing::error!(
                    %error,
                    "cannot use the changed certificate; the previous one stays in use"
                ),
            }
        }
    }

    /// Reads the files again. Returns true if a new certificate is in use. Returns an error only
    /// once for each change.
    fn reload(&self, now_s: i64) -> Result<bool, TlsError> {
        let mut pending = self.pending.lock().expect(NOT_POISONED);
        let changed = self.read_changed().transpose();
        let is_new = changed.is_some();
        if let Some(chain) = changed {
            *pending = None;
            *pending = Some(chain?);
        }
        let Some(new) = pending.as_ref().map(|chain| chain.validity) else {
            return Ok(false);
        };
        if let Some(problem) = new.problem(now_s) {
            let current = self.certificate.0.load().validity;
            let keeps = current.problem(now_s).is_none() || new.not_after_s < current.not_after_s;
            if is_new {
                let result = if keeps {
                    "the previous one stays in use"
                } else {
                    "clients will refuse it"
                };
                let certificate = self.cert.display();
                tracing::warn!(%certificate, "the new certificate {problem}; {result}");
            }
            if keeps {
                return Ok(false);
            }
        }
        let chain = pending.take().expect("a chain is pending");
        self.certificate.0.store(Arc::new(chain));
        Ok(true)
    }

    /// Returns the certificate in the files, if they have changed.
    fn read_changed(&self) -> Result<Option<Chain>, TlsError> {
        let mut seen = self.seen.lock().expect(NOT_POISONED);
        let files = Files::read(&self.cert, &self.key);
        let content = files.as_ref().cloned().unwrap_or_default();
        if content == *seen {
            return Ok(None);
        }
        *seen = content;
        let provider = self.http1.crypto_provider();
        files?.chain(&self.cert, &self.key, provider).map(Some)
    }
}

/// A client lists its protocols in descending order of preference (RFC 7301, section 3.1).
fn prefers_http2(hello: &ClientHello<'_>) -> bool {
    let mut offered = hello.alpn().into_iter().flatten();
    offered.find(|protocol| [HTTP_1, HTTP_2].contains(protocol)) == Some(HTTP_2)
}

/// Returns true if the client chose HTTP/2.
pub(crate) fn is_http2(stream: &TlsStream<TcpStream>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(HTTP_2)
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls")
            .field("cert", &self.cert)
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

impl Files {
    fn read(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        Ok(Self {
            cert: read(cert)?,
            key: read(key)?,
        })
    }

    /// Returns the certificate with its key, if they belong together.
    fn chain(&self, cert: &Path, key: &Path, provider: &CryptoProvider) -> Result<Chain, TlsError> {
        let no_certificates = || TlsError::NotPem {
            path: cert.to_owned(),
            what: "certificates",
            advice: "check `tls_cert`, or convert the file with `openssl x509 -in FILE`",
        };
        let no_key = |_| TlsError::NotPem {
            path: key.to_owned(),
            what: "a private key",
            advice: "check `tls_key`; if the key has a password or another format, convert it \
                     with `openssl pkey -in FILE`",
        };
        let chain: Result<Vec<CertificateDer<'static>>, _> =
            CertificateDer::pem_slice_iter(&self.cert).collect();
        let chain = chain.ok().filter(|chain| !chain.is_empty());
        let chain = chain.ok_or_else(no_certificates)?;
        let secret = PrivateKeyDer::from_pem_slice(&self.key).map_err(no_key)?;
        let validity = Validity::from_chain(&chain).ok_or_else(no_certificates)?;
        if let Some(defect) = chain.first().and_then(certificate_defect) {
            tracing::warn!(
                certificate = %cert.display(),
                "the certificate {defect}, so the command line and leaves will refuse it; {}",
                grapevine_util::advice::NEW_CERTIFICATE
            );
        }
        let certified = CertifiedKey::from_der(chain, secret, provider);
        Ok(Chain {
            certified: Arc::new(certified.map_err(TlsError::Unusable)?),
            validity,
        })
    }
}

fn now_s() -> i64 {
    i64::try_from(SystemClock.unix_ms() / 1_000).unwrap_or(i64::MAX)
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let read = read_bounded_bytes(path, MAX_FILE_BYTES).map(|bytes| bytes.to_vec());
    read.map_err(|source| TlsError::Unreadable {
        path: path.to_owned(),
        source,
    })
}

/// Explains why a certificate and a key cannot be loaded.
fn unusable_pair(error: &Error) -> String {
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
fn certificate_defect(certificate: &CertificateDer<'_>) -> Option<&'static str> {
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
fn failed_handshake(error: io::Error) -> io::Error {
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

#[cfg(test)]
mod tests;
