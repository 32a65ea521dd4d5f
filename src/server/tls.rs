//! TLS 1.2 and 1.3, by `rustls`. The certificate is read again when its files change.
//!
//! The files are read every few seconds and compared, not watched. This also works for symbolic
//! links, and for file systems without reliable timestamps. Files that cannot be used (for example
//! a new certificate with the old key, while only one of them is replaced) are logged once and
//! change nothing. Open connections keep their certificate.
//!
//! Invariant: no message contains a private key.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use arc_swap::ArcSwap;
use grapevine_secret::warn_if_shared;
use rustls::{
    ServerConfig,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
    version::{TLS12, TLS13},
};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::either::Either;

/// How often the files are read.
const POLL_PERIOD: Duration = Duration::from_secs(2);
/// How long a handshake may take. Handshakes run at the same time, so a silent client does not
/// block others.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The maximum size of each file in bytes.
const MAX_FILE_BYTES: u64 = 1_024 * 1_024;
/// The protocols that are offered to clients that ask for one, the preferred one first.
const PROTOCOLS: [&[u8]; 2] = [HTTP_2, b"http/1.1"];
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
        /// The file.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// A file does not have the expected content.
    #[error("{} does not hold {what} in PEM", path.display())]
    NotPem {
        /// The file.
        path: PathBuf,
        /// The expected content.
        what: &'static str,
    },
    /// Certificate and key cannot be used.
    #[error("cannot use the certificate with its key: {0}")]
    Unusable(rustls::Error),
}

/// The content of both files.
#[derive(Clone, PartialEq, Eq)]
struct Files {
    cert: Vec<u8>,
    key: Vec<u8>,
}

/// TLS for the servers of a node.
pub struct Tls {
    cert: PathBuf,
    key: PathBuf,
    acceptor: TlsAcceptor,
    certificate: Arc<Certificate>,
    /// The content of the files when they were last read.
    seen: Mutex<Files>,
    handshake_within: Duration,
}

/// The certificate of the next connection.
struct Certificate(ArcSwap<CertifiedKey>);

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.load_full())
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
        let provider = Arc::new(ring::default_provider());
        let files = Files::read(cert, key)?;
        warn_if_shared(key);
        let certified = files.certified(cert, key, &provider)?;
        let certificate = Arc::new(Certificate(ArcSwap::from_pointee(certified)));
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13, &TLS12])
            .map_err(TlsError::Unusable)?
            .with_no_client_auth();
        let mut config = config.with_cert_resolver(certificate.clone());
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        Ok(Self {
            cert: cert.to_owned(),
            key: key.to_owned(),
            acceptor: TlsAcceptor::from(Arc::new(config)),
            certificate,
            seen: Mutex::new(files),
            handshake_within: HANDSHAKE_WITHIN,
        })
    }

    /// Does the TLS handshake, within its time limit. If the client does not speak TLS, returns the
    /// connection unchanged on the right.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
    ) -> io::Result<Either<TlsStream<TcpStream>, TcpStream>> {
        let accepted = async {
            let mut first = [0];
            stream.peek(&mut first).await?;
            if first[0] != HANDSHAKE {
                return Ok(Either::Right(stream));
            }
            self.acceptor.accept(stream).await.map(Either::Left)
        };
        timeout(self.handshake_within, accepted)
            .await
            .unwrap_or_else(|_late| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Reads the files again every few seconds, for ever.
    pub(crate) async fn reload_when_changed(self: Arc<Self>) {
        loop {
            sleep(POLL_PERIOD).await;
            let tls = self.clone();
            let reloaded = tokio::task::spawn_blocking(move || tls.reload());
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

    /// Reads the files again. Returns true if there is a new certificate. Returns an error only
    /// once for each change.
    fn reload(&self) -> Result<bool, TlsError> {
        let mut seen = self.seen.lock().expect(NOT_POISONED);
        let files = match Files::read(&self.cert, &self.key) {
            Ok(files) => files,
            Err(error) => {
                let gone = Files {
                    cert: Vec::new(),
                    key: Vec::new(),
                };
                let is_new = *seen != gone;
                *seen = gone;
                return if is_new { Err(error) } else { Ok(false) };
            }
        };
        if files == *seen {
            return Ok(false);
        }
        *seen = files.clone();
        let provider = self.acceptor.config().crypto_provider().clone();
        let certified = files.certified(&self.cert, &self.key, &provider)?;
        self.certificate.0.store(Arc::new(certified));
        Ok(true)
    }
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
    fn certified(
        &self,
        cert: &Path,
        key: &Path,
        provider: &CryptoProvider,
    ) -> Result<CertifiedKey, TlsError> {
        let not_pem = |path: &Path, what| TlsError::NotPem {
            path: path.to_owned(),
            what,
        };
        let chain: Result<Vec<CertificateDer<'static>>, _> =
            CertificateDer::pem_slice_iter(&self.cert).collect();
        let chain = chain.ok().filter(|chain| !chain.is_empty());
        let chain = chain.ok_or_else(|| not_pem(cert, "certificates"))?;
        let secret =
            PrivateKeyDer::from_pem_slice(&self.key).map_err(|_| not_pem(key, "a private key"))?;
        CertifiedKey::from_der(chain, secret, provider).map_err(TlsError::Unusable)
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
    read.map_err(|source| TlsError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rcgen::{CertificateParams, KeyPair};
    use tempfile::TempDir;
    use tokio::net::TcpListener;

    use super::*;

    /// Makes a certificate and its key, in PEM.
    fn generate_certificate() -> (String, String) {
        let params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a valid name");
        let key = KeyPair::generate().expect("a key can be generated");
        let cert = params
            .self_signed(&key)
            .expect("the certificate can be signed");
        (cert.pem(), key.serialize_pem())
    }

    fn opened(directory: &TempDir) -> Tls {
        let (cert, key) = generate_certificate();
        let paths = ["cert", "key"].map(|name| directory.path().join(name));
        fs::write(&paths[0], cert).expect("the file can be written");
        fs::write(&paths[1], key).expect("the file can be written");
        Tls::open(&paths[0], &paths[1]).expect("the certificate matches the key")
    }

    #[test]
    fn an_unusable_certificate_is_reported_once_and_changes_nothing() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let tls = opened(&directory);
        let served = || tls.certificate.0.load_full().cert.clone();
        let before = served();
        assert!(matches!(tls.reload(), Ok(false)));
        let (cert, key) = generate_certificate();
        for broken in [cert.as_str(), "nonsense", ""] {
            fs::write(&tls.cert, broken).expect("the file can be written");
            tls.reload()
                .expect_err("the certificate does not match the key");
            assert!(
                matches!(tls.reload(), Ok(false)),
                "the error was reported before"
            );
            assert_eq!(served(), before);
        }
        fs::remove_file(&tls.cert).expect("the file exists");
        tls.reload().expect_err("the file is missing");
        assert!(
            matches!(tls.reload(), Ok(false)),
            "the error was reported before"
        );
        assert_eq!(served(), before);
        fs::write(&tls.cert, &cert).expect("the file can be written");
        tls.reload().expect_err("the key is still the old one");
        fs::write(&tls.key, &key).expect("the file can be written");
        assert!(matches!(tls.reload(), Ok(true)));
        assert_ne!(served(), before);
    }

    #[tokio::test]
    async fn a_client_that_starts_no_tls_handshake_is_disconnected() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut tls = opened(&directory);
        tls.handshake_within = Duration::from_millis(50);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("the socket is bound");
        let _silent = TcpStream::connect(address)
            .await
            .expect("the listener is open");
        let (stream, _) = listener.accept().await.expect("the client has connected");
        let refused = timeout(Duration::from_secs(30), tls.accept(stream)).await;
        let refused = refused
            .expect("the handshake ends in time")
            .expect_err("the client sent nothing");
        assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
    }

    #[test]
    fn the_debug_output_does_not_show_the_private_key() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let tls = opened(&directory);
        let debug = format!("{tls:?}");
        assert!(
            debug.contains("key") && !debug.contains("PRIVATE"),
            "{debug}"
        );
    }
}
