//! Finds the messages that their topics would delete again at once.

use std::{collections::BTreeMap, ops::ControlFlow};

use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_model::{
    EntityId, MessageId, PostRecord, Retention, Topic, TopicEntity, read_topic_key,
};
use grapevine_store::{Range, Rows, StoreError, list_range_reversed, read_entity};

use super::rows::IDS;

/// The oldest message that each topic of one chunk keeps.
pub struct TopicCutoffs<'a> {
    rows: &'a dyn Rows,
    max_retention: Retention,
    now_ms: u64,
    cutoffs: BTreeMap<Topic, MessageId>,
}

impl<'a> TopicCutoffs<'a> {
    /// `max_retention` has the limits of the node for all topics.
    pub const fn new(rows: &'a dyn Rows, max_retention: Retention, now_ms: u64) -> Self {
        Self {
            rows,
            max_retention,
            now_ms,
            cutoffs: BTreeMap::new(),
        }
    }

    /// Returns true if `entity` is a message, or the record of one, that its topic does not keep.
    pub fn is_too_old(&mut self, id: &EntityId, entity: &Entity) -> Result<bool, StoreError> {
        let (topic, message) = match read_topic_key(id.key()) {
            Some((topic, TopicEntity::Message(message))) => (topic, Some(message)),
            Some((topic, TopicEntity::Request)) => {
                (topic, PostRecord::read(entity).map(|record| record.id))
            }
            Some((_, TopicEntity::Settings)) | None => return Ok(false),
        };
        if !self.cutoffs.contains_key(&topic) {
            self.cutoffs.insert(topic.clone(), self.cutoff(&topic)?);
        }
        Ok(message.is_some_and(|message| message < self.cutoffs[&topic]))
    }

    fn cutoff(&self, topic: &Topic) -> Result<MessageId, StoreError> {
        let settings = read_entity(self.rows, &topic.settings_id())?;
        let retention = Retention::read(&settings.unwrap_or_default()).within(self.max_retention);
        let max_age_ms = retention.seconds.unwrap_or(u64::MAX).saturating_mul(1_000);
        let oldest = Timestamp::from_unix_ms(self.now_ms.saturating_sub(max_age_ms));
        let mut cutoff = MessageId::first_at(oldest);
        let Some(mut left) = retention.count else {
            return Ok(cutoff);
        };
        let [from, to] = IDS.map(|bound| format!("{}{bound}", topic.prefix()));
        let range = Range::in_family_of(&topic.settings_id(), &from, &to);
        list_range_reversed(self.rows, &range, &mut |id, row| {
            left = left.saturating_sub(u64::from(!row.is_hidden()));
            if left > 0 {
                return ControlFlow::Continue(());
            }
            if let Some((_, TopicEntity::Message(last))) = read_topic_key(id.key()) {
                cutoff = cutoff.max(last);
            }
            ControlFlow::Break(())
        })?;
        Ok(cutoff)
    }
}
