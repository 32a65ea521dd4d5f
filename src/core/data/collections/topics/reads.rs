//! Reads of topics and their messages.

use super::rows::{MAX_SKIPPED_MESSAGES, topic_exists};
use grapevine_api::{Message, MessageOrder, TopicSettings};
use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_model::{
    Collection, EntityId, MessageDraft, MessageId, PostRecord, Retention, Topic, TopicEntity,
    read_topic_key,
};
use grapevine_store::{
    EntityRow, Range, Rows, StoreError, list_range, list_range_reversed, read_entity,
};

use super::{commands::no_message, rows::IDS};
use crate::{
    Page, PageBuilder, PageRequest, Reader, ServiceError, read::small_family::read_small_family,
    to_api,
};

impl Reader {
    /// Returns a message, or [`ServiceError::NotFound`] if the topic does not have it.
    pub fn message(&self, topic: &Topic, id: MessageId) -> Result<Message, ServiceError> {
        let draft = MessageDraft::read(&self.entity(&topic.message_id(&id))?);
        Ok(to_api::message(draft.ok_or_else(no_message)?, topic, id))
    }

    /// Lists the messages of a topic: all, or those from the time `since` on.
    pub async fn messages(
        self,
        topic: Topic,
        since: Option<Timestamp>,
        order: MessageOrder,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        let prefix = topic.prefix();
        self.caller
            .rights()
            .check_all(Collection::Topics, &prefix)?;
        let after = request.after;
        if after.as_ref().is_some_and(|key| !key.starts_with(&prefix)) {
            let detail = "the cursor belongs to another topic; use the `next` of the last page";
            return Err(ServiceError::malformed("cursor", detail));
        }
        let [first, end] = IDS.map(|bound| format!("{prefix}{bound}"));
        let since = since.map(|time| topic.message_id(&MessageId::first_at(time)));
        let since = since.map_or(first, |id| id.key().to_owned());
        let (exclusive, from, to) = match (order, after) {
            (MessageOrder::Oldest, Some(after)) => (true, after, end),
            (MessageOrder::Newest, Some(after)) => (false, since, after),
            (MessageOrder::Oldest | MessageOrder::Newest, None) => (false, since, end),
        };
        let audited = self.caller.audit().begin_read("list");
        let audited = audited.with_prefix(Some(Collection::Topics), &prefix);
        let page = self.page(request.limit, move |reader| {
            let mut page = PageBuilder::new(request.limit);
            let mut range = Range::in_family_of(&topic.settings_id(), &from, &to);
            range.exclusive = exclusive;
            let mut take = |id: EntityId, row: EntityRow<'_>| {
                page.take(id.key(), || {
                    if row.is_hidden() {
                        return Ok(None);
                    }
                    let message = listed_message(&reader.view, &id, &row.read()?)?;
                    message.as_ref().map(to_api::json).transpose()
                })
            };
            match order {
                MessageOrder::Oldest => list_range(&reader.view, &range, &mut take)?,
                MessageOrder::Newest => list_range_reversed(&reader.view, &range, &mut take)?,
            }
            page.finish()
        });
        audited.record_page(page.await)
    }

    /// Returns how many messages a topic keeps, and for how long.
    pub async fn topic(self, topic: Topic) -> Result<TopicSettings, ServiceError> {
        let audited = self.caller.audit().begin_read("get");
        let mut audited = audited.with_key(Some(Collection::Topics), topic.name());
        let settings = self
            .page(1, move |reader| {
                let settings = reader.topic_settings(&topic)?;
                let mut budget = MAX_SKIPPED_MESSAGES;
                if !topic_exists(&reader.view, &topic, &mut budget)? {
                    let detail = "there is no topic with this key";
                    return Err(ServiceError::NotFound(detail.to_owned()));
                }
                Ok(settings)
            })
            .await;
        audited.add_items(settings.is_ok().into());
        audited.record(settings)
    }

    fn topic_settings(&self, topic: &Topic) -> Result<TopicSettings, ServiceError> {
        let retention = Retention::read(&self.entity(&topic.settings_id())?);
        Ok(to_api::topic_settings(retention, topic))
    }

    /// Lists the topics. The number of messages that are read for a page is limited, hidden ones
    /// included.
    /// `with_messages` adds the messages of small topics.
    pub async fn topics(
        self,
        request: PageRequest,
        with_messages: bool,
    ) -> Result<Page, ServiceError> {
        let ranges = self
            .caller
            .rights()
            .narrow_list(Collection::Topics, &request.prefix)?;
        let audited = self.caller.audit().begin_read("list");
        let audited = audited.with_prefix(Some(Collection::Topics), &request.prefix);
        let page = self.page(request.limit, move |reader| {
            let mut page = PageBuilder::new(request.limit);
            let mut budget = MAX_SKIPPED_MESSAGES;
            let mut take = |page: &mut PageBuilder, name: &str| {
                let mut read_bytes = 0;
                let flow = page.take(name, || match Topic::new(name) {
                    Ok(topic) if topic_exists(&reader.view, &topic, &mut budget)? => {
                        let mut settings = reader.topic_settings(&topic)?;
                        if with_messages {
                            settings.messages = reader.few_messages(&topic, &mut read_bytes)?;
                        }
                        to_api::json(&settings).map(Some)
                    }
                    Ok(_) | Err(_) => Ok(None),
                });
                page.count_bytes(read_bytes);
                flow
            };
            page.fill(&ranges, request.after.as_deref(), |page, _, listing| {
                Ok(reader
                    .view
                    .list_families(listing, &mut |name| take(page, name))?)
            })?;
            page.finish()
        });
        audited.record_page(page.await)
    }

    /// Returns all messages of a topic, oldest first, if it is small.
    fn few_messages(
        &self,
        topic: &Topic,
        read_bytes: &mut usize,
    ) -> Result<Option<Vec<Message>>, ServiceError> {
        let prefix = topic.prefix();
        self.caller
            .rights()
            .check_all(Collection::Topics, &prefix)?;
        let [first, end] = IDS.map(|bound| format!("{prefix}{bound}"));
        let range = Range::in_family_of(&topic.settings_id(), &first, &end);
        Ok(read_small_family(
            read_bytes,
            |visit| list_range(&self.view, &range, visit),
            |id, entity| listed_message(&self.view, id, entity),
        )?)
    }
}

/// Returns the message that is stored as `entity`. Returns `None` if it is none, or if the record
/// of its idempotency key names another message.
pub fn listed_message(
    rows: &dyn Rows,
    id: &EntityId,
    entity: &Entity,
) -> Result<Option<Message>, StoreError> {
    let (Some((topic, TopicEntity::Message(id))), Some(draft)) =
        (read_topic_key(id.key()), MessageDraft::read(entity))
    else {
        return Ok(None);
    };
    if let Some(request) = draft.request {
        let record = read_entity(rows, &topic.request_id(&request))?;
        let record = record.as_ref().and_then(PostRecord::read);
        if record.is_some_and(|record| record.id != id) {
            return Ok(None);
        }
    }
    Ok(Some(to_api::message(draft, &topic, id)))
}
