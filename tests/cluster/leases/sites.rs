//! Nodes with leases and HTTP, over a network in memory whose links can be slow or silent.

use std::{collections::BTreeSet, io, path::PathBuf, time::Duration};

use grapevine_client::{Client, ClientOptions};
use grapevine_cluster::{
    MemberList,
    transport::{Connection, Connector},
};
use grapevine_crdt::raw::Fence;
use grapevine_lease::Leasing;
use grapevine_model::{Collection, EntityId, HolderRecord, Mutation, kv};
use grapevine_store::WriteMode;
use grapevine_telemetry::metrics::Exposition;
use reqwest::RequestBuilder;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split},
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

use crate::support::{
    nodes::{Kind, MemoryNetwork, TestCluster, TestNode, all_equal},
    wait::{eventually, until},
};

pub(super) const NAMES: [&str; 5] = ["n0", "n1", "n2", "n3", "n4"];

/// The link between two nodes.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    is_cut: bool,
    /// Half of the round trip.
    delay: Duration,
    /// How long each connection needs for a byte.
    per_byte: Duration,
}

type Links = [[Link; NAMES.len()]; NAMES.len()];

struct ShapedConnector {
    from: usize,
    inner: MemoryNetwork,
    links: watch::Receiver<Links>,
}

#[async_trait::async_trait]
impl Connector for ShapedConnector {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        let to = NAMES.iter().position(|name| *name == address);
        let pair = (self.from, to.expect("it is a node"));
        let mut links = self.links.clone();
        let _test_ended = links
            .wait_for(|links| !links[pair.0][pair.1].is_cut)
            .await
            .is_err();
        // The handshake of TCP.
        let delay = links.borrow()[pair.0][pair.1].delay;
        sleep(2 * delay).await;
        let connection = self.inner.connect(address).await?;
        let (near, far) = duplex(64 * 1_024);
        let (reading, writing) = split(near);
        let (far_reading, far_writing) = split(far);
        tokio::spawn(pass(far_reading, connection.writing, pair, links.clone()));
        tokio::spawn(pass(connection.reading, far_writing, pair, links));
        Ok(Connection {
            reading: Box::new(reading),
            writing: Box::new(writing),
            remote: connection.remote,
        })
    }
}

/// Passes bytes on after the delay of the link, and not while it is cut.
async fn pass(
    mut reading: impl AsyncRead + Unpin,
    mut writing: impl AsyncWrite + Unpin,
    (one, other): (usize, usize),
    mut links: watch::Receiver<Links>,
) {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(4_096);
    let delays = links.clone();
    let read = async move {
        let mut buffer = vec![0; 64 * 1_024];
        while let Ok(read @ 1..) = reading.read(&mut buffer).await {
            let due = Instant::now() + delays.borrow()[one][other].delay;
            if sender.send((due, buffer[..read].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let write = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            sleep_until(due).await;
            let per_byte = links.borrow()[one][other].per_byte;
            if !per_byte.is_zero() {
                sleep(per_byte * u32::try_from(chunk.len()).expect("a chunk is small")).await;
            }
            let is_open = links
                .wait_for(|links| !links[one][other].is_cut)
                .await
                .is_ok();
            if !is_open || writing.write_all(&chunk).await.is_err() {
                return;
            }
        }
        let _closed_before = writing.shutdown().await;
    };
    tokio::join!(read, write);
}

/// The status, the body and the session token of a response.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) body: Value,
    pub(super) session: String,
}

impl Response {
    pub(super) async fn fetch(request: RequestBuilder) -> Self {
        let response = request.send().await.expect("the node responds");
        let session = response.headers().get("grapevine-token");
        let session = session
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default();
        Self {
            session: session.to_owned(),
            status: response.status().as_u16(),
            body: response.json().await.unwrap_or_default(),
        }
    }

    #[track_caller]
    pub(super) fn assert_success(self) -> Self {
        assert!((200..300).contains(&self.status), "{self:?}");
        self
    }

    /// Checks that it is a conflict whose detail contains `text`.
    #[track_caller]
    pub(super) fn assert_conflict(&self, text: &str) {
        let detail = self.body["detail"].as_str().unwrap_or_default();
        assert!(self.status == 409 && detail.contains(text), "{self:?}");
    }

    /// Returns the fencing token of a lease.
    #[track_caller]
    pub(super) fn token(&self) -> u64 {
        let token = self.body["token"].as_u64();
        token.unwrap_or_else(|| panic!("no lease: {self:?}"))
    }
}

/// A node.
pub(super) struct Site {
    pub(super) peer: TestNode,
    pub(super) lease_file: PathBuf,
    pub(super) leasing: Leasing,
}

impl Site {
    pub(super) fn request(&self, method: &str, path: &str) -> RequestBuilder {
        self.peer.request(method, path)
    }

    pub(super) fn under(&self, token: u64, method: &str, path: &str) -> RequestBuilder {
        self.request(method, path)
            .header("grapevine-lease", "job")
            .header("grapevine-fencing-token", token)
    }

    /// Sets `key` to 7 under a fence that these voters never gave out, as a loaded dump can.
    pub(super) async fn put_fenced(&self, key: &str, fence: Fence) {
        let record = EntityId::new(Collection::Fences, &fence.lease).expect("a name");
        let id = EntityId::new(Collection::Kv, key).expect("a key");
        let written = self
            .peer
            .store()
            .write_batch(WriteMode::Queued, move |batch| {
                let fenced = |cells: Vec<_>| (Mutation::from(cells).under(Some(fence.clone())), ());
                batch.write(&record, |edit| {
                    Ok(fenced(vec![HolderRecord::cell(edit.dot, edit.time)]))
                })?;
                batch.write(&id, |edit| {
                    let value = kv::encode("text/plain", b"7", None);
                    value.map(|value| fenced(kv::put(edit.entity, value, edit.dot, edit.time)))
                })
            });
        written
            .await
            .expect("the store works")
            .expect("the value is valid");
    }

    pub(super) async fn put_voters(&self, body: Value) -> Response {
        Response::fetch(self.request("PUT", "/v1/cluster/voters").json(&body)).await
    }

    pub(super) async fn set_voters(&self, names: &[&str], anew: bool) -> Response {
        self.put_voters(json!({"voters": names, "anew": anew}))
            .await
    }

    /// Begins a new ensemble, as soon as the connections to the lost voters have ended.
    pub(super) async fn begin_anew(&self, names: &[&str]) {
        until("new voters", async || {
            let set = self.set_voters(names, true).await;
            (set.status == 200).then_some(()).ok_or(set)
        })
        .await;
    }

    /// Stops the leases and the connections of this node for good.
    pub(super) async fn stop(&self) {
        self.leasing.shutdown().await;
        self.peer.driver().shutdown().await;
    }

    pub(super) fn client(&self) -> Client {
        let options = ClientOptions::default().node(&format!("http://{}", self.peer.http_addr()));
        options
            .and_then(ClientOptions::connect)
            .expect("it is a URL")
    }

    pub(super) async fn voters(&self) -> Value {
        Response::fetch(self.request("GET", "/v1/cluster/voters"))
            .await
            .body
    }

    /// Sends a request such as `job/renew`.
    pub(super) fn lease(&self, path: &str, body: &Value) -> RequestBuilder {
        self.request("POST", &format!("/v1/leases/{path}"))
            .json(body)
    }

    pub(super) async fn acquire(&self, lease: &str, ttl: u64, wait: u64) -> Response {
        let body = json!({"holder": "worker", "ttl": ttl, "wait": wait});
        Response::fetch(self.lease(&format!("{lease}/acquire"), &body)).await
    }

    pub(super) async fn renew(&self, token: u64) -> Response {
        Response::fetch(self.lease("job/renew", &json!({ "token": token }))).await
    }

    /// Returns true if the metrics have this line.
    pub(super) fn has_metric(&self, line: &str) -> bool {
        let mut metrics = Exposition::default();
        self.leasing.measure(&mut metrics);
        metrics
            .text()
            .expect("it is text")
            .lines()
            .any(|sample| sample == line || sample.strip_suffix(".0") == Some(line))
    }

    /// Removes another node from the member list.
    pub(super) async fn forget(&self, other: &Self) {
        let replica = other.peer.store().replica().expect("it has written");
        let members = MemberList::new(self.peer.store().clone());
        members.remove(replica).await.expect("the store works");
    }
}

/// The nodes of one cluster.
pub(super) struct Sites {
    pub(super) nodes: Vec<Site>,
    links: watch::Sender<Links>,
}

impl Sites {
    /// Starts nodes that do not know each other yet.
    pub(super) async fn apart(count: usize) -> Self {
        let cluster = TestCluster::with_kind(Kind::InMemory);
        let links = watch::Sender::default();
        let mut nodes = Vec::new();
        for (from, name) in NAMES.into_iter().take(count).enumerate() {
            let connector = ShapedConnector {
                from,
                inner: cluster.network(),
                links: links.subscribe(),
            };
            let peer = cluster
                .start(name, &[])
                .connector(connector)
                .leases()
                .service(|options| options.token_wait = Duration::from_secs(20))
                .await;
            nodes.push(Site {
                lease_file: peer.data.join("lease.redb"),
                leasing: peer.leasing.clone().expect("the node has leases"),
                peer,
            });
        }
        Self { nodes, links }
    }

    /// Starts connected nodes, of which the first `voters` vote.
    pub(super) async fn start(count: usize, voters: usize) -> Self {
        let sites = Self::apart(count).await;
        sites.join().await;
        if voters > 0 {
            // A busy member can miss the time limit for its consent.
            until("voters", async || {
                let set = sites.nodes[0].set_voters(&NAMES[..voters], false).await;
                (set.status == 200).then_some(()).ok_or(set)
            })
            .await;
        }
        sites
    }

    /// Tells all nodes the others, and waits until they are connected and agree.
    pub(super) async fn join(&self) {
        let names = &NAMES[..self.nodes.len()];
        for (node, name) in self.nodes.iter().zip(names) {
            let others = names.iter().filter(|other| *other != name);
            let others: BTreeSet<String> = others.map(|other| (*other).to_owned()).collect();
            node.peer
                .driver()
                .topology
                .set_addresses(Vec::new(), others);
        }
        for node in &self.nodes {
            let is_connected = async || (node.peer.up().await == names.len() - 1).then_some(());
            eventually("connections between all nodes", is_connected).await;
        }
        self.settle().await;
    }

    /// Waits until all nodes have the same data.
    pub(super) async fn settle(&self) {
        all_equal(&self.nodes.iter().map(|node| &node.peer).collect::<Vec<_>>()).await;
    }

    fn change(&self, some: &[usize], others: &[usize], change: impl Fn(&mut Link)) {
        self.links.send_modify(|links| {
            for (one, other) in some
                .iter()
                .flat_map(|from| others.iter().map(move |to| (from, to)))
            {
                change(&mut links[*one][*other]);
                change(&mut links[*other][*one]);
            }
        });
    }

    /// Lets nothing pass between `some` and `others`, without closing a connection.
    pub(super) fn cut(&self, some: &[usize], others: &[usize]) {
        self.change(some, others, |link| link.is_cut = true);
    }

    pub(super) fn connect(&self, some: &[usize], others: &[usize]) {
        self.change(some, others, |link| link.is_cut = false);
    }

    pub(super) fn heal(&self) {
        self.connect(&[0, 1, 2, 3, 4], &[0, 1, 2, 3, 4]);
    }

    pub(super) fn set_round_trip(&self, some: &[usize], others: &[usize], ms: u64) {
        self.change(some, others, |link| {
            link.delay = Duration::from_millis(ms / 2);
        });
    }

    pub(super) fn set_speed(&self, some: &[usize], others: &[usize], bytes_per_second: u32) {
        self.change(some, others, |link| {
            link.per_byte = Duration::from_secs(1) / bytes_per_second;
        });
    }

    /// Returns the indexes of all nodes, with the leader first.
    pub(super) async fn leader_first(&self) -> Vec<usize> {
        until("a leader", async || {
            let voters = self.nodes[0].voters().await;
            let mut all: Vec<usize> = (0..self.nodes.len()).collect();
            let leads = |index: &usize| voters["voters"][*index]["leading"] == true;
            let leader = all.iter().position(leads).ok_or_else(|| voters.clone())?;
            all.rotate_left(leader);
            Ok::<_, Value>(all)
        })
        .await
    }
}
