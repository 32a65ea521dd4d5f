//! The background work of leases. A node that is no voter sends nothing while nothing changes.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use grapevine_crdt::raw::ReplicaId;
use grapevine_util::backoff::Backoff;
use tokio::time::{sleep, timeout};

use super::Leasing;
use crate::{
    membership::ensemble::{Ensembles, Voter},
    network::{
        members::stores_without_leases,
        messages::{LeaderCommand, Reply},
    },
};

/// How often the voter and the connections are checked.
const CHECK_PERIOD: Duration = Duration::from_millis(250);
/// The same while the cluster has no voters.
const IDLE_CHECK_PERIOD: Duration = Duration::from_secs(10);
/// The first pause before a member that did not respond is told again. It doubles each time.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(500);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);

impl Leasing {
    /// Runs for ever.
    pub(super) async fn maintain(self) {
        tokio::join!(
            self.announce(),
            self.migrate(),
            self.watch_voter(),
            self.watch_floor()
        );
    }

    /// Stores the token floor in the data, because backups lack the lease file.
    pub(super) async fn record_floor(&self) -> Result<(), String> {
        let Some(floor) = self.0.participant.ensembles().floor() else {
            return Ok(());
        };
        let data = self.0.data.get().ok_or("the node is starting")?;
        data.record_floor(floor).await
    }

    /// Records the token floor at the start and after each change. `voters set` records it too, but
    /// that command can be interrupted.
    async fn watch_floor(&self) {
        if self.0.peers.is_leaf() {
            // A leaf gets the floors with the data of its hub.
            return;
        }
        let mut changes = self.0.participant.changes();
        loop {
            let mut backoff = Backoff::new(CHECK_PERIOD, MAX_RETRY_PAUSE);
            while self.record_floor().await.is_err() {
                sleep(backoff.next_delay()).await;
            }
            let _never_closed = changes.changed().await;
        }
    }

    /// Tells each connected member the ensembles, once after each change. So all nodes come to know
    /// the same ensembles, also those that were away or belonged to another cluster.
    async fn announce(&self) {
        if self.0.peers.is_leaf() {
            // A leaf learns the ensembles when it uses a lease.
            return;
        }
        let mut notified: BTreeMap<ReplicaId, Ensembles> = BTreeMap::new();
        let mut record = self.0.participant.changes();
        let mut peers = self.0.driver.peers.up_changes();
        let mut backoff = Backoff::new(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE);
        loop {
            let ensembles = self.0.participant.ensembles();
            let mut connected = self.connected().await;
            if ensembles.current().is_some() {
                let without_leases =
                    stores_without_leases(&self.read_member_list().await.unwrap_or_default());
                connected.retain(|_, member| !without_leases.contains(&member.store));
            }
            notified
                .retain(|replica, known| connected.contains_key(replica) && *known == ensembles);
            let mut exchanges = Vec::new();
            for (replica, member) in &connected {
                if ensembles.current().is_some() && !notified.contains_key(replica) {
                    exchanges.push(self.notify(*replica, member));
                }
            }
            let responses = join_all(exchanges).await;
            let is_done = responses.iter().all(Option::is_some);
            notified.extend(
                responses
                    .into_iter()
                    .flatten()
                    .map(|store| (store, ensembles.clone())),
            );
            tokio::select! {
                Ok(()) = record.changed() => backoff.reset(),
                Ok(()) = peers.changed() => backoff.reset(),
                () = sleep(backoff.next_delay()), if !is_done => {}
                else => return,
            }
        }
    }

    async fn notify(&self, replica: ReplicaId, member: &Voter) -> Option<ReplicaId> {
        self.exchange(member).await.map(|_| replica)
    }

    /// Hands the leases of stopped ensembles to the current one.
    async fn migrate(&self) {
        let mut changes = self.0.participant.changes();
        loop {
            let record = changes.borrow_and_update().clone();
            let current = record.state.ensembles.current_id();
            let mut migrations = record.migrations.iter();
            let Some(migration) = migrations.find(|migration| Some(migration.ensemble) < current)
            else {
                let _never_closed = changes.changed().await;
                continue;
            };
            let reply = self
                .command(LeaderCommand::TakeOver(migration.clone()))
                .await;
            let participant = &self.0.participant;
            if !matches!(reply, Ok(Reply::Done))
                || participant.forget_migration(migration.voter).await.is_err()
            {
                let _timed_out = timeout(MIN_RETRY_PAUSE, changes.changed()).await;
            }
        }
    }

    /// Watches the voter of this node. Stores each committed change of the voters, and gives up the
    /// vote if the log has lost entries. Also closes idle connections.
    async fn watch_voter(&self) {
        let participant = &self.0.participant;
        let mut changes = participant.changes();
        loop {
            if participant.ensembles().current().is_none() && participant.voter().is_none() {
                let _unchanged = timeout(IDLE_CHECK_PERIOD, changes.changed()).await;
            }
            sleep(CHECK_PERIOD).await;
            self.0.peers.close_idle();
            let Some(voter) = participant.voter() else {
                continue;
            };
            if voter.is_reverted() {
                tracing::error!(
                    "the log in lease.redb went back, so this node gives up its vote on leases; \
                     to let it vote again, repeat `grapevine cluster voters set`"
                );
                if let Err(error) = participant.give_up(voter.seat()).await {
                    tracing::warn!(%error, "cannot store that this node has given up its vote");
                }
            } else if let Some(ensemble) = voter.committed_ensemble() {
                let mut ensembles = participant.ensembles();
                ensembles.insert(&ensemble);
                participant.learn(&ensembles).await;
            }
        }
    }
}
