//! Reads the stored checkpoints. All functions are pure and work on anything that can be read as
//! rows, so the simulation uses them too.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    Checkpoint, CheckpointKey, CheckpointRetention, Collection, Cut, EntityId, Horizon, Moment,
    Origin, PartitionId, PartitionState, StoredWrites,
};
use grapevine_store::{Range, Rows, State, StoreError, list_range, read_entity};

/// The checkpoints of an incarnation are thinned out when this many can go, so that one message
/// carries all the deletions.
const MIN_THINNED: usize = 16;
/// The number of parts of the horizon that are in memory at the same time.
const PARTS_AT_ONCE: usize = 512;

/// Returns true if this node still has all deletions that a client at `cut` has not received. A
/// deletion can be gone only if both the horizon and the GC frontier cover it.
///
/// An empty vector in `cut` is checked too. The client may still have entities of that partition,
/// because a page can contain writes that are later than its position.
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
    let seen = cut.vector(id);
    let horizon = horizon.cut.vector(id);
    partition.frontier.is_empty()
        || partition.vector.raised_above(seen).all(|(replica, _)| {
            seen.get(replica)
                >= partition
                    .frontier
                    .vector
                    .get(replica)
                    .min(horizon.get(replica))
        })
}

/// Returns true if there is a checkpoint for a moment or for an earlier one.
pub(crate) fn has_checkpoint_upto(rows: &dyn Rows, moment: Moment) -> Result<bool, StoreError> {
    let [from, to] = Checkpoint::keys_upto(moment);
    Ok(!stored_ids(rows, &from, &to)?.is_empty())
}

/// Returns the incarnation `origin` if it has written checkpoints, and all of them are deleted.
pub(super) fn pruned_incarnation(
    rows: &dyn Rows,
    state: &State,
    origin: Origin,
) -> Result<Option<ReplicaId>, StoreError> {
    let [from, to] = Checkpoint::keys_from(Moment { origin, commit: 0 });
    if !stored_ids(rows, &from, &to)?.is_empty() {
        return Ok(None);
    }
    Ok(state
        .partition(PartitionId::checkpoints())
        .vector
        .find_origin(origin))
}

/// Returns the horizon: the join of all stored parts.
pub fn horizon(rows: &dyn Rows) -> Result<Horizon, StoreError> {
    let [from, to] = Horizon::KEYS;
    with_parts(rows, Horizon::default(), &stored_ids(rows, from, to)?)
}

/// Raises `horizon` by the stored parts `ids`.
pub(crate) fn with_parts(
    rows: &dyn Rows,
    mut horizon: Horizon,
    ids: &[EntityId],
) -> Result<Horizon, StoreError> {
    for ids in ids.chunks(PARTS_AT_ONCE) {
        let mut parts = Vec::new();
        for id in ids {
            parts.extend(read_entity(rows, id)?.as_ref().and_then(Horizon::read));
        }
        horizon.join(&parts);
    }
    Ok(horizon)
}

/// Returns the ids of the stored preimages, each with its hash.
pub(crate) fn stored_preimages(rows: &dyn Rows) -> Result<Vec<(u64, EntityId)>, StoreError> {
    let [from, to] = Checkpoint::PREIMAGE_KEYS;
    let ids = stored_ids(rows, from, to)?.into_iter();
    let with_hash = |id: EntityId| Some((Checkpoint::read_preimage_key(id.key())?, id));
    Ok(ids.filter_map(with_hash).collect())
}

/// Returns the preimages that a node must store before a checkpoint with `hashes`. The cluster
/// needs each one once, and none that the horizon covers.
pub fn missing_preimages(
    rows: &dyn Rows,
    ours: &StoredWrites,
    horizon: &Horizon,
    hashes: &[u64],
) -> Result<Vec<(u64, Checkpoint)>, StoreError> {
    let stored = BTreeMap::from_iter(stored_preimages(rows)?);
    Ok(hashes
        .iter()
        .filter(|hash| !stored.contains_key(*hash))
        .filter_map(|hash| Some((*hash, ours.preimage(*hash)?)))
        .filter(|(_, preimage)| !horizon.covers(preimage))
        .collect())
}

/// Reads a checkpoint or a preimage. Returns `None` if it was deleted.
pub(crate) fn read_checkpoint(
    rows: &dyn Rows,
    id: &EntityId,
) -> Result<Option<Checkpoint>, StoreError> {
    Ok(read_entity(rows, id)?.as_ref().and_then(Checkpoint::read))
}

/// What to do about old checkpoints.
#[derive(Debug, Default)]
pub struct PrunePlan {
    /// The checkpoints and preimages that are no longer needed.
    pub obsolete: Vec<EntityId>,
    /// The new horizon, if the remaining checkpoints raise it.
    pub horizon: Option<Horizon>,
    /// A checkpoint that becomes obsolete when `horizon` is stored.
    pub basis: Option<EntityId>,
    /// Set instead of `horizon` while that stands still for absent members.
    pub held: Option<HeldHorizon>,
    /// The time at which the next checkpoint becomes old.
    pub next_ms: Option<u64>,
}

/// Where the horizon could rise while it stands still for absent members.
#[derive(Debug)]
pub struct HeldHorizon {
    /// The horizon that is due without the hold.
    pub due: Horizon,
    /// A higher horizon that has not passed the last contact of any of them, if there is one.
    pub harmless: Option<Horizon>,
}

/// The checkpoints of each incarnation, in the order of its commits.
type Incarnations = BTreeMap<String, Vec<(EntityId, CheckpointKey)>>;

impl PrunePlan {
    /// Returns what to do at `now_ms`. `members` are the incarnations that have not ended. `holds`
    /// are the last contacts of the absent members for which the horizon stands still.
    pub fn new(
        rows: &dyn Rows,
        (ours, before): (&StoredWrites, &Horizon),
        retention: CheckpointRetention,
        members: &BTreeSet<Origin>,
        holds: &BTreeSet<u64>,
        now_ms: u64,
    ) -> Result<Self, StoreError> {
        let members: BTreeSet<String> = members.iter().map(Origin::to_string).collect();
        let incarnations = stored_checkpoints(rows, now_ms)?;
        // The last checkpoint before each contact stays, so that one hold can end without the later
        // ones. Sessions need the last checkpoint of an incarnation as long as it has any.
        let anchors: Vec<_> = holds
            .iter()
            .map(|ms| last_before(&incarnations, *ms))
            .collect();
        let spared: BTreeSet<&EntityId> = anchors.iter().flatten().flatten().copied().collect();
        // The state of a member without a checkpoint is unknown.
        let all_reported = members
            .iter()
            .all(|member| incarnations.contains_key(member));
        let mut plan = Self::default();
        let mut firsts = Vec::new();
        let mut is_old = false;
        let mut newest_ended = None;
        for (origin, entries) in &incarnations {
            let times: Vec<CheckpointKey> = entries.iter().map(|(_, key)| *key).collect();
            let old_ms = times.iter().flat_map(|key| retention.old_from_ms(*key));
            plan.next_ms = old_ms.filter(|ms| *ms > now_ms).chain(plan.next_ms).min();
            let needed = retention.needed(&times, now_ms, !members.contains(origin));
            let (needed, obsolete): (Vec<_>, Vec<_>) = entries
                .iter()
                .filter(|(id, key)| needed.contains(key) || !spared.contains(id))
                .partition(|(_, key)| needed.contains(key));
            let has_expired = |key: &CheckpointKey| key.unix_ms <= retention.valid_from_ms(now_ms);
            if obsolete.len() >= MIN_THINNED || obsolete.iter().any(|(_, key)| has_expired(key)) {
                let ids = obsolete.into_iter().map(|(id, _)| id.clone());
                plan.obsolete.extend(ids);
            }
            let Some((first, key)) = needed.first() else {
                newest_ended = newest_ended.max(entries.last().map(|(id, key)| (key.unix_ms, id)));
                continue;
            };
            is_old |= has_expired(key);
            firsts.push(first);
        }
        // If all nodes were off for long, only ended incarnations have old checkpoints. The newest
        // of these stays until the horizon has risen to it.
        let basis = newest_ended.filter(|_| !is_old).map(|(_, id)| id);
        firsts.extend(basis);
        // The new horizon has the writes that the oldest needed checkpoints of all incarnations
        // share. At least one of these must be older than the TTL of positions. Otherwise the
        // horizon could cover recent deletions.
        if (is_old || basis.is_some()) && all_reported {
            plan.horizon = raised_horizon(rows, (ours, before), &firsts);
            if let Some(earliest) = anchors.first() {
                let harmless = earliest.and_then(|[anchor, _]| {
                    firsts.push(anchor);
                    raised_horizon(rows, (ours, before), &firsts)
                });
                let due = plan.horizon.take();
                plan.held = due.map(|due| HeldHorizon { due, harmless });
            }
            for (_, id) in stored_preimages(rows)? {
                if read_checkpoint(rows, &id)?.is_some_and(|preimage| before.covers(&preimage)) {
                    plan.obsolete.push(id);
                }
            }
        }
        if !all_reported || plan.horizon.is_some() || plan.held.is_some() {
            plan.obsolete.retain(|id| Some(id) != basis);
            plan.basis = basis.cloned();
        }
        Ok(plan)
    }
}

fn stored_checkpoints(rows: &dyn Rows, now_ms: u64) -> Result<Incarnations, StoreError> {
    let mut incarnations = Incarnations::new();
    for id in stored_ids(rows, "0", Horizon::KEYS[0])? {
        if let Some((origin, mut key)) = Checkpoint::read_key(id.key()) {
            // A repair of the clock changes the time of the write, but not that in the key.
            if key.unix_ms > now_ms
                && let Ok(Some(stored)) = read_entity(rows, &id)
                && let Some(written) = Checkpoint::written(&stored)
            {
                key.unix_ms = key.unix_ms.min(written.unix_ms());
            }
            let of_origin = incarnations.entry(origin.to_owned()).or_default();
            of_origin.push((id, key));
        }
    }
    Ok(incarnations)
}

/// Returns the newest checkpoint up to `unix_ms`, and the last one of the same incarnation.
fn last_before(incarnations: &Incarnations, unix_ms: u64) -> Option<[&EntityId; 2]> {
    let candidates = incarnations.values().filter_map(|entries| {
        let (id, key) = entries.iter().rfind(|(_, key)| key.unix_ms <= unix_ms)?;
        Some((key.unix_ms, [id, &entries.last()?.0]))
    });
    candidates.max().map(|(_, ids)| ids)
}

/// Returns the horizon with the writes that `checkpoints` share, if `before` lacks any of them.
fn raised_horizon(
    rows: &dyn Rows,
    (ours, before): (&StoredWrites, &Horizon),
    checkpoints: &[&EntityId],
) -> Option<Horizon> {
    let mut time = Timestamp::MAX;
    let cut = ours.common_cut(checkpoints.iter().map(|id| {
        // A checkpoint that cannot be read covers nothing.
        let stored = read_entity(rows, id).ok().flatten().unwrap_or_default();
        time = time.min(Checkpoint::written(&stored).unwrap_or_default());
        Checkpoint::read(&stored).unwrap_or_default()
    }));
    (!before.cut.includes(&cut)).then(|| {
        let mut horizon = before.clone();
        horizon.join(&[Horizon { cut, time }]);
        horizon
    })
}

/// Returns the checkpoints, or horizons, with keys between `from` and `to`, in key order.
pub(crate) fn stored_ids(
    rows: &dyn Rows,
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
