//! Positions: how far a client has read the changes.
//!
//! This incarnation caches the cuts of the positions that it created recently. So a client that
//! keeps up gets every change once. For any other position, the node uses the last checkpoint
//! before it, and the client may get some changes again.
//!
//! With a layout, a moment stands for the known cut, and a position carries the loss count.
//!
//! Invariant: a client continues at its position or earlier, never later. If deletions since its
//! position may have been garbage-collected, the client must start again.

use std::sync::{Arc, Mutex, MutexGuard, Once};

use grapevine_cluster::MemberList;
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{
    Collection, Cut, Horizon, LeafId, Moment, Origin, PartitionId, PartitionSet, PartitionState,
    Position, ResetMark, Since,
};
use grapevine_store::{
    DeltaBudget, RequiredWrites, Rows, Selection, Snapshot, State, Store, StoreError, visit_changed,
};

use crate::{
    ChangesRead, CheckpointReader, CutView, KnownCut, PositionError,
    checkpoint_rows::{
        has_checkpoint_upto, horizon, pruned_incarnation, retains_deletions, with_parts,
    },
    moment_cache::MomentCache,
    read_since,
};

/// With a layout, `Position::own_writes` has this bit set, and its other bits are the loss count. A
/// position from before the first layout lacks the bit, so a node can still read it correctly.
const LOSS_COUNT_FLAG: u64 = 1 << 47;
const NOT_POISONED: &str = "no holder of the lock panics";

/// The moments for which this incarnation gave positions.
#[derive(Debug, Default)]
struct Moments {
    /// The incarnation and the commit of its first checkpoint, once there is one.
    incarnation: Option<(ReplicaId, u64)>,
    states: MomentCache,
    /// The state of the last checkpoint.
    checkpoint_state: State,
}

/// Creates positions, and finds their cuts.
#[derive(Debug)]
pub struct Positions {
    store: Store,
    moments: Mutex<Moments>,
    /// The horizon, with the state of its partition when it was read.
    horizon: Mutex<Option<(Arc<PartitionState>, Arc<Horizon>)>>,
    reader: CheckpointReader,
    known: Arc<KnownCut>,
    seeded: Once,
}

impl Positions {
    /// The positions of the clients of `store`.
    #[must_use]
    pub fn new(store: Store) -> Self {
        Self {
            store,
            moments: Mutex::default(),
            horizon: Mutex::default(),
            reader: CheckpointReader::default(),
            known: Arc::default(),
            seeded: Once::new(),
        }
    }

    /// Returns the known cut. It is used only with a layout.
    pub const fn known(&self) -> &Arc<KnownCut> {
        &self.known
    }

    /// Returns the reader of checkpoints.
    pub const fn reader(&self) -> &CheckpointReader {
        &self.reader
    }

    /// Returns the current cut: that of the store, or with a layout the known cut.
    pub fn view(&self) -> CutView {
        let snapshot = self.store.snapshot();
        if !self.known.is_used() && snapshot.state().present() == PartitionSet::ALL {
            return CutView::local(snapshot);
        }
        // The known cut must include all moments from before the layout (invariant 23).
        self.seeded.call_once(|| {
            let snapshot = self.store.snapshot();
            let moments = self.moments();
            let newest = moments.states.newest().map(|(_, state)| state);
            for state in [snapshot.state(), &moments.checkpoint_state]
                .into_iter()
                .chain(newest)
            {
                self.known.seed(&state.cut(), snapshot.commit_number());
            }
        });
        CutView::known(snapshot, self.known.state())
    }

    /// Returns the incarnation for which positions are given, if it has a checkpoint.
    pub fn incarnation(&self) -> Option<ReplicaId> {
        self.moments().incarnation.map(|(replica, _)| replica)
    }

    /// Returns the newest commit that a position or a session token names.
    pub(crate) fn newest_moment_number(&self) -> Option<u64> {
        self.moments().states.newest().map(|(commit, _)| commit)
    }

    /// Starts to give positions for `replica`, which has a checkpoint of `view`.
    pub(crate) fn begin(&self, replica: ReplicaId, view: &CutView) {
        let mut moments = self.moments();
        if moments
            .incarnation
            .is_none_or(|(before, _)| before != replica)
        {
            moments.incarnation = Some((replica, view.number));
            moments.states = MomentCache::default();
        }
        moments.checkpoint_state = view.state.clone();
    }

    /// Forgets the moments of this incarnation, and gives none until [`Self::begin`].
    pub(crate) fn end(&self) {
        *self.moments() = Moments::default();
    }

    /// Returns the position of a client that has read everything in `view`. `None` while this
    /// incarnation has no checkpoint.
    pub fn at(&self, view: &CutView) -> Option<Position> {
        let mut moments = self.moments();
        let (replica, first) = moments.incarnation?;
        let commit = view.number;
        if self.store.replica() != Some(replica) || commit < first {
            return None;
        }
        moments.states.insert(commit, &view.state);
        // Writes to system partitions change the state, but not `commit`. Using the cached state
        // keeps the position the same until user data changes.
        let newest = moments
            .states
            .newest()
            .filter(|(newest, _)| *newest == commit);
        let state = newest.map_or(&view.state, |(_, state)| state);
        let own_writes = match view.losses {
            Some(losses) => LOSS_COUNT_FLAG | losses,
            None => writes_of(state, replica),
        };
        let own_checkpoints = own_checkpoints(state, replica);
        Some(Position {
            moment: Moment {
                origin: Origin::from(replica),
                commit,
            },
            own_writes,
            own_checkpoints,
        })
    }

    /// Returns true if this node, the incarnation `ours`, can use the older moments in `since`. It
    /// needs a checkpoint for the base. Between two pages, it also needs the writes of the moment
    /// `upto`, or of the checkpoint before it.
    ///
    /// False means that a moment is too old, or that data has not arrived yet. [`Self::lacking`]
    /// checks the newest position.
    pub fn can_resolve(
        reader: &CheckpointReader,
        since: &Since,
        rows: &dyn Rows,
        state: &State,
        ours: Option<Origin>,
    ) -> Result<bool, StoreError> {
        // If the base and the newest position have the same origin, `lacking` already counts the
        // missing checkpoints.
        if let Some(base) = since.base()
            && base.origin != since.newest().moment.origin
            && Some(base.origin) != ours
            && !has_checkpoint_upto(rows, base)?
        {
            return Ok(false);
        }
        match since {
            Since::Position(_) | Since::Completed { .. } => Ok(true),
            Since::Page(reading) => Ok(reader
                .covered_moment(rows, state, ours, reading.upto)?
                .is_some()),
        }
    }

    /// Returns the origin of a moment in `since` whose writes or checkpoints this node may still
    /// lack. `ours` is the incarnation of this node.
    pub fn awaited_origin(
        reader: &CheckpointReader,
        since: &Since,
        rows: &dyn Rows,
        state: &State,
        ours: Option<Origin>,
    ) -> Result<Option<Origin>, StoreError> {
        if Self::lacking(since.newest(), state) > 0 {
            return Ok(Some(since.newest().moment.origin));
        }
        let upto = since.upto();
        let checkpoints = &state.partition(PartitionId::checkpoints()).vector;
        for Moment { origin, .. } in since.base().into_iter().chain([upto]) {
            if checkpoints.find_origin(origin).is_none() {
                return Ok(Some(origin));
            }
        }
        let is_behind = matches!(since, Since::Page(_))
            && has_checkpoint_upto(rows, upto)?
            && reader.covered_moment(rows, state, ours, upto)?.is_none();
        Ok(is_behind.then_some(upto.origin))
    }

    /// Counts the writes of the origin of `position` that `state` lacks. For example, the result is
    /// 2 if the origin had made 10 writes at that position, and `state` has 8 of them. With a
    /// layout, only writes to the partition of the checkpoints count.
    #[must_use]
    pub fn lacking(position: &Position, state: &State) -> u64 {
        let partition = state.partition(PartitionId::checkpoints());
        // An incarnation writes a checkpoint before it gives a position. If none is here, all its
        // writes count as missing.
        let replica = partition.vector.find_origin(position.moment.origin);
        if loss_count_of(position).is_some() {
            let stored = replica.map_or(0, |replica| own_checkpoints(state, replica));
            return position.own_checkpoints.max(1).saturating_sub(stored);
        }
        let Some(replica) = replica else {
            return position.own_writes;
        };
        let writes = position
            .own_writes
            .saturating_sub(writes_of(state, replica));
        let checkpoints = own_checkpoints(state, replica);
        writes.max(position.own_checkpoints.saturating_sub(checkpoints))
    }

    /// Returns the cut of `moment` from the cache, or else the cut of the last checkpoint at or
    /// before it. Blocks while it reads.
    pub fn cut(&self, view: &CutView, moment: Moment) -> Result<Cut, PositionError> {
        let snapshot = &*view.snapshot;
        let state = &view.state;
        let horizon = self.horizon(snapshot)?;
        let cut = match self.cached_cut(moment, PartitionSet::ALL) {
            Some(cached) => Some(cached).filter(|cut| retains_deletions(state, &horizon, cut)),
            None => self.reader.cut_at(snapshot, state, moment, &horizon)?,
        };
        // A node that is behind may lack the checkpoint. Every valid position includes the horizon.
        cut.or_else(|| view.is_behind.then(|| horizon.cut.clone()))
            .ok_or(PositionError::Gone)
    }

    /// Fails for a position that no write can make valid here: a scoped leaf shares its positions
    /// with no other node, and each reset ends them.
    pub fn check_usable(&self, snapshot: &Snapshot, since: &Since) -> Result<(), PositionError> {
        let position = since.newest();
        if self.is_foreign(snapshot.state(), position.moment.origin) {
            return Err(PositionError::Gone);
        }
        if self.store.identity().is_scoped() {
            let mark = snapshot.entity(&ResetMark::id())?.unwrap_or_default();
            if ResetMark::read(&mark).is_some_and(|reset| reset.is_after(position)) {
                return Err(PositionError::Gone);
            }
        }
        Ok(())
    }

    /// Returns true if the checkpoints of `origin` never get here.
    fn is_foreign(&self, state: &State, origin: Origin) -> bool {
        let find = |partition| state.partition(partition).vector.find_origin(origin);
        if self.store.identity().is_scoped() {
            find(PartitionId::checkpoints()).is_none()
        } else {
            find(PartitionId::member_list()).is_some_and(LeafId::is_scoped)
        }
    }

    /// Returns true if `snapshot`, which has no layout, has all writes of a moment. Blocks while it
    /// reads.
    pub fn is_stored(&self, snapshot: &Snapshot, moment: Moment) -> Result<bool, StoreError> {
        self.covers(snapshot, snapshot.state(), moment)
    }

    /// Returns true if `view` has all writes of a moment. Blocks while it reads.
    pub fn includes(&self, view: &CutView, moment: Moment) -> Result<bool, StoreError> {
        self.covers(&view.snapshot, &view.state, moment)
    }

    fn covers(
        &self,
        snapshot: &Snapshot,
        state: &State,
        moment: Moment,
    ) -> Result<bool, StoreError> {
        // A session would wait for ever for a foreign moment.
        if self.is_ours(moment)
            || self.is_foreign(state, moment.origin)
            || self.reader.includes(snapshot, state, moment)?
        {
            return Ok(true);
        }
        let cut = self.cut_of_expired(snapshot, moment)?;
        Ok(cut.is_some_and(|cut| state.cut().includes(&cut)))
    }

    /// Returns the horizon as a substitute for the cut of an expired moment; `None` for any other.
    ///
    /// A moment has expired if its origin has left the member list, and all checkpoints of the
    /// origin are pruned. No node can find its cut any more, so a session waits for the horizon.
    fn cut_of_expired(
        &self,
        snapshot: &Snapshot,
        moment: Moment,
    ) -> Result<Option<Cut>, StoreError> {
        let Some(replica) = pruned_incarnation(snapshot, snapshot.state(), moment.origin)? else {
            return Ok(None);
        };
        let members = MemberList::new(self.store.clone()).read()?.incarnations();
        if members.contains(&replica) {
            return Ok(None);
        }
        Ok(Some(self.horizon(snapshot)?.cut.clone()))
    }

    /// Returns the writes to `partitions` that a replica needs to serve a session at `moment`. They
    /// may include later writes. `None` if this node has no usable checkpoint yet. Blocks while it
    /// reads.
    pub fn writes_at(
        &self,
        view: &CutView,
        moment: Moment,
        partitions: PartitionSet,
    ) -> Result<Option<RequiredWrites>, StoreError> {
        let partitions = partitions.intersection(PartitionSet::USER);
        let cut = if self.is_ours(moment) {
            let cached = self.cached_cut(moment, partitions);
            Some(Arc::new(cached.unwrap_or_else(|| view.state.cut())))
        } else {
            match self
                .reader
                .cut_after(&*view.snapshot, &view.state, moment, |_| true)?
            {
                None => self.cut_of_expired(&view.snapshot, moment)?.map(Arc::new),
                cut => cut,
            }
        };
        Ok(cut.map(|cut| RequiredWrites::from_vectors(partitions, |id| cut.vector(id))))
    }

    /// Returns true if the cut of a moment is in memory.
    pub fn is_cached(&self, moment: Moment) -> bool {
        self.is_ours(moment) && self.moments().states.contains(moment.commit)
    }

    /// Returns what every valid position covers. Deletions beyond it are still remembered.
    pub fn horizon(&self, snapshot: &Snapshot) -> Result<Arc<Horizon>, StoreError> {
        let partition = PartitionId::checkpoints();
        let state = snapshot.state().partition(partition);
        let mut known = self.horizon.lock().expect(NOT_POISONED);
        let horizon = match &*known {
            Some((read, horizon)) if read.change_count >= state.change_count => {
                return Ok(Arc::clone(horizon));
            }
            Some((read, horizon)) => {
                let mut ids = Vec::new();
                visit_changed(
                    snapshot,
                    (partition, state),
                    &read.vector,
                    Collection::Checkpoints,
                    &mut |id| ids.push(id),
                )?;
                ids.retain(|id| id.key() >= Horizon::KEYS[0]);
                if ids.is_empty() {
                    Arc::clone(horizon)
                } else {
                    Arc::new(with_parts(snapshot, Horizon::clone(horizon), &ids)?)
                }
            }
            None => Arc::new(horizon(snapshot)?),
        };
        *known = Some((Arc::clone(state), Arc::clone(&horizon)));
        Ok(horizon)
    }

    /// Returns the next page of changes after `start`, with the entities in `selection`.
    /// `position` is the position of `view`, which has no layout. Blocks while it reads.
    pub fn read(
        &self,
        view: &CutView,
        position: Position,
        start: Option<Since>,
        budget: DeltaBudget,
        selection: &Selection<'_>,
    ) -> Result<ChangesRead, PositionError> {
        if let Some(since) = &start {
            self.check_usable(&view.snapshot, since)?;
        }
        let cut = |moment| self.cut(view, moment);
        let here = (&view.state, position);
        read_since(
            &self.reader,
            &*view.snapshot,
            here,
            start,
            budget,
            selection,
            &cut,
        )
    }

    fn cached_cut(&self, moment: Moment, partitions: PartitionSet) -> Option<Cut> {
        let moments = self.moments();
        let (ours, _) = moments.incarnation?;
        if Origin::from(ours) != moment.origin {
            return None;
        }
        moments.states.cut(moment.commit, partitions)
    }

    fn is_ours(&self, moment: Moment) -> bool {
        let ours = self.incarnation();
        ours.is_some_and(|replica| Origin::from(replica) == moment.origin)
    }

    fn moments(&self) -> MutexGuard<'_, Moments> {
        self.moments.lock().expect(NOT_POISONED)
    }
}

/// Returns the loss count of a position; `None` if a node without a layout gave it.
#[must_use]
pub fn loss_count_of(position: &Position) -> Option<u64> {
    position.own_writes.checked_sub(LOSS_COUNT_FLAG)
}

fn writes_of(state: &State, replica: ReplicaId) -> u64 {
    let seqs = state
        .partitions()
        .map(|(_, partition)| partition.vector.get(replica));
    seqs.fold(0, |writes, seq| writes.saturating_add(seq.get()))
}

fn own_checkpoints(state: &State, replica: ReplicaId) -> u64 {
    let partition = state.partition(PartitionId::checkpoints());
    partition.vector.get(replica).get()
}
