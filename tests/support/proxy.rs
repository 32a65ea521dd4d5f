//! A TCP proxy that cuts connections off in the middle of a transfer.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// The size of the chunks that are passed on, and so the precision of a cut.
const CHUNK_BYTES: usize = 16 * 1024;

/// Forwards connections to one target. Dropping it stops the proxy.
#[derive(Debug)]
pub(crate) struct TearingProxy {
    address: SocketAddr,
    torn: Arc<AtomicUsize>,
    _accepting: JoinSet<()>,
}

impl TearingProxy {
    /// Forwards to `target`. Resets the first connection on which the target has sent `cuts[0]`
    /// bytes, then the first with `cuts[1]` bytes, and so on. After the last cut it resets nothing.
    pub(crate) async fn start(target: String, cuts: Vec<usize>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0")
            .await
            .expect("there is a free port");
        let address = listener.local_addr().expect("the socket is bound");
        let torn = Arc::new(AtomicUsize::new(0));
        let counter = torn.clone();
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let (target, cuts, torn) = (target.clone(), cuts.clone(), counter.clone());
                connections.spawn(async move { forward(client, &target, &cuts, &torn).await });
            }
        });
        Self {
            address,
            torn,
            _accepting: accepting,
        }
    }

    /// The address on which the proxy listens.
    pub(crate) fn address(&self) -> String {
        self.address.to_string()
    }

    /// The number of connections that were cut off.
    pub(crate) fn torn(&self) -> usize {
        self.torn.load(Ordering::SeqCst)
    }
}

/// Copies bytes both ways until the next cut.
async fn forward(client: TcpStream, target: &str, cuts: &[usize], torn: &AtomicUsize) {
    let Ok(server) = TcpStream::connect(target).await else {
        return;
    };
    // A reset, as when a cable is pulled or a process dies, not a clean close.
    for stream in [&client, &server] {
        stream
            .set_zero_linger()
            .expect("the socket is a TCP socket");
    }
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let there = async {
        let _ended = copy(&mut from_client, &mut to_server).await;
    };
    let back = async {
        let mut passed = 0;
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(read @ 1..) = from_server.read(&mut chunk).await {
            passed += read;
            let next = torn.load(Ordering::SeqCst);
            if cuts.get(next).is_some_and(|cut| passed >= *cut) {
                torn.fetch_add(1, Ordering::SeqCst);
                return;
            }
            if to_client.write_all(&chunk[..read]).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = there => {}
        () = back => {}
    }
}
