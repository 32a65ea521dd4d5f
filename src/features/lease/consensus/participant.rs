//! The part of this node in the ensembles: its durable state, and its voter if it has one.
//!
//! Invariants:
//!
//! * A voter runs only while the state has an active seat for it.
//! * When the node loses that seat, it stops the voter before it stores the new state.
//! * If the whole ensemble stops, the same write stores the leases of the voter as a migration. The
//!   migration stays until the current ensemble has taken it over.

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use grapevine_util::{future::BoxFuture, mutex::lock};
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

use super::{
    LeaseFileError,
    raft::{LeaseFile, Record, blocking},
    running_voter::{RunningVoter, VoterContext},
};
use crate::{
    membership::{
        bootstrap::{NodeState, Seat},
        ensemble::{EnsembleId, Ensembles, VoterId},
    },
    network::messages::{Migration, Report},
};

/// Maximum number of migrations that wait. Only failed bootstraps in a row make more than one.
const MAX_MIGRATIONS: usize = 16;
/// Maximum number of former voters whose announced migrations are remembered.
const MAX_EXPECTED: usize = 64;
/// The maximum wait of new holders for an announced migration.
const MIGRATION_WAIT: Duration = Duration::from_secs(3);
/// How long after its last contact with this voter a leader may have confirmed a renewal.
const CONTACT_MARGIN: Duration = Duration::from_secs(2);

/// The part of this node in the ensembles.
pub(super) struct Participant {
    path: PathBuf,
    context: VoterContext,
    /// The lease file, once there is something to store. Locked during each change.
    storage: tokio::sync::Mutex<Storage>,
    record: watch::Sender<Arc<Record>>,
    voter: ArcSwapOption<RunningVoter>,
    /// When this node last saw two ensembles meet.
    last_conflict: Mutex<Option<Instant>>,
    /// The former voters whose leases are on their way, each with the end of the wait for them.
    expected: Mutex<VecDeque<(VoterId, Instant)>>,
    /// True while the record in memory is newer than that in the file.
    is_dirty: AtomicBool,
}

enum Storage {
    NoFile,
    Open(LeaseFile),
    Closed,
}

impl Participant {
    /// Opens the lease file if there is one, and votes if this node is a voter.
    pub(super) async fn start(
        path: PathBuf,
        context: VoterContext,
    ) -> Result<Arc<Self>, LeaseFileError> {
        let mut storage = Storage::NoFile;
        let mut record = Record::default();
        if path.exists() {
            let path = path.clone();
            let (file, stored) = blocking(move || LeaseFile::open(&path)).await?;
            storage = Storage::Open(file);
            record = stored;
        }
        let participant = Arc::new(Self {
            path,
            context,
            storage: tokio::sync::Mutex::new(storage),
            record: watch::Sender::new(Arc::new(record)),
            voter: ArcSwapOption::empty(),
            last_conflict: Mutex::default(),
            expected: Mutex::default(),
            is_dirty: AtomicBool::new(false),
        });
        participant.update(|_| ()).await?;
        Ok(participant)
    }

    /// Stops to vote, and closes the file.
    pub(super) async fn stop(&self) {
        let mut storage = self.storage.lock().await;
        if let Some(voter) = self.voter.swap(None) {
            voter.stop().await;
        }
        if let Storage::Open(file) = mem::replace(&mut *storage, Storage::Closed) {
            let _panicked = spawn_blocking(move || file.close()).await;
        }
    }

    pub(super) fn record(&self) -> Arc<Record> {
        self.record.borrow().clone()
    }

    pub(super) fn ensembles(&self) -> Ensembles {
        self.record.borrow().state.ensembles.clone()
    }

    /// Returns a channel that changes with the record.
    pub(super) fn changes(&self) -> watch::Receiver<Arc<Record>> {
        self.record.subscribe()
    }

    pub(super) fn voter(&self) -> Option<Arc<RunningVoter>> {
        self.voter.load_full()
    }

    pub(super) fn report(&self) -> Report {
        let record = self.record();
        let seat = record.state.active_seat();
        let voter = self
            .voter()
            .filter(|voter| Some(voter.seat()) == seat && voter.is_running());
        let voter = voter.as_ref();
        Report {
            state: record.state.clone(),
            voter: voter.map(|voter| voter.seat().id),
            leader: voter.and_then(|voter| voter.leader()).map(|(id, _)| id),
            awaited: voter.map_or_default(|voter| voter.awaited()),
            migrations: record.pending_migrations(),
        }
    }

    /// Like [`Self::report`], but waits if the voter is just starting. Otherwise the report would
    /// say that this node has lost its vote.
    pub(super) async fn settled_report(&self) -> Report {
        let report = self.report();
        if report.voter.is_some() || report.state.active_seat().is_none() {
            return report;
        }
        let _guard = self.storage.lock().await;
        self.report()
    }

    pub(super) fn last_conflict(&self) -> Option<Instant> {
        *lock(&self.last_conflict)
    }

    /// Notes that these former voters are about to migrate their leases.
    pub(super) fn expect(&self, migrations: &BTreeMap<VoterId, EnsembleId>) {
        let mut expected = lock(&self.expected);
        for id in migrations.keys() {
            if expected.iter().all(|(known, _)| known != id) {
                expected.push_front((*id, Instant::now() + MIGRATION_WAIT));
                expected.truncate(MAX_EXPECTED);
            }
        }
    }

    /// Waits until `voter` has the migrations that were announced, at most `MIGRATION_WAIT` for
    /// each.
    ///
    /// A new ensemble does not pause for voters that were declared lost. If such a voter returns,
    /// its holders may still work. The wait lets it block their leases before a new holder gets
    /// one.
    pub(super) async fn wait_for_migrations(&self, voter: &RunningVoter) {
        let expected = lock(&self.expected).clone();
        let mut changes = voter.board.changes();
        for (id, deadline) in expected
            .into_iter()
            .filter(|(_, deadline)| *deadline > Instant::now())
        {
            let takeover =
                changes.wait_for(|_| voter.board.read(|leases| leases.has_taken_over(&id)));
            let _timed_out = timeout_at(deadline, takeover).await;
        }
    }

    /// Adds the ensembles that another node knows.
    pub(super) async fn learn(self: &Arc<Self>, ensembles: &Ensembles) {
        let before = self.record();
        let conflict = self.find_conflict(&before.state.ensembles, ensembles);
        let mut after = before.state.clone();
        after.learn(ensembles);
        if after == before.state {
            self.raise_alarm(conflict);
            return;
        }
        let participant = self.clone();
        let ensembles = ensembles.clone();
        // Storing the ensembles can pause the leases, and the alarm explains why. A separate task
        // does both, so the alarm is raised even if the caller is cancelled.
        let _panicked = tokio::spawn(async move {
            let update = participant.update(move |record| record.state.learn(&ensembles));
            if let Err(error) = update.await {
                tracing::warn!(%error, "cannot store the voters for leases");
            }
            participant.raise_alarm(conflict);
        })
        .await;
    }

    fn raise_alarm(&self, conflict: Option<[String; 2]>) {
        let Some([continues, stops]) = conflict else {
            return;
        };
        let previous = lock(&self.last_conflict).replace(Instant::now());
        if previous.is_none_or(|previous| previous.elapsed() > Duration::from_secs(60)) {
            tracing::error!(
                continues,
                stops,
                "two groups of voters have met; a lease may have had two holders"
            );
        }
    }

    /// Two nodes may have different current ensembles that both gave out leases. In that case,
    /// returns the voter names of the ensemble that continues, and of the ensemble that stops.
    fn find_conflict(&self, ours: &Ensembles, theirs: &Ensembles) -> Option<[String; 2]> {
        let ours = ours.current()?;
        let theirs = theirs.current()?;
        let (winner, loser) = if ours.id < theirs.id {
            (theirs, ours)
        } else {
            (ours, theirs)
        };
        let has_leader = || self.voter().is_some_and(|voter| voter.leader().is_some());
        let is_expected = winner.replaces.contains(&loser.id) && !(loser == ours && has_leader());
        (winner.id != loser.id && !is_expected).then(|| [winner.names(), loser.names()])
    }

    /// Gives up the vote of a voter whose log went back.
    pub(super) async fn give_up(self: &Arc<Self>, seat: Seat) -> Result<(), LeaseFileError> {
        let give_up =
            move |record: &mut Record| record.state.seat.take_if(|stored| *stored == seat);
        self.update(give_up).await.map(drop)
    }

    /// Forgets leases that the current ensemble has taken over.
    pub(super) async fn forget_migration(
        self: &Arc<Self>,
        voter: VoterId,
    ) -> Result<(), LeaseFileError> {
        self.update(move |record| {
            record
                .migrations
                .retain(|migration| migration.voter != voter);
        })
        .await
    }

    /// Changes the record, stores it, and starts or stops the voter. It runs to its end even if the
    /// caller gives up.
    pub(super) async fn update<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut Record) -> T + Send + 'static,
    ) -> Result<T, LeaseFileError> {
        let participant = self.clone();
        let task = tokio::spawn(async move {
            let mut storage = participant.storage.lock().await;
            let mut record = Record::clone(&participant.record());
            let result = change(&mut record);
            participant.save(&mut storage, record).await?;
            participant.start_voter(&storage).await?;
            Ok(result)
        });
        task.await.unwrap_or(Err(LeaseFileError::Closed))
    }

    async fn save(&self, storage: &mut Storage, mut record: Record) -> Result<(), LeaseFileError> {
        let before = self.record();
        let is_same =
            record.state == before.state && record.migrations.len() == before.migrations.len();
        if is_same && !self.is_dirty.load(Ordering::Relaxed) {
            return Ok(());
        }
        let clears_log = record.state.seat != before.state.seat;
        if !clears_log && record.state.proposal == before.state.proposal {
            // The seat and the proposal stay the same, so the record can be used before it is
            // durable. Then a node whose disk fails still finds the voters.
            self.is_dirty.store(true, Ordering::Relaxed);
            self.record.send_replace(Arc::new(record.clone()));
        }
        let file = self.open(storage).await?;
        let mut silence = None;
        if clears_log && let Some(voter) = self.voter.swap(None) {
            voter.stop().await;
            silence = voter.silence();
        }
        let stopped_seat = before.state.active_seat();
        let stopped_seat = stopped_seat.filter(|seat| is_stopped(*seat, &record.state));
        let saved = blocking(move || {
            if let Some(seat) = stopped_seat {
                record
                    .migrations
                    .insert(0, migration(&file, seat, silence)?);
                record.migrations.truncate(MAX_MIGRATIONS);
            }
            file.save(&record, clears_log).map(|()| record)
        });
        self.record.send_replace(Arc::new(saved.await?));
        self.is_dirty.store(false, Ordering::Relaxed);
        Ok(())
    }

    async fn open(&self, storage: &mut Storage) -> Result<LeaseFile, LeaseFileError> {
        match storage {
            Storage::Open(file) => Ok(file.clone()),
            Storage::Closed => Err(LeaseFileError::Closed),
            Storage::NoFile => {
                let path = self.path.clone();
                let (file, _empty) = blocking(move || LeaseFile::open(&path)).await?;
                *storage = Storage::Open(file.clone());
                Ok(file)
            }
        }
    }

    fn start_voter<'a>(
        &'a self,
        storage: &'a Storage,
    ) -> BoxFuture<'a, Result<(), LeaseFileError>> {
        Box::pin(async move {
            if let (Storage::Open(file), Some(seat)) = (storage, self.record().state.active_seat())
            && self.voter.load().is_none()
            // A voter that has become a leaf counts as down.
            && !self.context.peers.is_leaf()
            {
                let file = file.clone();
                let context = self.context.clone();
                let voter = RunningVoter::start(seat, file, self.changes(), context).await?;
                self.voter.store(Some(voter));
            }
            Ok(())
        })
    }
}

/// Returns true if the ensemble of `seat` must stop: this node has accepted a proposal, or another
/// ensemble is current.
fn is_stopped(seat: Seat, state: &NodeState) -> bool {
    state.proposal.is_some() || state.ensembles.current_id() != Some(seat.ensemble)
}

/// Builds the migration of a stopped voter from its log. `silence` is the time since its last
/// contact with a leader.
///
/// If the silence is longer than the TTL of a lease plus a margin, that lease is left out. It may
/// have been renewed without this voter. But a renewal needs a majority, so in any majority of the
/// voters at least one still hands it over.
fn migration(
    file: &LeaseFile,
    seat: Seat,
    silence: Option<Duration>,
) -> Result<Migration, LeaseFileError> {
    let leases = file.replay()?;
    let min_elapsed = silence.unwrap_or_default().saturating_sub(CONTACT_MARGIN);
    let live_leases = leases.after("");
    let live_leases =
        live_leases.filter(|(_, lease)| Duration::from_millis(lease.ttl_ms) > min_elapsed);
    Ok(Migration {
        ensemble: seat.ensemble,
        voter: seat.id,
        last_token: leases.last_token(),
        leases: live_leases
            .map(|(name, lease)| (name.to_owned(), lease.ttl_ms))
            .collect(),
        taken_over: leases.taken_over().clone(),
        had_leader: silence.is_some(),
    })
}
