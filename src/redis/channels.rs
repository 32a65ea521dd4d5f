//! Publish and subscribe. A channel is a topic: a message that was published on one node reaches
//! the subscribers on all.
//!
//! A client hears the messages that arrive while it is subscribed. One that reads too slowly is
//! disconnected.

use std::sync::Arc;

use bytes::Bytes;
use grapevine_api::MessageBody;
use grapevine_model::{Collection, Topic};
use grapevine_service::{Filter, ServiceError};

use super::{
    client::Client,
    glob::literal_prefix,
    pipeline::Plan,
    reply::{RedisError, Reply},
    scan::checked_pattern,
    subscriptions::Subject,
};

/// The maximum number of channels and patterns of one client.
const MAX_SUBSCRIPTIONS: usize = 1_024;
/// The author of messages whose client has no name.
const AUTHOR: &str = "redis";

fn topic(channel: &[u8]) -> Result<Topic, RedisError> {
    let name = str::from_utf8(channel).unwrap_or_default();
    Topic::new(name).map_err(|error| ServiceError::from(error).into())
}

/// `PUBLISH channel message`. The reply is the number of clients that are subscribed to the channel
/// on this node.
pub(super) fn publish(client: &Client, arguments: &[Bytes]) -> Result<Plan, RedisError> {
    let topic = topic(&arguments[1])?;
    let body = str::from_utf8(&arguments[2]);
    let body = body.map_err(|_| RedisError::new("ERR a message must be a text in UTF-8"))?;
    let author = if client.name.is_empty() {
        AUTHOR
    } else {
        &client.name
    };
    let message = MessageBody {
        author: author.to_owned(),
        body: body.to_owned(),
    };
    let write = client.service.post_message(&topic, message, None)?;
    let receivers = client.service.feed().listeners_of(&topic);
    Ok(Plan::from_write(write, Reply::count(receivers)))
}

impl Client {
    /// `SUBSCRIBE channel...` and, if `by_pattern`, `PSUBSCRIBE pattern...`.
    pub(super) async fn subscribe(
        &mut self,
        arguments: &[Bytes],
        by_pattern: bool,
    ) -> Result<Reply, RedisError> {
        let name = if by_pattern {
            "psubscribe"
        } else {
            "subscribe"
        };
        let mut replies = Vec::new();
        for requested in &arguments[1..] {
            let service = Arc::clone(&self.service);
            let caller = self.caller()?.clone();
            // A small copy, so that it keeps no larger memory.
            let requested = Bytes::copy_from_slice(requested);
            let (subject, topic) = if by_pattern {
                (Subject::Pattern(checked_pattern(&requested)?.clone()), None)
            } else {
                (
                    Subject::Channel(requested.clone()),
                    Some(topic(&requested)?),
                )
            };
            if !self.subscriptions.tasks.contains_key(&subject) {
                if self.subscriptions.tasks.len() == MAX_SUBSCRIPTIONS {
                    return Err(RedisError::new("ERR too many subscriptions"));
                }
                let listener = if let Some(topic) = topic {
                    service.listen(caller, topic, None, None).await?
                } else {
                    let filter = Filter {
                        collection: Some(Collection::Topics),
                        prefix: literal_prefix(&requested).to_owned(),
                    };
                    service.watch(caller, filter, None).await?
                };
                self.subscriptions.add(subject, listener);
            }
            replies.push(self.subscribed(name, Reply::Bytes(requested)));
        }
        Ok(Reply::Several(replies))
    }

    fn subscribed(&self, name: &'static str, subject: Reply) -> Reply {
        let count = Reply::count(self.subscriptions.tasks.len());
        Reply::Push(vec![name.into(), subject, count])
    }
}

/// `UNSUBSCRIBE [channel...]` and `PUNSUBSCRIBE [pattern...]`. Without arguments, the client leaves
/// all of them.
pub(super) fn unsubscribe(client: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    let by_pattern = arguments[0].eq_ignore_ascii_case(b"punsubscribe");
    let name = if by_pattern {
        "punsubscribe"
    } else {
        "unsubscribe"
    };
    let subjects: Vec<Subject> = if arguments.len() > 1 {
        let of = if by_pattern {
            Subject::Pattern
        } else {
            Subject::Channel
        };
        arguments[1..].iter().cloned().map(of).collect()
    } else {
        let all = client.subscriptions.tasks.keys();
        let all = all.filter(|it| matches!(it, Subject::Pattern(_)) == by_pattern);
        all.cloned().collect()
    };
    if subjects.is_empty() {
        return Ok(client.subscribed(name, Reply::Nothing));
    }
    let replies = subjects.into_iter().map(|subject| {
        client.subscriptions.tasks.remove(&subject);
        let (Subject::Channel(left) | Subject::Pattern(left)) = subject;
        client.subscribed(name, Reply::Bytes(left))
    });
    Ok(Reply::Several(replies.collect()))
}
