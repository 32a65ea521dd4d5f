//! Decides what a recovery does with one entity.

use grapevine_api::RecoveryOutcome;
use grapevine_crdt::raw::{Entity, OrMapView, PnCounterView};
use grapevine_model::{
    Collection, EntityId, Retention, TopicEntity, kv::KeyValue, map::Map, read_topic_key,
};

/// The result of comparing the current entity with that of the backup.
enum Comparison {
    Missing,
    /// Some fields of a map are missing.
    Incomplete,
    Equal,
    Different,
    Expired,
}

/// Returns what happens to the entity `id`, which is `current` now. `None` if the backup does not
/// have it either. `shows_same` compares two entities of a feature.
pub(crate) fn plan(
    id: &EntityId,
    [backup, current]: [&Entity; 2],
    now_ms: u64,
    overwrite: bool,
    shows_same: impl Fn(&Entity, &Entity) -> bool,
) -> Option<RecoveryOutcome> {
    let by_value = |is_equal| match (current.is_visible(), is_equal) {
        (false, _) => Comparison::Missing,
        (true, true) => Comparison::Equal,
        (true, false) => Comparison::Different,
    };
    let comparison = match id.collection() {
        Collection::Kv | Collection::Maps | Collection::Sets
            if !OrMapView::new(backup).has_data() =>
        {
            return None;
        }
        Collection::Maps if Map::read(backup, 0).is_none() => return None,
        Collection::Kv => compare_values(backup, current, now_ms),
        Collection::Maps => compare_maps(backup, current, now_ms),
        Collection::Sets => compare_members(backup, current, now_ms),
        Collection::Counters if !PnCounterView::new(backup, 0).exists() => return None,
        Collection::Counters => compare_counters(backup, current, now_ms),
        _ if !backup.is_visible() => return None,
        Collection::Contacts => by_value(shows_same(backup, current)),
        Collection::Topics => match read_topic_key(id.key())?.1 {
            TopicEntity::Settings => by_value(Retention::read(backup) == Retention::read(current)),
            TopicEntity::Message(_) | TopicEntity::Request => by_value(true),
        },
        Collection::Members
        | Collection::Tokens
        | Collection::Checkpoints
        | Collection::Fences
        | Collection::IdempotencyKeys => {
            return None;
        }
    };
    // An unbound key has a fence without a lease, and the backup does not bind it again.
    let is_bound =
        current.binding().is_some() || (backup.binding().is_some() && current.fence().is_none());
    Some(match comparison {
        Comparison::Expired => RecoveryOutcome::Expired,
        _ if is_bound => RecoveryOutcome::Fenced,
        Comparison::Equal => RecoveryOutcome::Unchanged,
        Comparison::Incomplete | Comparison::Different if overwrite => RecoveryOutcome::Overwritten,
        Comparison::Missing | Comparison::Incomplete => RecoveryOutcome::Recovered,
        Comparison::Different => RecoveryOutcome::Kept,
    })
}

fn compare_values(backup: &Entity, current: &Entity, now_ms: u64) -> Comparison {
    let read = |entity| {
        let value = KeyValue::read(entity, now_ms)?;
        Some((value.content_type, value.bytes, value.expires_ms))
    };
    match (read(backup), read(current)) {
        (None, _) => Comparison::Expired,
        (Some(_), None) => Comparison::Missing,
        (backup, current) if backup == current => Comparison::Equal,
        (Some(_), Some(_)) => Comparison::Different,
    }
}

fn compare_counters(backup: &Entity, current: &Entity, now_ms: u64) -> Comparison {
    match [backup, current].map(|entity| PnCounterView::new(entity, now_ms)) {
        [backup, _] if !backup.exists() => Comparison::Expired,
        [_, current] if !current.exists() => Comparison::Missing,
        [backup, current] if backup.value() == current.value() => Comparison::Equal,
        _ => Comparison::Different,
    }
}

/// Both members have the deadlines of their sets among their cells.
fn compare_members(backup: &Entity, current: &Entity, now_ms: u64) -> Comparison {
    match [backup, current].map(|member| OrMapView::new(member).deadline(now_ms)) {
        [None, _] => Comparison::Expired,
        [Some(_), None] => Comparison::Missing,
        [Some(_), Some(_)] => Comparison::Equal,
    }
}

fn compare_maps(backup: &Entity, current: &Entity, now_ms: u64) -> Comparison {
    let Some(backup) = Map::read(backup, now_ms) else {
        return Comparison::Expired;
    };
    let Some(current) = Map::read(current, now_ms) else {
        return Comparison::Missing;
    };
    if backup.fields().any(|(name, _)| current.get(name).is_none()) {
        Comparison::Incomplete
    } else if backup.expires_ms == current.expires_ms && backup.fields().eq(current.fields()) {
        Comparison::Equal
    } else {
        Comparison::Different
    }
}
