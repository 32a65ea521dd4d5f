//! Reads the stored checkpoints. All functions are pure and work on anything that can be read as
//! rows, so the simulation uses them too.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_crdt::ReplicaId;
use grapevine_model::{
    Checkpoint, CheckpointKey, CheckpointRetention, Collection, Cut, EntityId, Horizon, Moment,
    Origin, PartitionId, PartitionState, StoredWrites,
};
use grapevine_store::{Range, Rows, State, StoreError, list_range, read_entity};

/// The checkpoints of an incarnation are thinned out when this many can go, so that one message
/// carries all the deletions.
const MIN_THINNED: usize = 16;

/// Returns what an incarnation held at a moment, or a little earlier. `None` if deletions since
/// then may have been garbage-collected.
pub fn cut_at<R: Rows + ?Sized>(
    rows: &R,
    state: &State,
    moment: Moment,
    horizon: &Horizon,
) -> Result<Option<Cut>, StoreError> {
    let [from, to] = Checkpoint::keys_upto(moment);
    let Some(last) = stored_ids(rows, &from, &to)?.pop() else {
        return Ok(None);
    };
    let checkpoint = read_entity(rows, &last)?
        .as_ref()
        .and_then(Checkpoint::read);
    let ours = StoredWrites::from_cut(&state.cut());
    let cut = checkpoint.map(|checkpoint| checkpoint.cut(&ours));
    Ok(cut.filter(|cut| retains_deletions(state, horizon, cut)))
}

/// Returns true if this node still has all deletions that `cut` lacks. A remembered deletion is
/// collected only within the horizon, and the GC frontier then covers it. An empty vector is no
/// exception: pages can have writes that are later than their position.
pub(super) fn retains_deletions(state: &State, horizon: &Horizon, cut: &Cut) -> bool {
    let mut partitions = state.partitions();
    partitions.all(|(id, partition)| retains_deletions_in(id, partition, horizon, cut))
}

/// Returns true if one partition still has all deletions that `cut` lacks.
#[must_use]
pub fn retains_deletions_in(
    id: PartitionId,
    partition: &PartitionState,
    horizon: &Horizon,
    cut: &Cut,
) -> bool {
    let collected = partition.frontier.vector.meet(horizon.cut.vector(id));
    cut.vector(id).includes(&collected)
}

/// Returns a cut that includes a moment: that of a checkpoint at or after it. `None` if there is
/// none yet, or if `state` does not explain all its hashes.
pub(super) fn cut_after<R: Rows + ?Sized>(
    rows: &R,
    state: &State,
    moment: Moment,
) -> Result<Option<Cut>, StoreError> {
    let [from, to] = Checkpoint::keys_from(moment);
    let ids = stored_ids(rows, &from, &to)?;
    let ours = StoredWrites::from_cut(&state.cut());
    for id in ids.first().into_iter().chain(ids.last()) {
        if let Some(checkpoint) = read_entity(rows, id)?.as_ref().and_then(Checkpoint::read) {
            let cut = checkpoint.cut(&ours);
            if checkpoint.is_covered_by(&StoredWrites::from_cut(&cut)) {
                return Ok(Some(cut));
            }
        }
    }
    Ok(None)
}

/// Returns `moment` if this node is sure to have all its writes, or else the checkpoint before it
/// if that is so there. `ours` is the incarnation of this node.
pub(super) fn covered_moment<R: Rows + ?Sized>(
    rows: &R,
    state: &State,
    ours: Option<Origin>,
    moment: Moment,
) -> Result<Option<Moment>, StoreError> {
    if ours == Some(moment.origin) || holds(rows, state, moment)? {
        return Ok(Some(moment));
    }
    let [from, to] = Checkpoint::keys_upto(moment);
    let ids = stored_ids(rows, &from, &to)?;
    let Some((_, CheckpointKey { group, .. })) =
        ids.last().and_then(|id| Checkpoint::read_key(id.key()))
    else {
        return Ok(None);
    };
    let earlier = Moment { group, ..moment };
    Ok(holds(rows, state, earlier)?.then_some(earlier))
}

/// Returns true if there is a checkpoint for a moment or for an earlier one.
pub(crate) fn knows<R: Rows + ?Sized>(rows: &R, moment: Moment) -> Result<bool, StoreError> {
    let [from, to] = Checkpoint::keys_upto(moment);
    Ok(!stored_ids(rows, &from, &to)?.is_empty())
}

/// Returns the incarnation `origin` if it has written checkpoints, and all of them are deleted.
pub(super) fn pruned_incarnation<R: Rows + ?Sized>(
    rows: &R,
    state: &State,
    origin: Origin,
) -> Result<Option<ReplicaId>, StoreError> {
    let [from, to] = Checkpoint::keys_from(Moment { origin, group: 0 });
    if !stored_ids(rows, &from, &to)?.is_empty() {
        return Ok(None);
    }
    let writers = state.partition(PartitionId::checkpoints()).vector.iter();
    let mut writers = writers.map(|(replica, _)| replica);
    Ok(writers.find(|replica| Origin::from(*replica) == origin))
}

/// Returns true if this node holds everything that an incarnation held at a moment. Each later
/// checkpoint of that incarnation covers the moment too. The newest is checked first, because it
/// differs least from the present state of the other incarnations.
pub(crate) fn holds<R: Rows + ?Sized>(
    rows: &R,
    state: &State,
    moment: Moment,
) -> Result<bool, StoreError> {
    let [from, to] = Checkpoint::keys_from(moment);
    let ids = stored_ids(rows, &from, &to)?;
    let ours = StoredWrites::from_cut(&state.cut());
    for id in ids.last().into_iter().chain(ids.first()) {
        let checkpoint = read_entity(rows, id)?.as_ref().and_then(Checkpoint::read);
        if checkpoint.is_some_and(|checkpoint| checkpoint.is_covered_by(&ours)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the horizon: the join of all stored horizons.
pub fn horizon<R: Rows + ?Sized>(rows: &R) -> Result<Horizon, StoreError> {
    let mut horizon = Horizon::default();
    for (_, raised) in horizons(rows)? {
        horizon.join(&raised);
    }
    Ok(horizon)
}

/// Returns the stored horizons, each with its entity.
pub(crate) fn horizons<R: Rows + ?Sized>(rows: &R) -> Result<Vec<(EntityId, Horizon)>, StoreError> {
    let [from, to] = Horizon::KEYS;
    let mut horizons = Vec::new();
    for id in stored_ids(rows, from, to)? {
        let horizon = read_entity(rows, &id)?.as_ref().and_then(Horizon::read);
        horizons.extend(horizon.map(|horizon| (id, horizon)));
    }
    Ok(horizons)
}

/// What to do about old checkpoints.
#[derive(Debug, Default)]
pub struct PrunePlan {
    /// The checkpoints that are no longer needed.
    pub obsolete: Vec<EntityId>,
    /// The new horizon, if the remaining checkpoints raise it.
    pub horizon: Option<Horizon>,
}

impl PrunePlan {
    /// Returns what to do at `now_ms`. `members` are the incarnations that have not ended.
    pub fn due<R: Rows + ?Sized>(
        rows: &R,
        state: &State,
        keeping: CheckpointRetention,
        members: &BTreeSet<Origin>,
        now_ms: u64,
    ) -> Result<Self, StoreError> {
        let members: BTreeSet<String> = members.iter().map(Origin::to_string).collect();
        let mut incarnations: BTreeMap<String, Vec<(EntityId, CheckpointKey)>> = BTreeMap::new();
        for id in stored_ids(rows, "0", Horizon::KEYS[0])? {
            if let Some((origin, key)) = Checkpoint::read_key(id.key()) {
                let of_origin = incarnations.entry(origin.to_owned()).or_default();
                of_origin.push((id, key));
            }
        }
        // The state of a member without a checkpoint is unknown.
        let all_reported = members
            .iter()
            .all(|member| incarnations.contains_key(member));
        let ours = StoredWrites::from_cut(&state.cut());
        let mut tidying = Self::default();
        let mut covered: Option<Horizon> = None;
        let mut is_old = false;
        for (origin, entries) in incarnations {
            let times: Vec<CheckpointKey> = entries.iter().map(|(_, key)| *key).collect();
            let needed = keeping.needed(&times, now_ms, !members.contains(&origin));
            let (needed, obsolete): (Vec<_>, Vec<_>) = entries
                .into_iter()
                .partition(|(_, key)| needed.contains(key));
            let has_expired = |key: &CheckpointKey| key.unix_ms <= keeping.good_from_ms(now_ms);
            if obsolete.len() >= MIN_THINNED || obsolete.iter().any(|(_, key)| has_expired(key)) {
                let ids = obsolete.into_iter().map(|(id, _)| id);
                tidying.obsolete.extend(ids);
            }
            let Some((first, key)) = needed.first() else {
                continue;
            };
            is_old |= has_expired(key);
            let stored = read_entity(rows, first)?.unwrap_or_default();
            let first = Horizon {
                cut: Checkpoint::read(&stored)
                    .map_or_else(Cut::default, |stored| stored.cut(&ours)),
                time: Checkpoint::written(&stored).unwrap_or_default(),
            };
            match &mut covered {
                Some(covered) => covered.meet(&first),
                None => covered = Some(first),
            }
        }
        let before = horizon(rows)?;
        // Unless one of the checkpoints is old enough, the horizon could cover deletions that are
        // only a moment old.
        let covered = covered.filter(|_| is_old && all_reported);
        tidying.horizon = covered.filter(|covered| !before.cut.includes(&covered.cut));
        if let Some(horizon) = &mut tidying.horizon {
            horizon.join(&before);
        }
        Ok(tidying)
    }
}

/// Returns the checkpoints, or horizons, with keys between `from` and `to`, in key order.
fn stored_ids<R: Rows + ?Sized>(
    rows: &R,
    from: &str,
    to: &str,
) -> Result<Vec<EntityId>, StoreError> {
    let range = Range {
        partition: PartitionId::checkpoints(),
        collection: Collection::Checkpoints,
        from,
        exclusive: false,
        to,
    };
    let mut ids = Vec::new();
    list_range(rows, &range, &mut |id, row| {
        if !row.is_hidden() {
            ids.push(id);
        }
        ControlFlow::Continue(())
    })?;
    Ok(ids)
}
