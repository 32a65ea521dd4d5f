//! The subscriptions of one client, and the tasks that receive their messages.

use std::{collections::BTreeMap, future::pending, sync::Arc};

use grapevine_api::{Change, Message};
use grapevine_model::{Channel, MessageDraft};
use grapevine_service::{ChangeItem, Event, Listener};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::subscribers::{Subject, SubscriberGuard};
use crate::{glob::Glob, protocol::reply::Reply};

/// How many messages wait for one client. The others wait in the feed of the node, which all
/// clients share.
const MAX_WAITING: usize = 1;

/// An event for a subscribed client.
#[derive(Debug)]
enum Delivery {
    Message(Subject, Reply),
    /// The client was too slow, or the node stops.
    End,
}

/// The subscriptions of a client.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// Each has a task that receives its messages.
    pub(crate) tasks: BTreeMap<Subject, (AbortOnDropHandle<()>, SubscriberGuard)>,
    /// The messages of all tasks. A client that never subscribes has no queue.
    queue: Option<(mpsc::Sender<Delivery>, mpsc::Receiver<Delivery>)>,
}

impl Subscriptions {
    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Waits for the next message. Returns `None` if the connection must end.
    pub(crate) async fn next(&mut self) -> Option<Reply> {
        let Some((_, deliveries)) = &mut self.queue else {
            return pending().await;
        };
        loop {
            match deliveries.recv().await? {
                // Messages from before an `UNSUBSCRIBE` may still wait.
                Delivery::Message(subject, _) if !self.tasks.contains_key(&subject) => {}
                Delivery::Message(_, message) => return Some(message),
                Delivery::End => return None,
            }
        }
    }

    pub(crate) fn add(&mut self, subject: Subject, listener: Listener, guard: SubscriberGuard) {
        let (sender, _) = self.queue.get_or_insert_with(|| mpsc::channel(MAX_WAITING));
        let receiving = receive(listener, subject.clone(), guard.glob(), sender.clone());
        let task = AbortOnDropHandle::new(tokio::spawn(receiving));
        self.tasks.insert(subject, (task, guard));
    }
}

/// Receives the messages of one subscription until it ends.
async fn receive(
    mut listener: Listener,
    subject: Subject,
    glob: Option<Arc<Glob>>,
    sender: mpsc::Sender<Delivery>,
) {
    let glob = glob.as_deref();
    loop {
        let changes = match listener.next().await {
            Event::Changes(changes) => changes,
            Event::Heartbeat => continue,
            Event::Overflow | Event::End => break,
        };
        for item in changes
            .items
            .iter()
            .filter(|item| glob.is_none_or(|glob| may_be_about(glob, item)))
        {
            // The message is copied only when there is a permit for it.
            let Ok(permit) = sender.reserve().await else {
                return;
            };
            if let Some(message) = message(&subject, glob, item) {
                permit.send(Delivery::Message(subject.clone(), message));
            }
        }
    }
    let _gone = sender.send(Delivery::End).await;
}

/// Returns false if the key of a change shows that it is in no channel of the subscription.
fn may_be_about(glob: &Glob, item: &ChangeItem) -> bool {
    let topic = item.id.key().split_once('/').map(|(topic, _)| topic);
    topic.is_some_and(|topic| Channel::may_differ_from(topic) || glob.matches(topic.as_bytes()))
}

/// Returns the push for a change that is a message of the subscription.
fn message(subject: &Subject, glob: Option<&Glob>, item: &ChangeItem) -> Option<Reply> {
    let message: Message = match subject {
        Subject::Channel(_) => serde_json::from_slice(&item.json).ok()?,
        Subject::Pattern(_) => {
            let change: Change = serde_json::from_slice(&item.json).ok()?;
            serde_json::from_value(change.value?).ok()?
        }
    };
    let channel = Channel::name_in(&message.topic, message.channel.as_deref());
    let is_subscribed = match subject {
        Subject::Channel(name) => *name == channel,
        Subject::Pattern(_) => glob?.matches(&channel),
    };
    let is_base64 = message.encoding.is_some();
    let body = is_subscribed.then(|| MessageDraft::payload(message.body, is_base64))??;
    let mut push = match subject {
        Subject::Channel(_) => vec!["message".into()],
        Subject::Pattern(pattern) => vec!["pmessage".into(), Reply::Bytes(pattern.clone())],
    };
    push.extend([channel.into(), body.into()].map(Reply::Bytes));
    Some(Reply::Push(push))
}
