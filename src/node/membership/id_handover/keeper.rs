//! Keeps the permits of stopped nodes in memory, and gives each of them out at most once.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use grapevine_cluster::{
    MemberList,
    calls::{CallLink, Endpoint, Handler, PeerInfo},
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::LeafId;
use grapevine_store::ClockWatch;
use grapevine_sync::MAX_REPORTED;
use grapevine_util::{clock::WallClock, mutex::lock};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};

use super::messages::{ClaimCall, DepositCall, IdPermit};
use crate::context::read_member_list;

/// Maximum number of permits: one for each member. A further node takes a new id.
const MAX_PERMITS: usize = MAX_REPORTED;

/// Maximum duration of one connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The clock is read at least this often, so that a slow drift does not look like a jump.
const CLOCK_CHECK_PERIOD: Duration = Duration::from_secs(30);

struct Entry {
    permit: IdPermit,
    /// A hub gets back the permits that it has passed on, because a leaf may reach no other hub.
    depositor: Option<ReplicaId>,
}

/// The permits that this process has and does not use.
pub(super) struct IdKeeper {
    entries: Mutex<BTreeMap<ReplicaId, Entry>>,
    clock: Arc<dyn WallClock>,
    clock_watch: Mutex<ClockWatch>,
    started: Instant,
    member_list: MemberList,
}

impl IdKeeper {
    pub(super) fn new(clock: Arc<dyn WallClock>, member_list: MemberList) -> Self {
        let mut clock_watch = ClockWatch::default();
        clock_watch.sample(clock.unix_ms(), 0);
        Self {
            entries: Mutex::default(),
            clock,
            clock_watch: Mutex::new(clock_watch),
            started: Instant::now(),
            member_list,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries().is_empty()
    }

    pub(super) fn insert(&self, depositor: Option<ReplicaId>, permits: Vec<IdPermit>) {
        // This does not check the clock, so the next check also drops permits that were on their
        // way.
        let mut entries = lock(&self.entries);
        let free = MAX_PERMITS.saturating_sub(entries.len());
        for permit in permits.into_iter().take(free) {
            entries.insert(permit.replica, Entry { permit, depositor });
        }
    }

    pub(super) fn take_all(&self) -> Vec<IdPermit> {
        let entries = std::mem::take(&mut *self.entries());
        entries.into_values().map(|entry| entry.permit).collect()
    }

    /// Removes the permit of `replica`, and those that came with it. Removes nothing if the
    /// fingerprint differs, as that of an old backup does.
    fn take(&self, replica: ReplicaId, fingerprint: u128) -> Vec<IdPermit> {
        let mut entries = self.entries();
        let entry = entries.get(&replica);
        if entry.is_none_or(|entry| entry.permit.fingerprint != fingerprint) {
            return Vec::new();
        }
        let (claimed, others): (BTreeMap<_, _>, _) = std::mem::take(&mut *entries)
            .into_iter()
            .partition(|(id, entry)| *id == replica || entry.depositor == Some(replica));
        *entries = others;
        claimed.into_values().map(|entry| entry.permit).collect()
    }

    /// Serves the connections of other nodes.
    pub(super) async fn serve(self: Arc<Self>, mut links: mpsc::Receiver<CallLink>) {
        let mut endpoint = Endpoint::default();
        endpoint.register::<DepositCall>(Arc::clone(&self));
        endpoint.register::<ClaimCall>(Arc::clone(&self));
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                link = links.recv() => match link {
                    Some(link) => connections.push(self.serve_link(link, &endpoint)),
                    None => return,
                },
                Some(()) = connections.next() => {}
                () = sleep(CLOCK_CHECK_PERIOD) => drop(self.entries()),
            }
        }
    }

    /// Serves only one request, so a repeated frame cannot bring a permit back.
    async fn serve_link(&self, link: CallLink, endpoint: &Endpoint) {
        // An earlier jump of the clock must not cost the permits of this connection.
        drop(self.entries());
        let _too_slow = timeout(CONNECTION_TIMEOUT, endpoint.serve_once(link)).await;
    }

    /// Returns the entries. After a jump of the clock there are none: this process may be the
    /// restored snapshot of a machine, and its permits may be in use.
    fn entries(&self) -> MutexGuard<'_, BTreeMap<ReplicaId, Entry>> {
        let mut entries = lock(&self.entries);
        let mut clock_watch = lock(&self.clock_watch);
        let monotonic_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        clock_watch.sample(self.clock.unix_ms(), monotonic_ms);
        if clock_watch.take_leap() {
            entries.clear();
        }
        entries
    }
}

impl Handler<DepositCall> for IdKeeper {
    /// An invented permit of another node could let two processes write under its id.
    async fn admit_leaf(&self, leaf: &PeerInfo, call: DepositCall) -> Option<DepositCall> {
        let replica = call.depositor?;
        let leaf = LeafId::new(&leaf.name);
        let is_own =
            call.permits.iter().all(|permit| permit.replica == replica) && leaf.owns(replica);
        if is_own {
            // A leaf can invent any number of its own ids, so only its latest permit stays.
            lock(&self.entries).retain(|id, _| !leaf.owns(*id));
        }
        is_own.then_some(call)
    }

    async fn handle(&self, call: DepositCall) -> Result<(), ()> {
        self.insert(call.depositor, call.permits);
        Ok(())
    }
}

impl Handler<ClaimCall> for IdKeeper {
    async fn admit_leaf(&self, leaf: &PeerInfo, call: ClaimCall) -> Option<ClaimCall> {
        LeafId::new(&leaf.name).owns(call.replica).then_some(call)
    }

    async fn handle(&self, call: ClaimCall) -> Result<Vec<IdPermit>, ()> {
        // An id that has left the list was evicted, or its node has taken a new one.
        if let Ok(list) = read_member_list(&self.member_list).await {
            self.entries().retain(|id, _| list.members.contains_key(id));
        }
        Ok(self.take(call.replica, call.fingerprint))
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::Timestamp;
    use grapevine_model::StoreHooks;
    use grapevine_store::{Store, StoreOptions};
    use grapevine_util::clock::SystemClock;
    use uuid::Uuid;

    use super::*;

    /// Deposits the permit of a new id of the leaf `name`, and returns that id.
    async fn deposit(keeper: &IdKeeper, name: &str) -> ReplicaId {
        let store = LeafId::new(name).mint(Uuid::now_v7(), false);
        let replica = ReplicaId::from_bytes(store.into_bytes());
        let leaf = PeerInfo {
            cluster: String::new(),
            name: name.to_owned(),
            replica,
            store,
            http: String::new(),
            peer: String::new(),
            is_leaf: true,
            is_time_source: false,
            ephemeral: false,
            unix_ms: 0,
            clock: Timestamp::ZERO,
        };
        let call = DepositCall {
            depositor: Some(replica),
            permits: vec![IdPermit {
                replica,
                fingerprint: 0,
            }],
        };
        let call = keeper.admit_leaf(&leaf, call).await.expect("its own id");
        keeper.handle(call).await.expect("a deposit never fails");
        replica
    }

    #[tokio::test]
    async fn a_hub_stores_only_the_latest_permit_of_each_leaf() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = StoreOptions::new(directory.path(), StoreHooks::CORE);
        let store = Store::open(options, Arc::new(SystemClock)).expect("a new store opens");
        let keeper = IdKeeper::new(Arc::new(SystemClock), MemberList::new(store.clone()));
        let honest = deposit(&keeper, "honest").await;
        deposit(&keeper, "stolen").await;
        let mut expected = [honest, deposit(&keeper, "stolen").await];
        expected.sort();
        assert!(lock(&keeper.entries).keys().eq(&expected));
        store.close().await;
    }
}
