//! A clock, a cluster and servers whose behaviour the test sets.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use grapevine_cluster::{
    ClusterControl, ClusterView, ForgetError, Health, LeaveError, Member, MemberStatus, MemberView,
    NodeStatus, RefusedStatus, driver::Driver,
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{FeatureSet, Root};
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::clock::{SystemClock, WallClock};
use tokio::{io::AsyncReadExt as _, task::JoinHandle};

use crate::ports::unused_address;

/// The system clock, shifted forward by a test.
#[derive(Default)]
pub struct ShiftedClock(AtomicU64);

impl ShiftedClock {
    pub fn advance(&self, by: Duration) {
        let ms = u64::try_from(by.as_millis()).expect("tests do not take that long");
        self.0.fetch_add(ms, Ordering::SeqCst);
    }
}

impl WallClock for ShiftedClock {
    fn unix_ms(&self) -> u64 {
        SystemClock.unix_ms() + self.0.load(Ordering::SeqCst)
    }
}

/// A cluster whose state the test sets.
#[derive(Default)]
pub struct FakeCluster {
    pub replica: Option<ReplicaId>,
    /// The driver that asks the real peers, if there are any.
    pub driver: Option<Driver>,
    pub members: Mutex<Vec<MemberStatus>>,
    pub health: Mutex<Health>,
    /// How often the peers were asked for their vectors.
    pub peer_requests: AtomicUsize,
    pub is_leaving: AtomicBool,
}

impl FakeCluster {
    pub(super) fn set_alive(&self, member: Member, replica: ReplicaId) {
        let mut members = self.members.lock().expect("no holder of the lock panics");
        members.retain(|status| status.name != member.name);
        members.push(MemberStatus {
            name: member.name,
            replica,
            http: member.http,
            peer: member.peer,
            version: String::new(),
            features: FeatureSet::ALL,
            secret_fingerprints: Vec::new(),
            leaf: false,
            ephemeral: false,
            alive: true,
            agrees: true,
            lag: None,
            last_heard: None,
            clock_offset_ms: None,
            condition: None,
            route: grapevine_cluster::Route::Direct,
            transfer: grapevine_cluster::TransferStatus::default(),
        });
    }
}

#[async_trait::async_trait]
impl MemberView for FakeCluster {
    async fn members(&self) -> Vec<MemberStatus> {
        self.members
            .lock()
            .expect("no holder of the lock panics")
            .clone()
    }

    fn driver(&self) -> Option<&Driver> {
        None
    }
}

#[async_trait::async_trait]
impl ClusterView for FakeCluster {
    fn node(&self) -> NodeStatus {
        NodeStatus {
            name: "alpha".to_owned(),
            cluster: "grapevine".to_owned(),
            replica: self.replica,
            http: "127.0.0.1:1".to_owned(),
            peer: "127.0.0.1:2".to_owned(),
            discovers: false,
            root: Root(0xab),
            uptime: Duration::from_millis(1_500),
        }
    }

    fn probe_peers(&self) {
        self.peer_requests.fetch_add(1, Ordering::SeqCst);
        if let Some(driver) = &self.driver {
            driver.peers.probe_all();
        }
    }

    fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::SeqCst)
    }

    fn clock_fault(&self) -> Option<String> {
        None
    }

    fn unmet(&self) -> Option<String> {
        None
    }

    async fn unjoined_seed(&self) -> Option<String> {
        None
    }

    fn catching_up(&self) -> Option<String> {
        None
    }
}

#[async_trait::async_trait]
impl ClusterControl for FakeCluster {
    async fn health(&self) -> Health {
        self.health
            .lock()
            .expect("no holder of the lock panics")
            .clone()
    }

    async fn absent_members(&self) -> Vec<(MemberStatus, grapevine_cluster::Absence)> {
        Vec::new()
    }

    async fn forget(&self, replica: ReplicaId) -> Result<(), ForgetError> {
        let mut members = self.members.lock().expect("no holder of the lock panics");
        let index = members.iter().position(|member| member.replica == replica);
        let index = index.ok_or(ForgetError::Unknown)?;
        if members[index].alive {
            return Err(ForgetError::Alive);
        }
        members.remove(index);
        Ok(())
    }

    async fn converged(&self, _wait: Duration) -> Result<(), Vec<MemberStatus>> {
        let members = self.members().await;
        let disagreeing: Vec<MemberStatus> = members
            .into_iter()
            .filter(|member| member.alive && !member.agrees)
            .collect();
        if disagreeing.is_empty() {
            Ok(())
        } else {
            Err(disagreeing)
        }
    }

    async fn leave(&self, _wait: Duration) -> Result<(), LeaveError> {
        Err(LeaveError::Alone)
    }

    fn refused(&self) -> Vec<RefusedStatus> {
        Vec::new()
    }

    async fn namesakes(&self) -> BTreeMap<String, BTreeSet<ReplicaId>> {
        BTreeMap::new()
    }

    fn membership_warnings(&self) -> Vec<String> {
        Vec::new()
    }

    fn future_timestamps_error(&self) -> Option<String> {
        None
    }

    async fn has_downloaded(&self) -> bool {
        false
    }

    fn missing_partitions(&self) -> Option<String> {
        None
    }

    fn partition_bytes(&self) -> Vec<u64> {
        Vec::new()
    }

    async fn measure(&self, _out: &mut Exposition) {}
}

/// Returns a URL at which no server listens.
pub fn nobody() -> String {
    format!("http://{}", unused_address())
}

/// A server that accepts requests and never answers. It closes the connection, or leaves it open if
/// `silent`.
#[derive(Debug)]
pub struct UnresponsiveServer {
    pub url: String,
    accepting: JoinHandle<()>,
}

impl UnresponsiveServer {
    pub async fn start(silent: bool) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("there is a free port");
        let url = format!(
            "http://{}",
            listener.local_addr().expect("the socket is bound")
        );
        let accepting = tokio::spawn(async move {
            let mut connections = Vec::new();
            while let Ok((mut connection, _)) = listener.accept().await {
                let mut request = [0; 4_096];
                let _read = connection.read(&mut request).await;
                if silent {
                    connections.push(connection);
                }
            }
        });
        Self { url, accepting }
    }
}

impl Drop for UnresponsiveServer {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}
