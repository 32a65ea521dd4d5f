//! Deposits the replica id of this node when it stops, and claims it when it starts.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use grapevine_cluster::{
    MemberList,
    driver::{Driver, addresses_of_all_hubs},
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Cut, short_hash};
use grapevine_service::Checkpoints;
use grapevine_store::{Store, StoreFingerprint, run_blocking};
use grapevine_sync::EndpointId;
use grapevine_util::{clock::WallClock, codec};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::{
    client::{HandoverClient, HubConnection},
    keeper::IdKeeper,
    messages::{ClaimCall, DepositCall, IdPermit},
};
use crate::context::read_member_list;

const FILE_NAME: &str = "handover";
const FORMAT: u8 = 2;

/// The content of the file: the state that an incarnation has besides its store. The file gives no
/// right to write, and the fingerprint of the permit covers it. So it may be lost, copied or
/// damaged.
#[derive(Serialize, Deserialize)]
pub(crate) struct SavedIncarnation {
    pub(crate) replica: ReplicaId,
    /// Later reports must replace the last one, even if the clock has gone back.
    pub(crate) last_report_serial: u64,
    /// With a layout, the known cut must not fall within an incarnation (invariant 23).
    known_cut: Cut,
    known_cut_number: u64,
}

impl SavedIncarnation {
    fn fingerprint(&self, store: StoreFingerprint) -> Option<u128> {
        Some(short_hash(&codec::encode(&(self, store)).ok()?))
    }

    /// Reads the file and deletes it, so that a start after a crash does not wait for a hub.
    fn take(path: &Path) -> Option<Self> {
        let bytes = fs::read(path).ok()?;
        let _harmless = fs::remove_file(path);
        codec::decode_versioned(FORMAT, &bytes).ok()
    }

    fn write(&self, path: &Path) -> Option<()> {
        fs::write(path, codec::encode_versioned(FORMAT, self).ok()?).ok()
    }
}

/// The part of a node that hands over replica ids: its own, and as a hub those of others.
pub(crate) struct IdHandover {
    path: PathBuf,
    store: Store,
    checkpoints: Arc<Checkpoints>,
    client: HandoverClient,
    keeper: Arc<IdKeeper>,
    server: JoinSet<()>,
}

impl IdHandover {
    pub(crate) fn new(
        directory: &Path,
        store: Store,
        checkpoints: Arc<Checkpoints>,
        client: HandoverClient,
        clock: Arc<dyn WallClock>,
    ) -> Self {
        let member_list = MemberList::new(store.clone());
        Self {
            path: directory.join(FILE_NAME),
            store,
            checkpoints,
            client,
            keeper: Arc::new(IdKeeper::new(clock, member_list)),
            server: JoinSet::new(),
        }
    }

    /// Continues the last incarnation if a hub has its permit, and returns it. Call it before
    /// the first write.
    pub(crate) async fn claim(&self, seeds: &[String]) -> Option<SavedIncarnation> {
        let path = self.path.clone();
        let saved = run_blocking(move || SavedIncarnation::take(&path))
            .await
            .ok()??;
        let replica = saved.replica;
        let fingerprint = saved.fingerprint(self.store.fingerprint())?;
        let claim_at = |hub: HubConnection| async move {
            let mut permits = hub
                .call(ClaimCall {
                    replica,
                    fingerprint,
                })
                .await?;
            let ours = permits
                .iter()
                .position(|permit| permit.replica == replica)?;
            permits.swap_remove(ours);
            Some(permits)
        };
        let addresses = self.hub_addresses(seeds).await;
        let Some(other_permits) = self.client.find_map(&addresses, claim_at).await else {
            tracing::info!(%replica, "no hub has returned the last replica id, so this node takes a new one");
            return None;
        };
        self.keeper.insert(None, other_permits);
        if !self.store.resume_incarnation(replica).await {
            return None;
        }
        let known = self.checkpoints.positions().known();
        known.seed(&saved.known_cut, saved.known_cut_number);
        Some(saved)
    }

    /// Begins to keep the ids of other nodes.
    pub(crate) fn serve(&mut self, driver: &Driver) {
        if let Some(links) = driver.calls.take_incoming(EndpointId::ReplicaIds) {
            self.server.spawn(Arc::clone(&self.keeper).serve(links));
        }
    }

    /// Closes the store, and gives all permits to one hub. Call it when `driver` has stopped.
    /// `is_member` is false if this node has left its cluster.
    pub(crate) async fn close_and_deposit(
        mut self,
        driver: &Driver,
        seeds: &[String],
        is_member: bool,
    ) {
        self.server.shutdown().await;
        let addresses = self.hub_addresses(seeds).await;
        self.store.close().await;
        let saved = if is_member {
            self.suspend(driver)
        } else {
            None
        };
        if self.keeper.is_empty() || addresses.is_empty() {
            return;
        }
        let Some(hub) = self
            .client
            .find_map(&addresses, async |hub| Some(hub))
            .await
        else {
            tracing::info!(
                "no hub has responded in time, so the next start takes a new replica id"
            );
            return;
        };
        let depositor = saved.as_ref().map(|saved| saved.replica);
        let permits = self.keeper.take_all();
        // There is no second attempt: this hub may have the permits although its response is lost.
        if hub.call(DepositCall { depositor, permits }).await.is_none() {
            tracing::info!("the hub has not confirmed that it keeps the replica id of this node");
        }
        let _takes_new_id = run_blocking(move || saved?.write(&self.path)).await;
    }

    /// Moves the permit of the closed store to the keeper.
    fn suspend(&self, driver: &Driver) -> Option<SavedIncarnation> {
        let suspended = self.store.take_suspended_incarnation()?;
        let (known, known_cut_number) = self.checkpoints.positions().known().state();
        let saved = SavedIncarnation {
            replica: suspended.replica,
            last_report_serial: driver.last_report_serial(),
            known_cut: known.cut(),
            known_cut_number,
        };
        let permit = IdPermit {
            replica: suspended.replica,
            fingerprint: saved.fingerprint(suspended.fingerprint)?,
        };
        self.keeper.insert(None, vec![permit]);
        Some(saved)
    }

    /// Returns the addresses of the other hubs; none if the member list has no such hub.
    async fn hub_addresses(&self, seeds: &[String]) -> Vec<String> {
        let Ok(list) = read_member_list(&MemberList::new(self.store.clone())).await else {
            return Vec::new();
        };
        let store_id = self.store.identity().store_id;
        let hubs: BTreeMap<_, _> = list
            .members
            .into_values()
            .filter(|member| member.is_voting_hub() && member.store_id != store_id)
            .map(|hub| (hub.store_id, hub.peer))
            .collect();
        if hubs.is_empty() {
            return Vec::new();
        }
        let local = &self.client.config.local;
        let mut addresses = addresses_of_all_hubs(store_id, seeds, &hubs);
        addresses.retain(|address| local.is_leaf || *address != local.peer);
        addresses
    }
}
