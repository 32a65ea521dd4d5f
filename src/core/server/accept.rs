//! Accepts connections until the node shuts down, and then lets those that are open finish.

use std::{
    future::Future,
    io,
    net::SocketAddr,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use grapevine_platform::raise_open_files_limit;
use tokio::{
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use tokio_rustls::server::TlsStream;
use tokio_util::{
    either::Either,
    sync::CancellationToken,
    task::{AbortOnDropHandle, TaskTracker},
};

use super::{
    connections::{ConnectionPermit, Connections},
    read_deadline::ReadDeadline,
    socket,
    tls::{Tls, is_http2},
};

/// The maximum number of open connections of clients. To accept one more, an idle one is closed.
const MAX_CONNECTIONS: usize = 16_384;
/// The least number of open files that a node keeps for itself. It needs about 20 without any peer.
const MIN_OWN_FILES: usize = 48;
/// The maximum time in which a slow client must read each 64 KiB of its response.
const READ_WITHIN: Duration = Duration::from_secs(60);
/// How long a node that shuts down still answers on open connections.
const LINGER: Duration = Duration::from_millis(500);
/// How long a node that shuts down still accepts connections whose TCP handshake has begun.
const HANDSHAKE_GRACE: Duration = Duration::from_millis(100);
/// How long to wait after accepting failed, for example because there are no file descriptors left.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(100);

/// The connections of all servers of this process, because they share its limit on open files.
static CONNECTIONS: LazyLock<Connections> = LazyLock::new(|| Connections::new(max_connections()));

/// How a server shuts down, step by step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainTimes {
    /// How long it still serves as before, while the node already reports that it is shutting down.
    pub notice: Duration,
    /// How long it then still answers on open connections. Not a setting: 500 ms.
    pub linger: Duration,
    /// How long it then waits for the requests in progress.
    pub timeout: Duration,
}

impl DrainTimes {
    /// Creates the times from the two settings.
    #[must_use]
    pub const fn from_ms(notice_ms: u64, timeout_ms: u64) -> Self {
        Self {
            notice: Duration::from_millis(notice_ms),
            linger: LINGER,
            timeout: Duration::from_millis(timeout_ms),
        }
    }
}

/// A server on one listener.
pub struct Server {
    /// The socket, already bound.
    pub listener: TcpListener,
    /// TLS, if the server uses it.
    pub tls: Option<Arc<Tls>>,
    /// If false, a server with TLS serves only clients on loopback without it.
    pub allows_plaintext: bool,
    /// How the server shuts down.
    pub times: DrainTimes,
    /// Cancelled when the shutdown begins.
    pub draining: CancellationToken,
    /// Cancelled when connections must end after their current request.
    pub closing: CancellationToken,
}

/// A connection that was accepted.
pub struct IncomingConnection {
    /// The address of the client.
    pub client: SocketAddr,
    /// The permit among the open connections.
    pub permit: Arc<ConnectionPermit>,
    /// Cancelled when the connection must end after its current request.
    pub closing: CancellationToken,
    stream: TcpStream,
    tls: Option<Arc<Tls>>,
    allows_plaintext: bool,
}

/// The bytes of a connection, encrypted or not.
pub(crate) type Stream = ReadDeadline<Either<Box<TlsStream<TcpStream>>, TcpStream>>;

/// A connection that is ready for requests.
pub enum NegotiatedStream {
    /// The client speaks TLS.
    Encrypted(Stream),
    /// The same, and the client chose HTTP/2 in the TLS handshake.
    Http2(Stream),
    /// The client speaks without TLS, and may do so.
    Plain(Stream),
    /// The client speaks without TLS, but needs it.
    NeedsTls(Stream),
}

impl Server {
    /// Serves until `shutdown` is ready. `serve` answers the requests of one connection. Then the
    /// server shuts down in these steps:
    ///
    /// 1. For [`DrainTimes::notice`], it serves as before.
    /// 2. For [`DrainTimes::linger`], it accepts no new connections but still answers on the open
    ///    ones. Closing a connection while its client sends would leave a request without a
    ///    response.
    /// 3. It calls `close`, which ends idle connections and requests that wait, and finishes the
    ///    requests in progress. After [`DrainTimes::timeout`] it cuts off those that are left.
    pub async fn run<F>(
        self,
        shutdown: impl Future<Output = ()>,
        close: impl FnOnce(),
        serve: impl Fn(IncomingConnection) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let Self {
            listener,
            tls,
            allows_plaintext,
            times,
            draining,
            closing,
        } = self;
        let connections = &*CONNECTIONS;
        let tasks = TaskTracker::new();
        let abort_token = CancellationToken::new();
        let had_clients = AtomicBool::new(false);
        let mut drained = Box::pin(async {
            shutdown.await;
            draining.cancel();
            sleep(times.notice).await;
            if had_clients.load(Ordering::Relaxed) {
                if let Err(error) = socket::refuse_new_connections(&listener) {
                    tracing::debug!(%error, "new connections cannot be refused before the listener is closed");
                }
                sleep(times.linger.min(HANDSHAKE_GRACE)).await;
            }
        });
        let certificate_reload = tls
            .clone()
            .map(|tls| tokio::spawn(tls.reload_when_changed()));
        loop {
            let accepted = async {
                let (stream, client) = listener.accept().await?;
                let permit = connections
                    .acquire(client.ip(), abort_token.child_token())
                    .await;
                Ok::<_, io::Error>((Arc::new(permit), stream, client))
            };
            let (permit, stream, client) = tokio::select! {
                () = &mut drained => break,
                accepted = accepted => match accepted {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection; trying again");
                        sleep(ACCEPT_RETRY_AFTER).await;
                        continue;
                    }
                },
            };
            had_clients.store(true, Ordering::Relaxed);
            let served = serve(IncomingConnection {
                client,
                permit: permit.clone(),
                // Each connection has its own, because every look at a token takes its lock.
                closing: closing.child_token(),
                stream,
                tls: tls.clone(),
                allows_plaintext: allows_plaintext || client.ip().to_canonical().is_loopback(),
            });
            // Two tasks, so that the token is not polled each time the connection is.
            let served = AbortOnDropHandle::new(tasks.spawn(served));
            tasks.spawn(async move {
                permit.abort_token().run_until_cancelled(served).await;
            });
        }
        drop(drained);
        drop(listener);
        if had_clients.load(Ordering::Relaxed) {
            sleep(times.linger).await;
        }
        if let Some(certificate_reload) = certificate_reload {
            certificate_reload.abort();
        }
        close();
        tasks.close();
        if timeout(times.timeout, tasks.wait()).await.is_err() {
            tracing::warn!(
                connections = tasks.len(),
                "requests did not finish in time and are cut off"
            );
            abort_token.cancel();
            tasks.wait().await;
        }
    }
}

/// Raises the limit on open files as far as the system allows, and returns how many connections
/// clients may have. They leave a fifth of the files, and at least `MIN_OWN_FILES`, to the store
/// and the peers.
#[must_use]
pub fn max_connections() -> usize {
    let files = raise_open_files_limit().and_then(|files| usize::try_from(files).ok());
    files.map_or(MAX_CONNECTIONS, |files| {
        let own = MIN_OWN_FILES.max(files / 5);
        files.saturating_sub(own).clamp(1, MAX_CONNECTIONS)
    })
}

impl IncomingConnection {
    /// Does the TLS handshake, if the server uses TLS. Returns `None` if the handshake fails.
    pub async fn open(self) -> Option<NegotiatedStream> {
        let client = self.client;
        let closing = self.closing;
        let stream = self.stream;
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY; small responses may be delayed");
        }
        if let Err(error) = socket::notice_lost_client(&stream, READ_WITHIN) {
            tracing::debug!(%error, "cannot set the timeouts of a connection; a lost client is noticed late");
        }
        if let Err(error) = socket::limit_unsent_bytes(&stream) {
            tracing::debug!(%error, "cannot set TCP_NOTSENT_LOWAT; a slow client may be cut off");
        }
        let bounded = |stream| ReadDeadline::new(stream, READ_WITHIN);
        let Some(tls) = self.tls else {
            return Some(NegotiatedStream::Plain(bounded(Either::Right(stream))));
        };
        match closing
            .run_until_cancelled(tls.accept(stream, self.allows_plaintext))
            .await?
        {
            Ok(Either::Left(stream)) => {
                let opened = if is_http2(&stream) {
                    NegotiatedStream::Http2
                } else {
                    NegotiatedStream::Encrypted
                };
                Some(opened(bounded(Either::Left(Box::new(stream)))))
            }
            Ok(Either::Right(stream)) if self.allows_plaintext => {
                Some(NegotiatedStream::Plain(bounded(Either::Right(stream))))
            }
            Ok(Either::Right(stream)) => {
                Some(NegotiatedStream::NeedsTls(bounded(Either::Right(stream))))
            }
            Err(error) => {
                tracing::debug!(%client, %error, "a TLS handshake failed");
                None
            }
        }
    }
}
