//! Publish and subscribe. A channel has a topic: a message that was published on one node reaches
//! the subscribers on all.
//!
//! A client hears the messages that arrive while it is subscribed. One that reads too slowly is
//! disconnected.
//!
//! The topic has the name of the channel, cut after 128 bytes and escaped if needed. Such a message
//! names its channel in the field `channel`. A topic keeps 100,000 published messages. The author
//! is the name from `CLIENT SETNAME`, or `redis`. With a limited access token, it is the name of
//! that token.

use std::sync::Arc;

use bytes::Bytes;
use grapevine_model::{Channel, Collection};
use grapevine_service::{Filter, ServiceError};

use super::subscribers::Subject;
use crate::{
    connection::{
        client::{Client, unknown_subcommand, wrong_arguments},
        pipeline::Plan,
    },
    glob::{Glob, checked_pattern, literal_prefix},
    protocol::reply::{RedisError, Reply},
};

/// The maximum number of channels and patterns of one client.
const MAX_SUBSCRIPTIONS: usize = 1_024;
/// The author of messages whose client has no name.
const AUTHOR: &str = "redis";

fn channel(name: &[u8]) -> Result<Channel<'_>, ServiceError> {
    Ok(Channel::new(name)?)
}

/// `PUBLISH channel message`. The reply is the number of subscriptions on this node that get it.
pub(crate) fn publish(client: &Client, arguments: &[Bytes]) -> Result<Plan, RedisError> {
    let service = &client.service;
    let name = &arguments[1];
    let author = if client.name.is_empty() {
        AUTHOR
    } else {
        &client.name
    };
    let write = service
        .posts
        .publish(channel(name)?, author.to_owned(), &arguments[2])?;
    let receivers = service.subscribers.receivers(name);
    Ok(Plan::from_write(write, Reply::count(receivers)))
}

impl Client {
    /// `SUBSCRIBE channel...` and `PSUBSCRIBE pattern...`.
    pub(crate) async fn subscribe(&mut self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let name = arguments[0].to_ascii_lowercase();
        let by_pattern = name == b"psubscribe";
        let mut replies = Vec::new();
        for requested in &arguments[1..] {
            let service = Arc::clone(&self.service.service);
            let caller = self.caller()?.clone();
            // A small copy, so that it keeps no larger memory.
            let requested = Bytes::copy_from_slice(requested);
            let (subject, topic) = if by_pattern {
                (Subject::Pattern(checked_pattern(&requested)?.clone()), None)
            } else {
                let topic = channel(&requested)?.topic();
                (Subject::Channel(requested.clone()), Some(topic))
            };
            if !self.subscriptions.tasks.contains_key(&subject) {
                if self.subscriptions.tasks.len() == MAX_SUBSCRIPTIONS {
                    return Err(RedisError::new("ERR too many subscriptions"));
                }
                let listener = if let Some(topic) = topic {
                    service
                        .changes
                        .clone()
                        .listen(caller, topic, None, None)
                        .await?
                } else {
                    let filter = Filter {
                        collection: Some(Collection::Topics),
                        prefix: Channel::topic_prefix(literal_prefix(&requested)),
                        ..Filter::default()
                    };
                    service
                        .changes
                        .clone()
                        .watch(caller, &[filter], None)
                        .await?
                };
                let guard = self.service.subscribers.add(subject.clone());
                self.subscriptions.add(subject, listener, guard);
            }
            replies.push(self.subscribed(&name, Reply::Bytes(requested)));
        }
        Ok(Reply::Several(replies))
    }

    /// `PUBSUB CHANNELS [pattern]`, `PUBSUB NUMSUB [channel...]` and `PUBSUB NUMPAT`. They count
    /// the clients of all nodes.
    pub(crate) async fn pubsub(&self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let caller = self.caller()?;
        let count = |only| {
            self.service
                .subscribers
                .count_on_members(&self.service, caller, only)
        };
        let subcommand = arguments[1].to_ascii_lowercase();
        match (subcommand.as_slice(), &arguments[2..]) {
            (b"channels", patterns @ ([] | [_])) => {
                let pattern = patterns.first().map(checked_pattern).transpose()?;
                let glob = pattern.map(|pattern| Glob::new(pattern));
                let subjects = count(None).await?.into_keys();
                let channels = subjects.filter_map(|subject| match subject {
                    Subject::Channel(name)
                        if glob.as_ref().is_none_or(|glob| glob.matches(&name)) =>
                    {
                        Some(Reply::Bytes(name))
                    }
                    Subject::Channel(_) | Subject::Pattern(_) => None,
                });
                Ok(Reply::Array(channels.collect()))
            }
            (b"numsub", channels) => {
                let subject = |name: &Bytes| Subject::Channel(name.clone());
                let counts = count(Some(channels.iter().map(subject).collect())).await?;
                let pairs = channels.iter().flat_map(|name| {
                    let count = counts.get(&subject(name)).copied().unwrap_or(0);
                    [Reply::Bytes(name.clone()), Reply::count(count)]
                });
                Ok(Reply::Array(pairs.collect()))
            }
            (b"numpat", []) => {
                let subjects = count(None).await?.into_keys();
                let patterns = subjects.filter(|subject| matches!(subject, Subject::Pattern(_)));
                Ok(Reply::count(patterns.count()))
            }
            (b"numpat", _) => Err(wrong_arguments("pubsub|numpat")),
            (b"channels", _) => {
                let name = String::from_utf8_lossy(&arguments[1]);
                let text = format!(
                    "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP."
                );
                Err(text.into())
            }
            _ => Err(unknown_subcommand("PUBSUB", &arguments[1])),
        }
    }

    fn subscribed(&self, name: &[u8], subject: Reply) -> Reply {
        let count = Reply::count(self.subscriptions.tasks.len());
        Reply::Push(vec![name.to_vec().into(), subject, count])
    }
}

/// `UNSUBSCRIBE [channel...]` and `PUNSUBSCRIBE [pattern...]`. Without arguments, the client leaves
/// all of them.
pub(crate) fn unsubscribe(client: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    let name = arguments[0].to_ascii_lowercase();
    let by_pattern = name == b"punsubscribe";
    let subjects: Vec<Subject> = if arguments.len() > 1 {
        let of = if by_pattern {
            Subject::Pattern
        } else {
            Subject::Channel
        };
        arguments[1..].iter().cloned().map(of).collect()
    } else {
        let all = client.subscriptions.tasks.keys();
        let all = all.filter(|subject| matches!(subject, Subject::Pattern(_)) == by_pattern);
        all.cloned().collect()
    };
    if subjects.is_empty() {
        return Ok(client.subscribed(&name, Reply::Nothing));
    }
    let replies = subjects.into_iter().map(|subject| {
        client.subscriptions.tasks.remove(&subject);
        let (Subject::Channel(left) | Subject::Pattern(left)) = subject;
        client.subscribed(&name, Reply::Bytes(left))
    });
    Ok(Reply::Several(replies.collect()))
}
