//! Builds the commands of topics that need the clock or the settings of this node.

use std::sync::{Arc, Mutex};

use grapevine_api::{MessageBody, RetentionBody};
use grapevine_crdt::raw::HybridClock;
use grapevine_data::{
    Caller, Command, ServiceError, TopicCommand, Write, author, message_draft, message_id,
};
use grapevine_model::{Channel, EntityId, MessageDraft, MessageId, Retention, Topic};

use crate::LocalNode;

/// Gives each new message its id and its author.
pub struct Posts {
    local: Arc<LocalNode>,
    /// The clock for the ids of messages that are posted on this node.
    message_times: Mutex<HybridClock>,
    /// No topic keeps more messages, or keeps them longer.
    pub max_retention: Retention,
    accepts_jwts: bool,
}

impl Posts {
    /// `max_retention` has the limits for all topics. `accepts_jwts` says whether users can have
    /// JWTs.
    #[must_use]
    pub fn new(local: Arc<LocalNode>, max_retention: Retention, accepts_jwts: bool) -> Self {
        Self {
            message_times: Mutex::default(),
            local,
            max_retention,
            accepts_jwts,
        }
    }

    /// Returns the write that posts a message to `topic`. `request` is the digest of the
    /// idempotency key.
    pub fn post_message(
        &self,
        topic: &Topic,
        message: MessageBody,
        request: Option<[u8; 16]>,
    ) -> Result<Write, ServiceError> {
        let draft = message_draft(topic, message)?;
        let post = TopicCommand::Post {
            draft,
            request,
            is_transient: false,
        };
        let id = self.next_message_id(topic)?;
        Ok(Write::new(id, Command::Topic(post)))
    }

    /// Returns the write that posts any bytes to the topic of `channel`.
    pub fn publish(
        &self,
        channel: Channel<'_>,
        author: String,
        payload: &[u8],
    ) -> Result<Write, ServiceError> {
        let draft = MessageDraft::published(author, channel, payload)?;
        let post = TopicCommand::Post {
            draft,
            request: None,
            is_transient: true,
        };
        let id = self.next_message_id(&channel.topic())?;
        Ok(Write::new(id, Command::Topic(post)))
    }

    /// Replaces the author of a user's post, so that nobody posts under the name of another user.
    /// The visitors of a public page have no names but those that they choose. Beside users with
    /// JWTs, they are marked as guests.
    pub(crate) fn stamp_author(&self, caller: &Caller, write: &mut Write) {
        if let Command::Topic(TopicCommand::Post { draft, .. }) = &mut write.command
            && let Some(grant) = caller.grant().filter(|_| caller.is_user())
        {
            if !caller.principal.is_public() {
                draft.set_author(author(grant));
            } else if self.accepts_jwts {
                draft.set_author(format!("guest: {}", draft.author));
            }
        } else if let Command::Transaction(writes) = &mut write.command {
            for write in writes {
                self.stamp_author(caller, write);
            }
        }
    }

    /// Gives a post a new id, so that it sorts after the messages that its session has waited for.
    pub(crate) fn renew_message_id(&self, write: &mut Write) -> Result<(), ServiceError> {
        if let Command::Topic(TopicCommand::Post { .. }) = write.command {
            let (topic, _) = message_id(&write.id)?;
            write.id = self.next_message_id(&topic)?;
        } else if let Command::Transaction(writes) = &mut write.command {
            for write in writes {
                self.renew_message_id(write)?;
            }
        }
        Ok(())
    }

    fn next_message_id(&self, topic: &Topic) -> Result<EntityId, ServiceError> {
        // A wrong time would stay in `message_times`, the clock for message ids.
        self.local.check_clock()?;
        let heard = self.local.store.snapshot().state().clock();
        let mut times = self.message_times.lock().expect("no holder panics");
        times.observe(heard);
        let time = times.tick(self.local.now_ms());
        let id = MessageId::new(time.map_err(ServiceError::internal)?, rand::random());
        Ok(topic.message_id(&id))
    }

    /// Checks the retention of a topic. The limits of the node are the highest values.
    pub fn check_retention(&self, body: RetentionBody) -> Result<Retention, ServiceError> {
        let count = body.retain_count;
        let seconds = body.retain_seconds;
        for (field, value, max) in [
            ("retain_count", count, self.max_retention.count),
            ("retain_seconds", seconds, self.max_retention.seconds),
        ] {
            let max = max.unwrap_or(u64::MAX);
            if value.is_some_and(|value| !(1..=max).contains(&value)) {
                let detail = format!("{field} must be null or a whole number from 1 to {max}");
                return Err(ServiceError::invalid(field, detail));
            }
        }
        Ok(Retention { count, seconds })
    }
}
