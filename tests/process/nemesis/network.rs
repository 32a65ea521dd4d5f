//! The simulated network between the nodes, which delays, drops and cuts their traffic.
//!
//! Each node lives in its own network namespace, in which the addresses of the other nodes are
//! local. There the [`port`](super::port) of the node listens, and passes all traffic over Unix
//! sockets to the one switch here. So neither the nodes nor the kernel notice that the network is
//! simulated, and a partition is as silent as a pulled cable.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rand::RngExt;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, UnixDatagram, UnixListener, UnixStream},
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// The number of nodes that the schedules of faults know.
pub(crate) const NODES: usize = 5;
/// The number of ports of the switch.
pub(crate) const MAX_NODES: usize = 8;

/// The largest payload of a UDP datagram, and two bytes for the sender and the receiver.
pub(crate) const MAX_DATAGRAM_BYTES: usize = 65_507 + 2;

/// The header of a connection: its kind and, between peers, the caller and the called node.
pub(crate) const HEADER_BYTES: usize = 3;
pub(crate) const TO_PEER: u8 = b'P';
pub(crate) const TO_HTTP: u8 = b'H';

const CHUNK_BYTES: usize = 16 * 1024;

/// The number of chunks that can be in transit in one direction of a connection.
const MAX_CHUNKS: usize = 64;

/// About the time that TCP takes to send a lost segment again.
const RETRANSMIT: Duration = Duration::from_millis(200);

/// One direction between two nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Link {
    pub(crate) cut: bool,
    pub(crate) delay_ms: u64,
    /// The percentage of datagrams that are lost, and of segments that arrive late.
    pub(crate) loss: u32,
}

/// The current state of the network.
#[derive(Clone, Debug, Default)]
pub(crate) struct Conditions {
    /// The links, by sender and receiver.
    pub(crate) links: [[Link; MAX_NODES]; MAX_NODES],
    /// Nodes whose answers to clients are cut off.
    pub(crate) mute: [bool; MAX_NODES],
    /// How often the connections of each node have been reset.
    pub(crate) resets: [u64; MAX_NODES],
}

/// The switch. Dropping it closes all connections.
#[derive(Debug)]
pub(crate) struct Network {
    conditions: Arc<watch::Sender<Conditions>>,
    http: Vec<String>,
    _tasks: JoinSet<()>,
}

pub(crate) fn switch_stream(directory: &Path) -> PathBuf {
    directory.join("switch.stream")
}

pub(crate) fn switch_datagram(directory: &Path) -> PathBuf {
    directory.join("switch.datagram")
}

pub(crate) fn port_stream(directory: &Path, node: usize) -> PathBuf {
    directory.join(format!("port-{node}.stream"))
}

pub(crate) fn port_datagram(directory: &Path, node: usize) -> PathBuf {
    directory.join(format!("port-{node}.datagram"))
}

impl Network {
    /// Starts a network without faults. Its sockets are in `directory`.
    pub(crate) async fn start(directory: &Path) -> Self {
        let conditions = Arc::new(watch::Sender::new(Conditions::default()));
        let mut tasks = JoinSet::new();
        let listener = UnixListener::bind(switch_stream(directory)).expect("the path is free");
        tasks.spawn(connect_peers(
            listener,
            directory.to_owned(),
            conditions.subscribe(),
        ));
        let socket = UnixDatagram::bind(switch_datagram(directory)).expect("the path is free");
        tasks.spawn(pass_datagrams(
            socket,
            directory.to_owned(),
            conditions.subscribe(),
        ));
        let mut http = Vec::new();
        for node in 0..MAX_NODES {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            http.push(format!(
                "http://{}",
                listener.local_addr().expect("the socket is bound")
            ));
            let to = port_stream(directory, node);
            tasks.spawn(connect_clients(listener, to, node, conditions.subscribe()));
        }
        Self {
            conditions,
            http,
            _tasks: tasks,
        }
    }

    /// The HTTP address of each node, for clients.
    pub(crate) fn http(&self) -> &[String] {
        &self.http
    }

    /// Changes the state of the network. The caller increases `resets`.
    pub(crate) fn set(&self, conditions: Conditions) {
        self.conditions.send_replace(conditions);
    }
}

async fn connect_peers(
    listener: UnixListener,
    directory: PathBuf,
    conditions: watch::Receiver<Conditions>,
) {
    let mut connections = JoinSet::new();
    while let Ok((mut caller, _)) = listener.accept().await {
        let directory = directory.clone();
        let conditions = conditions.clone();
        connections.spawn(async move {
            let mut header = [0; HEADER_BYTES];
            if caller.read_exact(&mut header).await.is_err() {
                return;
            }
            let from = usize::from(header[1]);
            let to = usize::from(header[2]);
            if from >= MAX_NODES || to >= MAX_NODES {
                return;
            }
            let began = conditions.borrow().resets;
            // A connection attempt across a partition waits, as the caller's kernel would keep
            // trying.
            let mut asking = conditions.clone();
            let open = asking.wait_for(|conditions| {
                let cut = conditions.links[from][to].cut || conditions.links[to][from].cut;
                !cut || conditions.resets[from] != began[from] || conditions.resets[to] != began[to]
            });
            if open.await.is_err() {
                return;
            }
            let Ok(mut called) = UnixStream::connect(port_stream(&directory, to)).await else {
                return;
            };
            if called.write_all(&header).await.is_err() {
                return;
            }
            let (asking_side, server_side) = caller.into_split();
            let (answering_side, client_side) = called.into_split();
            let mut resets = conditions.clone();
            tokio::select! {
                () = pass(asking_side, client_side, from, to, conditions.clone()) => {}
                () = pass(answering_side, server_side, to, from, conditions.clone()) => {}
                _ = resets.wait_for(|conditions| {
                    conditions.resets[from] != began[from] || conditions.resets[to] != began[to]
                }) => {}
            }
        });
        while connections.try_join_next().is_some() {}
    }
}

/// Passes bytes on in order, late if the link is slow, and not at all while it is cut.
async fn pass(
    mut reading: impl AsyncRead + Unpin,
    mut writing: impl AsyncWrite + Unpin,
    from: usize,
    to: usize,
    mut conditions: watch::Receiver<Conditions>,
) {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_CHUNKS);
    let looking = conditions.clone();
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(read @ 1..) = reading.read(&mut buffer).await {
            let link = looking.borrow().links[from][to];
            let late = delay(&link)
                + if lost(&link) {
                    RETRANSMIT
                } else {
                    Duration::ZERO
                };
            let chunk = (Instant::now() + late, buffer[..read].to_vec());
            if sender.send(chunk).await.is_err() {
                return;
            }
        }
    };
    let write = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            sleep_until(due).await;
            // TCP delivers nothing without acknowledgements, so a partition in either direction
            // stops both.
            let open = conditions.wait_for(|conditions| {
                !conditions.links[from][to].cut && !conditions.links[to][from].cut
            });
            if open.await.is_err() || writing.write_all(&chunk).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(read, write);
}

async fn pass_datagrams(
    socket: UnixDatagram,
    directory: PathBuf,
    conditions: watch::Receiver<Conditions>,
) {
    let socket = Arc::new(socket);
    let mut late = JoinSet::new();
    let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
    while let Ok(read) = socket.recv(&mut buffer).await {
        let [from, to, ..] = buffer[..read] else {
            continue;
        };
        let from = usize::from(from);
        let to = usize::from(to);
        if from >= MAX_NODES || to >= MAX_NODES {
            continue;
        }
        let link = conditions.borrow().links[from][to];
        if link.cut || lost(&link) {
            continue;
        }
        let due = Instant::now() + delay(&link);
        let socket = socket.clone();
        let datagram = buffer[..read].to_vec();
        let target = port_datagram(&directory, to);
        late.spawn(async move {
            sleep_until(due).await;
            let _nobody_listens = socket.send_to(&datagram, target).await;
        });
        while late.try_join_next().is_some() {}
    }
}

async fn connect_clients(
    listener: TcpListener,
    to: PathBuf,
    node: usize,
    conditions: watch::Receiver<Conditions>,
) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let to = to.clone();
        let conditions = conditions.clone();
        connections.spawn(async move {
            let Ok(mut server) = UnixStream::connect(to).await else {
                return;
            };
            let header = [TO_HTTP, 0, 0];
            if server.write_all(&header).await.is_err() {
                return;
            }
            let (mut from_client, mut to_client) = client.into_split();
            let (mut from_server, mut to_server) = server.into_split();
            let there = async {
                let _ended = tokio::io::copy(&mut from_client, &mut to_server).await;
            };
            let back = async {
                let mut buffer = vec![0; CHUNK_BYTES];
                while let Ok(read @ 1..) = from_server.read(&mut buffer).await {
                    if conditions.borrow().mute[node]
                        || to_client.write_all(&buffer[..read]).await.is_err()
                    {
                        return;
                    }
                }
            };
            tokio::select! {
                () = there => {}
                () = back => {}
            }
        });
        while connections.try_join_next().is_some() {}
    }
}

fn delay(link: &Link) -> Duration {
    if link.delay_ms == 0 {
        return Duration::ZERO;
    }
    Duration::from_millis(rand::random_range(
        link.delay_ms / 2..=link.delay_ms * 3 / 2,
    ))
}

fn lost(link: &Link) -> bool {
    link.loss > 0 && rand::rng().random_ratio(link.loss.min(100), 100)
}
