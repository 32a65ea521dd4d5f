//! TCP proxies: one cuts connections off in the middle of a transfer, and one is a slow link.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// The size of the chunks that are passed on, and so the precision of a cut.
const CHUNK_BYTES: usize = 16 * 1024;

/// Forwards connections to one target. Dropping it stops the proxy.
#[derive(Debug)]
pub struct TearingProxy {
    address: SocketAddr,
    torn: Arc<AtomicUsize>,
    _accepting: JoinSet<()>,
}

impl TearingProxy {
    /// Forwards to `target`. Resets the first connection on which the target has sent `cuts[0]`
    /// bytes, then the first with `cuts[1]` bytes, and so on. After the last cut it resets nothing.
    pub async fn start(target: String, cuts: Vec<usize>) -> Self {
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
                let target = target.clone();
                let cuts = cuts.clone();
                let torn = counter.clone();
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
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// The number of connections that were cut off.
    pub fn torn(&self) -> usize {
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

/// The delay and the speed of each direction of a link.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Half of the round trip.
    pub delay: Duration,
    /// All connections share it. `u64::MAX` is no limit.
    pub bytes_per_second: u64,
}

/// One direction of a [`ShapedProxy`].
#[derive(Debug)]
struct Direction {
    shape: Shape,
    /// When the link has sent everything that it accepted.
    idle_at: Mutex<Instant>,
    delivered: AtomicU64,
}

/// Forwards connections to one target over a slow link with a deep queue, as a satellite modem
/// does. Dropping it stops the proxy.
#[derive(Debug)]
pub struct ShapedProxy {
    address: SocketAddr,
    directions: Arc<[Direction; 2]>,
    up: watch::Sender<bool>,
    _accepting: JoinSet<()>,
}

impl ShapedProxy {
    pub async fn start(target: String, shape: Shape) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("there is a free port");
        let address = listener.local_addr().expect("the socket is bound");
        let directions = Arc::new([(); 2].map(|()| Direction {
            shape,
            idle_at: Mutex::new(Instant::now()),
            delivered: AtomicU64::new(0),
        }));
        let (up, is_up) = watch::channel(true);
        let shared = Arc::clone(&directions);
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let target = target.clone();
                let shared = shared.clone();
                let mut is_up = is_up.clone();
                connections.spawn(async move {
                    tokio::select! {
                        biased;
                        _ = is_up.wait_for(|up| !up) => {}
                        _ = relay(client, &target, &shared) => {}
                    }
                });
            }
        });
        Self {
            address,
            directions,
            up,
            _accepting: accepting,
        }
    }

    /// The address on which the proxy listens.
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// The number of bytes that have crossed the link, both ways.
    pub fn bytes(&self) -> u64 {
        let delivered = |direction: &Direction| direction.delivered.load(Ordering::SeqCst);
        self.directions.iter().map(delivered).sum()
    }

    /// A link that is down closes all connections. The bytes in its queue are lost.
    pub fn set_up(&self, up: bool) {
        self.up.send_replace(up);
        for direction in &*self.directions {
            *direction.idle_at.lock().expect("no holder panics") = Instant::now();
        }
    }
}

async fn relay(client: TcpStream, target: &str, directions: &[Direction; 2]) -> Option<()> {
    let server = TcpStream::connect(target).await.ok()?;
    client
        .set_nodelay(true)
        .and(server.set_nodelay(true))
        .ok()?;
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    tokio::join!(
        directions[0].copy(from_client, to_server),
        directions[1].copy(from_server, to_client)
    );
    Some(())
}

impl Direction {
    /// The size of a packet.
    const PACKET_BYTES: usize = 1_280;
    /// The length of the queue of one connection: about 5 MB.
    const MAX_PACKETS: usize = 4_096;

    async fn copy(&self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let (queue, mut queued) = mpsc::channel(Self::MAX_PACKETS);
        let accept = async move {
            let mut packet = [0; Self::PACKET_BYTES];
            while let Ok(read @ 1..) = from.read(&mut packet).await {
                let packet = (self.arrival(read), packet[..read].to_vec());
                if queue.send(packet).await.is_err() {
                    return;
                }
            }
        };
        let deliver = async move {
            while let Some((arrival, packet)) = queued.recv().await {
                if arrival > Instant::now() {
                    sleep_until(arrival).await;
                }
                if to.write_all(&packet).await.is_err() {
                    return;
                }
                let bytes = packet.len() as u64;
                self.delivered.fetch_add(bytes, Ordering::SeqCst);
            }
        };
        tokio::join!(accept, deliver);
    }

    /// Reserves the link for a packet. Returns when the packet arrives.
    fn arrival(&self, bytes: usize) -> Instant {
        let nanos = bytes as u64 * 1_000_000_000 / self.shape.bytes_per_second;
        let mut idle_at = self.idle_at.lock().expect("no holder panics");
        *idle_at = Instant::now().max(*idle_at) + Duration::from_nanos(nanos);
        *idle_at + self.shape.delay
    }
}
