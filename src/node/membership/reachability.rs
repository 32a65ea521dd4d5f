//! Checks that the other hubs can use the address that this hub advertises.
//!
//! A hub with a useless address still dials its seed and syncs, so all looks well. But two such
//! hubs cannot reach each other, and stop syncing when that seed stops. A hub cannot see this by
//! itself. So it asks each hub to which it has a link to dial it back, once for each address.
//!
//! Source: the protocol `AutoNAT` of libp2p.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::join_all;
use grapevine_cluster::{
    Member,
    calls::{Call, CallClient, CallError, Callee, EndpointId, Handler},
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_util::{backoff::Backoff, mutex::lock, network::is_loopback};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::context::NodeContext;

/// The time between two looks at the links. A look sends nothing.
const ROUND_PERIOD: Duration = Duration::from_secs(1);

/// The pause after a check without success doubles up to this time.
const MAX_RETRY_PERIOD: Duration = Duration::from_secs(60);

/// Longer than the other hub waits for a connection.
const CALL_TIMEOUT: Duration = Duration::from_secs(40);

/// A hub warns after this many failures in a row, because one can be a lost packet.
const FAILURES_FOR_WARNING: u32 = 2;

/// Asks a hub who listens at this address. The response is `None` if it is that hub itself.
#[derive(Serialize, Deserialize)]
pub(crate) struct DialBackCall(String);

impl Call for DialBackCall {
    const NAME: &'static str = "dial back";
    type Response = Option<ReplicaId>;
    type Error = String;
}

/// Checks the address of this hub, and responds to the checks of other hubs.
pub(crate) struct Reachability {
    node: Arc<NodeContext>,
    warning: Mutex<Option<String>>,
}

/// The state of the check with one other hub.
struct Check {
    /// `None` once that hub has reached this one.
    due: Option<Instant>,
    backoff: Backoff,
    failures: u32,
    last_failure: String,
}

impl Reachability {
    /// Starts the checks. Nobody dials a leaf, so it makes none.
    pub(crate) fn start(node: &Arc<NodeContext>) -> Arc<Self> {
        let reachability = Arc::new(Self {
            node: Arc::clone(node),
            warning: Mutex::default(),
        });
        if !node.config.is_leaf() {
            node.spawn(Arc::clone(&reachability).run());
        }
        reachability
    }

    /// Returns a warning for the status, while a hub cannot reach this one.
    pub(crate) fn warning(&self) -> Option<String> {
        lock(&self.warning).clone()
    }

    async fn run(self: Arc<Self>) {
        let mut checked_address = String::new();
        let mut checks = BTreeMap::<Uuid, Check>::new();
        loop {
            sleep(ROUND_PERIOD).await;
            let address = self.node.driver.local().peer.clone();
            if address != checked_address {
                checked_address.clone_from(&address);
                checks.clear();
            }
            let hubs = self.other_hubs(&address);
            // A failure stays when its link ends, because that is when the address is needed.
            checks.retain(|store, _| hubs.contains_key(store));
            let linked = self.node.driver.peers.conditions();
            for store in hubs.keys().filter(|store| linked.contains_key(store)) {
                checks.entry(*store).or_insert_with(Check::new);
            }
            let due = checks
                .iter_mut()
                .filter(|(store, check)| check.is_due() && linked.contains_key(store));
            join_all(due.map(|(store, check)| self.check(&address, &hubs[store], check))).await;
            let failed = checks
                .iter()
                .find(|(_, check)| check.failures >= FAILURES_FOR_WARNING);
            self.set_warning(failed.map(|(store, check)| {
                self.describe(&address, &hubs[store].name, &check.last_failure)
            }));
        }
    }

    /// Returns the hubs to ask, by their stores. Hubs that all use loopback share one machine.
    fn other_hubs(&self, address: &str) -> BTreeMap<Uuid, Member> {
        let own_store = self.node.store.identity().store_id;
        let known = self.node.known();
        let members = known.member_list.values();
        members
            .filter(|member| !member.is_leaf && member.store_id != own_store)
            .filter(|hub| !(is_loopback(address) && is_loopback(&hub.peer)))
            .map(|hub| (hub.store_id, hub.clone()))
            .collect()
    }

    async fn check(&self, address: &str, hub: &Member, check: &mut Check) {
        let callee = Callee {
            name: &hub.name,
            store: hub.store_id,
            peer: &hub.peer,
        };
        // The connection ends with this client, so an idle cluster pays nothing for it.
        let client = CallClient::new(self.node.driver.calls.clone(), EndpointId::Replicas);
        let call = DialBackCall(address.to_owned());
        let failure = match client.call(callee, &call, CALL_TIMEOUT).await {
            Ok(Some(replica)) if Some(replica) == self.node.store.replica() => {
                check.due = None;
                check.failures = 0;
                return;
            }
            Ok(_) => Some("there, it leads to another node".to_owned()),
            Err(CallError::Failed(reason)) => Some(reason),
            // The address of that hub may be the useless one. This says nothing of ours.
            Err(CallError::NotRun(_) | CallError::NoResponse(_)) => None,
        };
        check.due = Some(Instant::now() + check.backoff.next_delay());
        if let Some(failure) = failure {
            check.failures = check.failures.saturating_add(1);
            check.last_failure = failure;
        }
    }

    fn describe(&self, address: &str, hub: &str, failure: &str) -> String {
        let listening = self.node.config.peer;
        let fix = if listening.ip().is_loopback() {
            format!("restart it with `--peer 0.0.0.0:{}`", listening.port())
        } else {
            "open that port for TCP and UDP, or restart it with `--advertise-peer HOST:PORT`"
                .to_owned()
        };
        format!(
            "the hub {hub} cannot reach this hub at its address {address} ({failure}), so this hub \
             syncs only while it can dial others; {fix}"
        )
    }

    fn set_warning(&self, warning: Option<String>) {
        let mut current = lock(&self.warning);
        if let (None, Some(warning)) = (&*current, &warning) {
            tracing::warn!("{warning}");
        }
        *current = warning;
    }
}

impl Handler<DialBackCall> for Reachability {
    async fn handle(&self, call: DialBackCall) -> Result<Option<ReplicaId>, String> {
        self.node.driver.calls.identify(&call.0).await
    }
}

impl Check {
    fn new() -> Self {
        Self {
            due: Some(Instant::now()),
            backoff: Backoff::new(ROUND_PERIOD, MAX_RETRY_PERIOD),
            failures: 0,
            last_failure: String::new(),
        }
    }

    fn is_due(&self) -> bool {
        self.due.is_some_and(|due| due <= Instant::now())
    }
}
