//! Decides whether this node confirms its own clock, and saves its confirmed time (invariant 41).

use grapevine_cluster::{Member, MemberList, MemberListSnapshot};
use grapevine_model::ClusterMark;
use grapevine_store::{ClockPeers, Store, StoreError, run_blocking};
use grapevine_util::clock::WallClock as _;

use crate::workers::worker::blocking;

/// Confirmed time is saved when it has moved this far. A crash sets it back by at most as much.
const SAVE_PERIOD_MS: u64 = 60_000;

/// Maintains the [`ConfirmedClock`](grapevine_store::ConfirmedClock) of a store.
pub(crate) struct Timekeeper {
    store: Store,
    is_leaf: bool,
    saved_ms: u64,
}

impl Timekeeper {
    /// Continues the confirmed time of the last run. Call it before the first write.
    pub(crate) async fn start(
        store: &Store,
        is_leaf: bool,
        expects_peers: bool,
    ) -> Result<Self, StoreError> {
        let keeper = Self {
            store: store.clone(),
            is_leaf,
            saved_ms: 0,
        };
        blocking(move || {
            keeper.store.confirmed_clock().resume(keeper.store.clock());
            keeper.update(
                &MemberList::new(keeper.store.clone()).read()?,
                expects_peers,
            );
            Ok(keeper)
        })
        .await
    }

    /// Lets the node confirm its own clock if it neither knows nor expects another hub.
    pub(crate) fn update(&self, list: &MemberListSnapshot, expects_peers: bool) {
        let store_id = self.store.identity().store_id;
        let is_other_hub = |member: &Member| member.is_voting_hub() && member.store_id != store_id;
        let knows_hub = list.members.values().any(is_other_hub) || !list.unreadable.is_empty();
        let is_new = ClusterMark::read(&list.vector) == ClusterMark::New;
        let expects_hub = expects_peers && (self.is_leaf || is_new);
        let peers = if knows_hub || expects_hub {
            ClockPeers::Hubs
        } else if list
            .members
            .values()
            .any(|member| member.store_id != store_id)
        {
            ClockPeers::NonVoting
        } else {
            ClockPeers::None
        };
        self.store.confirmed_clock().set_peers(peers);
    }

    pub(crate) async fn save_if_due(&mut self) {
        if self
            .store
            .confirmed_clock()
            .unix_ms()
            .abs_diff(self.saved_ms)
            >= SAVE_PERIOD_MS
        {
            self.save().await;
        }
    }

    pub(crate) async fn save(&mut self) {
        let clock = self.store.confirmed_clock().clone();
        if clock.last_contact_ms().is_none() || !self.store.snapshot().state().has_met_cluster() {
            return;
        }
        self.saved_ms = clock.unix_ms();
        if let Ok(Err(error)) = run_blocking(move || clock.save()).await {
            tracing::warn!(%error, "cannot save the confirmed time");
        }
    }
}
