//! Counts the clients that are subscribed to channels and patterns.
//!
//! Each node counts its own. Libraries use the numbers to know how many replies a message will get,
//! so a request for them asks all members.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::join_all;
use grapevine_model::{Channel, LeafId, Role};
use grapevine_util::mutex::lock;
use serde::{Deserialize, Serialize};

use grapevine_service::{Call, Caller, Handler, PeerInfo, Service, ServiceCall, ServiceError};

use crate::glob::Glob;

/// The subscribers of a member that does not respond in this time are left out.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of steps of all patterns for the reply to one message.
const MAX_MATCH_STEPS: usize = 1_000_000;

/// The subject of a subscription.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Subject {
    /// One channel.
    Channel(Bytes),
    /// All channels that match a pattern.
    Pattern(Bytes),
}

/// The number of subscribers of each subject that has any.
pub(crate) type Counts = BTreeMap<Subject, u64>;

/// The subscribers of one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscribers(Arc<Mutex<BTreeMap<Subject, Entry>>>);

#[derive(Debug)]
struct Entry {
    count: u64,
    /// `None` for a channel.
    glob: Option<Arc<Glob>>,
}

/// A subscription. It counts until this is dropped.
#[derive(Debug)]
pub(crate) struct SubscriberGuard(Subscribers, Subject);

impl Subscribers {
    /// Counts a subscription.
    pub(crate) fn add(&self, subject: Subject) -> SubscriberGuard {
        let glob = match &subject {
            Subject::Channel(_) => None,
            Subject::Pattern(pattern) => Some(Arc::new(Glob::new(pattern))),
        };
        lock(&self.0)
            .entry(subject.clone())
            .or_insert(Entry { count: 0, glob })
            .count += 1;
        SubscriberGuard(self.clone(), subject)
    }

    /// Returns the number of subscriptions that get a message in `channel`. Patterns beyond a limit
    /// of work do not count.
    pub(crate) fn receivers(&self, channel: &Bytes) -> u64 {
        let counts = lock(&self.0);
        let patterns = counts.range(Subject::Pattern(Bytes::new())..);
        let mut steps_left = MAX_MATCH_STEPS;
        let patterns = patterns.map(|(_, entry)| entry).filter(|entry| {
            entry.glob.as_ref().is_some_and(|glob| {
                let left = steps_left.checked_sub(glob.cost(channel));
                steps_left = left.unwrap_or(steps_left);
                left.is_some() && glob.matches(channel)
            })
        });
        let direct = counts.get(&Subject::Channel(channel.clone()));
        patterns.chain(direct).map(|entry| entry.count).sum()
    }

    /// Returns the numbers of channels and of patterns that have subscribers.
    pub(crate) fn subjects(&self) -> (usize, usize) {
        let counts = lock(&self.0);
        let patterns = counts.range(Subject::Pattern(Bytes::new())..).count();
        (counts.len() - patterns, patterns)
    }
}

impl SubscriberGuard {
    /// Returns the pattern, which all its subscribers share; `None` for a channel.
    pub(crate) fn glob(&self) -> Option<Arc<Glob>> {
        let Self(subscribers, subject) = self;
        lock(&subscribers.0).get(subject)?.glob.clone()
    }
}

impl Drop for SubscriberGuard {
    fn drop(&mut self) {
        let Self(subscribers, subject) = self;
        let mut counts = lock(&subscribers.0);
        match counts.get_mut(subject) {
            Some(entry) if entry.count > 1 => entry.count -= 1,
            Some(_) | None => drop(counts.remove(subject)),
        }
    }
}

/// Asks a member for its subscribers: of these subjects, or of all.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SubscribersCall(Option<BTreeSet<Subject>>);

impl Call for SubscribersCall {
    const NAME: &'static str = "subscribers";
    type Response = Counts;
    type Error = ServiceError;
}

impl ServiceCall for SubscribersCall {}

impl Handler<SubscribersCall> for Subscribers {
    async fn admit_leaf(&self, leaf: &PeerInfo, call: SubscribersCall) -> Option<SubscribersCall> {
        // The response would name channels outside the scope.
        (!LeafId::is_scoped(leaf.replica)).then_some(call)
    }

    async fn handle(&self, call: SubscribersCall) -> Result<Counts, ServiceError> {
        Ok(call.read(self))
    }
}

impl SubscribersCall {
    fn read(&self, subscribers: &Subscribers) -> Counts {
        let counts = lock(&subscribers.0);
        let Self(Some(subjects)) = self else {
            return counts
                .iter()
                .map(|(subject, entry)| (subject.clone(), entry.count))
                .collect();
        };
        let count = |subject: &Subject| Some((subject.clone(), counts.get(subject)?.count));
        subjects.iter().filter_map(count).collect()
    }
}

impl Subscribers {
    /// Counts the subscribers on all members that respond: of the subjects `only`, or of all.
    /// Channels that `caller` may not read are left out.
    pub(crate) async fn count_on_members(
        &self,
        service: &Service,
        caller: &Caller,
        only: Option<BTreeSet<Subject>>,
    ) -> Result<Counts, ServiceError> {
        caller.rights().require(Role::Read)?;
        caller.rights().check_not_public()?;
        let call = SubscribersCall(only);
        let ours = service.local.store.identity().store_id;
        let statuses = service.control.members().await;
        let is_alive = |name: &str| {
            statuses
                .iter()
                .any(|member| member.alive && member.name == name)
        };
        let mut members = service.local.member_entries().await?;
        members.retain(|store, member| *store != ours && is_alive(&member.name));
        let calls = members.keys().map(|store| {
            service
                .calls
                .call_member(*store, call.clone(), CALL_TIMEOUT)
        });
        let mut counts = call.read(self);
        for (subject, count) in join_all(calls).await.into_iter().flatten().flatten() {
            *counts.entry(subject).or_default() += count;
        }
        counts.retain(|subject, _| match subject {
            Subject::Channel(name) => Channel::new(name)
                .is_ok_and(|channel| caller.rights().may_see(&channel.topic().settings_id())),
            Subject::Pattern(_) => !caller.is_user(),
        });
        Ok(counts)
    }
}
