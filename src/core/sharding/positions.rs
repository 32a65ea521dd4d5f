//! Positions in a cluster with a layout: waits for the known cut, and reads pages from replicas.
//!
//! Invariant 24: a page is read only if the known cut includes the base, unless the client accepts
//! a node that is behind.
//! Invariant 25: a position with a lower loss count is refused.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use grapevine_access::LimitKind;
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{
    Collection, Cut, KeyRanges, Moment, Origin, PageCursor, PartitionSet, Since,
};
use grapevine_positions::{
    ChangesRead, CutView, Positions, begin_page, last_position, loss_count_of,
};
use grapevine_requests::{Fallible, PageQuery};
use grapevine_store::{PositionError, run_blocking};
use tokio::time::{Instant, sleep_until};

use crate::{
    Coordinator,
    changes::{ChangeRange, PageStart},
};

/// The time between two refreshes while a request waits for the known cut.
const REFRESH_PERIOD: Duration = Duration::from_millis(50);
/// That time grows with each further request of the same client, which may wait for nothing.
const PAUSE_PER_WAITER: Duration = Duration::from_millis(5);
/// Maximum time to find a replica. While a partition moves, the shard map is out of date for a
/// moment.
const REROUTE_WAIT: Duration = Duration::from_secs(1);

impl Coordinator {
    /// Refreshes `partitions` until `lacking` counts no missing write, for a limited time. Returns
    /// the count if the time is not enough.
    pub(crate) async fn wait_for_cut(
        &self,
        caller: &Caller,
        partitions: PartitionSet,
        lacking: impl Fn(&CutView) -> u64,
    ) -> Result<(), u64> {
        let lacking = || lacking(&self.local.checkpoints.positions().view());
        if lacking() == 0 {
            return Ok(());
        }
        let deadline = Instant::now() + self.sessions.token_wait;
        let permit = self.sessions.wait_permit(caller);
        let Some(permit) = permit else {
            caller.limits().note_refusal(LimitKind::Waits);
            return Err(lacking());
        };
        let mut commits = self.local.store.changes();
        loop {
            self.refresh(partitions).await;
            let next_refresh = deadline
                .min(Instant::now() + REFRESH_PERIOD + PAUSE_PER_WAITER * permit.siblings());
            // A commit may bring a checkpoint.
            loop {
                let missing = lacking();
                if missing == 0 {
                    return Ok(());
                }
                if Instant::now() >= deadline {
                    return Err(missing);
                }
                self.sessions.request_sync(Some(caller));
                tokio::select! {
                    biased;
                    () = sleep_until(next_refresh) => break,
                    Ok(()) = commits.changed() => permit.pause().await,
                    () = self.local.closing.cancelled() => return Err(missing),
                }
            }
        }
    }

    /// Makes the known vectors of `partitions` current. Fails if a partition has no reachable
    /// replica that includes its known vector, after a limited wait for those that lag.
    pub(crate) async fn refresh_or_fail(
        &self,
        partitions: PartitionSet,
    ) -> Result<(), ServiceError> {
        let began = Instant::now();
        let mut stale = self.refresh(partitions).await;
        while !stale.is_empty() {
            if let Some(partition) = stale.unreachable.iter().next()
                && began.elapsed() >= REROUTE_WAIT
            {
                return Err(self.router.no_replica(partition));
            }
            if let Some(partition) = stale.lagging.iter().next()
                && began.elapsed() >= self.sessions.token_wait
            {
                return Err(ServiceError::Unavailable(format!(
                    "the replicas of partition {partition} lack writes that this node has seen; \
                     try again"
                )));
            }
            let pause = sleep_until(Instant::now() + REFRESH_PERIOD);
            self.local.unless_closing(pause).await?;
            stale = self.refresh(stale.lagging.union(stale.unreachable)).await;
        }
        Ok(())
    }

    /// Waits until the known cut includes, in `partitions`, what the client has seen. `selection`
    /// names what it reads.
    pub(crate) async fn wait_for_base(
        &self,
        caller: &Caller,
        since: &Since,
        partitions: PartitionSet,
        selection: &KeyRanges,
    ) -> Result<(), ServiceError> {
        let positions = self.local.checkpoints.positions();
        let base = match selection.only_collection() {
            Some(Collection::Topics) if partitions.len() == 1 => Some(since.upto()),
            _ => since.base(),
        };
        let lacking = |view: &CutView| match check_losses(view, since, selection) {
            Ok(()) => self.lacking_for(view, since, base, partitions),
            Err(ServiceError::Gone(_)) => 0,
            Err(_) => 1,
        };
        // The hashes in a checkpoint cover all partitions.
        if partitions != PartitionSet::USER
            && !base.is_some_and(|moment| positions.is_cached(moment))
        {
            self.refresh(PartitionSet::USER).await;
        }
        let waited = self.wait_for_cut(caller, PartitionSet::USER, lacking).await;
        let view = positions.view();
        check_losses(&view, since, selection)?;
        let Err(missing) = waited else {
            return Ok(());
        };
        self.require_lost(&view, since, base, partitions).await?;
        if lacking(&positions.view()) < missing {
            return Err(behind(missing));
        }
        Err(PositionError::Gone.into())
    }

    /// Counts the writes and checkpoints that `view` lacks for `since`.
    pub(crate) fn lacking_for(
        &self,
        view: &CutView,
        since: &Since,
        base: Option<Moment>,
        partitions: PartitionSet,
    ) -> u64 {
        let positions = self.local.checkpoints.positions();
        let ours = positions.incarnation().map(Origin::from);
        let reader = positions.reader();
        let is_known = Positions::can_resolve(reader, since, &*view.snapshot, &view.state, ours)
            .unwrap_or(false);
        let base = base.and_then(|base| positions.cut(view, base).ok());
        let lag = base.map_or(0, |base| lag(view, &base, partitions));
        let own = Positions::lacking(since.newest(), &view.state);
        lag.saturating_add(own).saturating_add(u64::from(!is_known))
    }

    /// Fails with `behind` if a member may have what `view` lacks for `since`.
    async fn require_lost(
        &self,
        view: &CutView,
        since: &Since,
        base: Option<Moment>,
        partitions: PartitionSet,
    ) -> Result<(), ServiceError> {
        let positions = self.local.checkpoints.positions();
        let ours = positions.incarnation().map(Origin::from);
        let reader = positions.reader();
        let origin = Positions::awaited_origin(reader, since, &*view.snapshot, &view.state, ours)?;
        let mut writers: BTreeSet<Origin> = origin.into_iter().collect();
        let mut lacking = PartitionSet::EMPTY;
        let base = match base.map(|base| positions.cut(view, base)).transpose() {
            // Its checkpoint may not have arrived yet.
            Err(PositionError::Gone) => None,
            base => base?,
        };
        if let Some(base) = base {
            for id in partitions.iter() {
                let known = &view.state.partition(id).vector;
                for (writer, _) in base.vector(id).raised_above(known) {
                    writers.insert(writer.into());
                    lacking.insert(id);
                }
            }
        }
        if writers.is_empty() {
            return Ok(());
        }
        // The writer may have a new incarnation, or another replica may have its writes.
        let (stored, _) = self.writes_of_all_replicas(lacking).await;
        let is_ahead = |(id, vector)| !view.state.partition(id).vector.includes(&vector);
        if stored.0.into_iter().any(is_ahead) {
            return Err(behind(1));
        }
        self.local.require_all_heard(&writers).await
    }

    /// Reads the next page of changes from the replicas.
    pub(crate) fn read_page(&self, query: PageQuery) -> Fallible<'_, ChangesRead> {
        Box::pin(async move {
            let PageQuery {
                ref view,
                position,
                since,
                budget,
                ref selection,
                ref filters,
            } = query;
            if let Some(since) = &since {
                check_losses(view, since, selection)?;
            }
            let positions = Arc::clone(self.local.checkpoints.positions());
            let owned = view.clone();
            let resolve = run_blocking(move || {
                let now = (&owned.state, position);
                let reading = begin_page(positions.reader(), &*owned.snapshot, now, since)?;
                let base = reading.since.map(|base| positions.cut(&owned, base));
                Ok::<_, PositionError>((reading, base.transpose()?))
            });
            let (reading, base) = resolve.await.map_err(ServiceError::internal)??;
            if let Some(base) = base.as_ref().filter(|_| !view.is_behind) {
                require_base(view, base, PartitionSet::USER)?;
            }
            let range = ChangeRange {
                base: base.as_ref(),
                known: &view.state,
                selection,
                filters,
            };
            let start = PageStart {
                partition: reading.partition,
                after: reading.after,
                base_hash: reading.base_hash,
            };
            let page = self.gather_changes(range, start, budget).await?;
            let next = page.next.map(|next| PageCursor {
                partition: next.partition,
                after: next.after,
                base_hash: next.base_hash,
                ..reading
            });
            Ok(ChangesRead {
                entities: page.entities,
                since: next.map_or_else(|| last_position(&reading), Since::Page),
                base,
            })
        })
    }
}

/// Refuses a base with writes to `partitions` that the known cut lacks.
pub(crate) fn require_base(
    view: &CutView,
    base: &Cut,
    partitions: PartitionSet,
) -> Result<(), ServiceError> {
    match lag(view, base, partitions) {
        0 => Ok(()),
        missing => Err(behind(missing)),
    }
}

/// Counts the writes of `base` to `partitions` that `view` lacks.
fn lag(view: &CutView, base: &Cut, partitions: PartitionSet) -> u64 {
    let lag = |id| view.state.partition(id).vector.lag_behind(base.vector(id));
    partitions.iter().map(lag).fold(0, u64::saturating_add)
}

/// Refuses a position with another loss count than `view`. Streams of messages ignore the count,
/// because a client cannot take a message back.
fn check_losses(view: &CutView, since: &Since, selection: &KeyRanges) -> Result<(), ServiceError> {
    let theirs = loss_count_of(since.newest()).unwrap_or(0);
    match view.losses.unwrap_or(0) {
        _ if selection.only_collection() == Some(Collection::Topics) => Ok(()),
        ours if theirs < ours => Err(PositionError::Gone.into()),
        ours if theirs > ours && !view.is_behind => Err(behind(theirs - ours)),
        _ => Ok(()),
    }
}

fn behind(missing: u64) -> ServiceError {
    ServiceError::Behind {
        field: "since".to_owned(),
        detail: format!(
            "{missing} writes of this position have not reached this node or its replicas yet; \
             try again"
        ),
    }
}
