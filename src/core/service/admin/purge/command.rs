//! Purges one entity.

use grapevine_crdt::raw::{Entity, LwwMapView, OrMapView, PnCounterView};
use grapevine_model::{
    Collection, EntityId, Retention, TopicEntity, kv, offline_edit::MAX_TRACE_BYTES,
    read_topic_key, set::SetKey,
};

use crate::{CommandWriter, CounterCommand, Preconditions, Reply, ServiceError, set_commands};

/// Returns true if an entity has something to purge, even if it is hidden or expired.
pub(super) fn has_data(id: &EntityId, entity: &Entity) -> bool {
    match id.collection() {
        Collection::Topics | Collection::Contacts => {
            entity.cells().any(|(_, cell)| cell.bytes().is_some())
        }
        // The deadlines of a set go with its last member.
        Collection::Sets => {
            entity.is_visible() && SetKey::from_id(id).is_some_and(|set| set.id() != *id)
        }
        _ => {
            OrMapView::new(entity).has_data()
                || has_tallies(id, entity)
                || entity.trace_bytes() > MAX_TRACE_BYTES
        }
    }
}

/// The names of external writers outlive the deletion of their counter.
fn has_tallies(id: &EntityId, entity: &Entity) -> bool {
    id.collection() == Collection::Counters
        && PnCounterView::new(entity, 0).tallies().next().is_some()
}

/// Deletes an entity. Unlike a client's deletion, this also cancels the hidden edits of
/// an absent map, and needs no lease.
pub(crate) fn purge_entity(
    id: &EntityId,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    if let Some(set) = SetKey::from_id(id) {
        return set_commands::remove(&set, [id.clone()], writer).map(|_| Reply::Deleted);
    }
    let now_ms = writer.context.now_ms;
    let entity = writer.entity(id)?;
    if has_tallies(id, &entity) {
        return CounterCommand::Purge.run(id, &Preconditions::default(), writer);
    }
    // A new epoch also drops the traces, so that the key accepts offline edits again.
    if entity.binding().is_some() || entity.trace_bytes() > MAX_TRACE_BYTES {
        writer.unbind(id, now_ms)?;
    }
    writer.write(id, |edit| {
        let cells = match id.collection() {
            Collection::Kv => kv::delete(edit.entity, edit.dot, edit.time),
            Collection::Topics => match read_topic_key(id.key()) {
                Some((_, TopicEntity::Settings)) => {
                    Retention::remove(edit.entity, edit.dot, edit.time)
                }
                _ => LwwMapView::new(edit.entity).erase(edit.dot, edit.time),
            },
            Collection::Contacts => LwwMapView::new(edit.entity).erase(edit.dot, edit.time),
            _ => OrMapView::new(edit.entity)
                .write(edit.dot, edit.time, now_ms)
                .clear()
                .finish(),
        };
        Ok((cells, Reply::Deleted))
    })
}
