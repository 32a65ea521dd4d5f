//! Deletes messages of topics that have too many or too old ones, oldest first, every few seconds.
//! A topic has no limit unless somebody has set one, for it or for the node.
//!
//! One live replica is chosen for each topic. If two members believe that they are chosen, both
//! delete the same messages, and the deletions merge to the same result. A deletion is a normal
//! write: it covers only what this node holds, and the deleted messages are garbage-collected
//! later.
//!
//! A round reads only the topics that have changed, or that the [`Schedule`] names because their
//! oldest message has become too old. So an idle node reads none.
//!
//! A *transient* message, such as one of the Redis command `PUBLISH`, has a short lifetime of its
//! own, and a topic keeps only so many of them. The expiry index finds these.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use futures_util::future::try_join_all;
use grapevine_cluster::MemberView;
use grapevine_crdt::raw::{LwwMapView, Timestamp};
use grapevine_model::{
    Collection, EntityId, ExpiryRow, MessageDraft, MessageId, PartitionId, PostRecord, Retention,
    Topic, TopicEntity, read_topic_key,
};
use grapevine_store::{
    EntityRow, Range, Rows as _, Snapshot, State, Store, StoreError, Table, list_families,
    list_range, visit_changed,
};
use grapevine_util::clock::WallClock;
use tokio::sync::Mutex;

use super::{
    expiry::DueRowScan,
    worker::{WorkShare, Worker, blocking, write},
};

/// The pause before each check of the topics.
const RETENTION_PERIOD: Duration = Duration::from_secs(5);
/// Maximum number of entities of a topic that are deleted in one round.
const MAX_REMOVED_PER_TOPIC: usize = 10_000;
/// Maximum number of transient messages of a topic, unless the node has a limit for all messages.
const MAX_TRANSIENT_MESSAGES: u64 = 100_000;
/// The time between two checks of a topic whose oldest message is transient.
const TRANSIENT_CHECK_MS: u64 = 10 * 60 * 1_000;
/// How many deletions run at once.
const REMOVALS_AT_ONCE: usize = 64;

/// The bounds of the keys of messages within a topic. They begin with a hexadecimal digit.
const MESSAGES: [&str; 2] = ["0", "g"];
/// The bounds of the keys of idempotency records within a topic. They begin with `~`.
const REQUESTS: [&str; 2] = ["~", "\u{7f}"];

/// The loop that keeps topics within their limits.
pub(crate) struct TopicRetention {
    pub(crate) store: Store,
    pub(crate) cluster: Arc<dyn MemberView>,
    pub(crate) clock: Arc<dyn WallClock>,
    /// The limits for all topics.
    pub(crate) max_retention: Retention,
    /// How long a transient message is kept.
    pub(crate) channel_max_age_ms: u64,
    pub(crate) schedule: Mutex<Schedule>,
}

/// Says when the topics of this node need their next check.
#[derive(Default)]
pub(crate) struct Schedule {
    /// The data and the share of this node in the last round. `None` if that has failed.
    last_round: Option<(State, WorkShare)>,
    /// For each topic with messages, the time at which the oldest becomes too old.
    due_ms: BTreeMap<Topic, u64>,
    /// No topic is due before this time.
    next_ms: u64,
}

impl Schedule {
    fn insert(&mut self, topic: Topic, due_ms: u64) {
        self.next_ms = self.next_ms.min(due_ms);
        self.due_ms.insert(topic, due_ms);
    }

    fn take_due(&mut self, now_ms: u64) -> Vec<Topic> {
        if now_ms < self.next_ms {
            return Vec::new();
        }
        let due = self.due_ms.iter().filter(|(_, due_ms)| **due_ms <= now_ms);
        let topics = due.map(|(topic, _)| topic.clone()).collect();
        self.due_ms.retain(|_, due_ms| *due_ms > now_ms);
        self.next_ms = self.due_ms.values().copied().min().unwrap_or(u64::MAX);
        topics
    }
}

impl Worker for TopicRetention {
    fn period(&self) -> Duration {
        RETENTION_PERIOD
    }

    fn failure(&self) -> &'static str {
        "cannot delete old messages"
    }

    /// Deletes what exceeds the limits of the topics for which this node is chosen.
    async fn round(&self) -> Result<(), StoreError> {
        let Some(share) = WorkShare::new(&self.store, &*self.cluster).await else {
            return Ok(());
        };
        let now = self.clock.unix_ms();
        let mut schedule = self.schedule.lock().await;
        self.remove_transient(&share, now).await?;
        // With another share, this node may have new topics, so it reads all of them.
        let last_round = schedule
            .last_round
            .take()
            .filter(|(_, last_share)| last_share.is_same(&share));
        let snapshot = self.store.snapshot();
        let state = snapshot.state().clone();
        let since = last_round.map(|(state, _)| state);
        let mut topics = blocking(move || changed_topics(&snapshot, since.as_ref())).await?;
        if !topics.is_empty() && self.max_retention.count.is_none() {
            let snapshot = self.store.snapshot();
            let mut ids =
                blocking(move || surplus_transient(&snapshot, MAX_TRANSIENT_MESSAGES)).await?;
            ids.retain(|id| share.includes(id));
            remove(&self.store, &ids).await?;
        }
        topics.extend(schedule.take_due(now));
        for topic in topics {
            schedule.due_ms.remove(&topic);
            let snapshot = self.store.snapshot();
            let partition = topic.settings_id().partition();
            if !snapshot.state().present().contains(partition)
                || !share.includes(&topic.settings_id())
            {
                continue;
            }
            let scan = TopicScan {
                topic: topic.clone(),
                partition,
                max_retention: self.max_retention,
                now,
            };
            let (ids, due_ms) = blocking(move || scan.excess(&snapshot)).await?;
            remove(&self.store, &ids).await?;
            if let Some(due_ms) = due_ms {
                schedule.insert(topic, due_ms);
            }
        }
        schedule.last_round = Some((state, share));
        Ok(())
    }
}

impl TopicRetention {
    async fn remove_transient(&self, share: &WorkShare, now: u64) -> Result<(), StoreError> {
        let mut scan = DueRowScan(vec![ExpiryRow::transient(
            now.saturating_sub(self.channel_max_age_ms),
        )]);
        while let Some(rows) = scan.next(&self.store).await? {
            let ids = rows.into_iter().map(|row| row.id);
            let ours: Vec<_> = ids.filter(|id| share.includes(id)).collect();
            remove(&self.store, &ours).await?;
        }
        Ok(())
    }
}

/// Returns the transient messages of each topic that are older than its latest `max_count`.
fn surplus_transient(snapshot: &Snapshot, max_count: u64) -> Result<Vec<EntityId>, StoreError> {
    let rows = ExpiryRow::transient(u64::MAX);
    let mut counts: BTreeMap<Topic, u64> = BTreeMap::new();
    let mut surplus = Vec::new();
    let present = snapshot.state().present();
    snapshot.scan_reversed(
        Table::Search.range(&rows.start, &rows.end),
        &mut |row, _| {
            if let Some(ExpiryRow { id, .. }) = ExpiryRow::read(row)
                && present.contains(id.partition())
                && let Some((topic, _)) = read_topic_key(id.key())
            {
                let count = counts.entry(topic).or_default();
                *count += 1;
                if *count > max_count {
                    surplus.push(id);
                }
            }
            ControlFlow::Continue(())
        },
    )?;
    Ok(surplus)
}

/// Returns the topics that have changed after `since`, or all.
fn changed_topics(
    snapshot: &Snapshot,
    since: Option<&State>,
) -> Result<BTreeSet<Topic>, StoreError> {
    let mut topics = BTreeSet::new();
    for id in snapshot.state().present().iter() {
        let state = snapshot.state().partition(id);
        let old = since.map(|state| state.partition(id));
        let is_unchanged = old.is_some_and(|old| old.change_count == state.change_count);
        // One look-up saves reading a partition that has no topics.
        if is_unchanged || !snapshot.may_have(id, Collection::Topics)? {
            continue;
        }
        let Some(base) = old.map(|old| &old.vector) else {
            // This lists the topics of all partitions at once.
            list_families(snapshot, Collection::Topics, "", None, &mut |name, _| {
                topics.extend(Topic::new(name));
                ControlFlow::Continue(())
            })?;
            break;
        };
        let add =
            &mut |id: EntityId| topics.extend(read_topic_key(id.key()).map(|(topic, _)| topic));
        visit_changed(snapshot, (id, state), base, Collection::Topics, add)?;
    }
    Ok(topics)
}

/// A check of one topic.
struct TopicScan {
    topic: Topic,
    partition: PartitionId,
    max_retention: Retention,
    now: u64,
}

impl TopicScan {
    /// Returns what to delete: the oldest messages, and the idempotency records of messages that
    /// are gone. Also returns when the topic needs its next check, if it does not change.
    fn excess(&self, snapshot: &Snapshot) -> Result<(Vec<EntityId>, Option<u64>), StoreError> {
        let settings = snapshot.entity(&self.topic.settings_id())?;
        let retention = settings.as_ref().map_or_default(Retention::read);
        let retention = retention.within(self.max_retention);
        if retention == Retention::default() {
            return Ok((Vec::new(), None));
        }
        let mut surplus = 0;
        if let Some(max_count) = retention.count {
            let mut count: u64 = 0;
            self.visible(snapshot, MESSAGES, &mut |_, _| {
                count += 1;
                Ok(ControlFlow::Continue(()))
            })?;
            surplus = count.saturating_sub(max_count);
        }
        let max_age_ms = retention
            .seconds
            .map(|seconds| seconds.saturating_mul(1_000));
        let oldest = max_age_ms.map_or(0, |ms| self.now.saturating_sub(ms));
        let oldest = MessageId::first_at(Timestamp::from_unix_ms(oldest));
        // All messages before this id are deleted, so their records can go too.
        let mut retained_from = oldest;
        let mut excess = Vec::new();
        let mut due_ms = None;
        self.visible(snapshot, MESSAGES, &mut |id, row| {
            let Some((_, TopicEntity::Message(message))) = read_topic_key(id.key()) else {
                return Ok(ControlFlow::Continue(()));
            };
            let is_excess = surplus > 0 || message < oldest;
            if !is_excess || excess.len() == MAX_REMOVED_PER_TOPIC {
                retained_from = retained_from.max(message);
                let too_old_ms = max_age_ms.map(|ms| message.time().unix_ms().saturating_add(ms));
                due_ms = if is_excess {
                    // The next round deletes the rest.
                    Some(self.now)
                } else if MessageDraft::transient_since_ms(&row.read()?).is_some() {
                    // The topic may soon be empty, and must then leave the schedule.
                    Some(
                        too_old_ms
                            .unwrap_or(u64::MAX)
                            .min(self.now + TRANSIENT_CHECK_MS),
                    )
                } else {
                    too_old_ms
                };
                return Ok(ControlFlow::Break(()));
            }
            surplus = surplus.saturating_sub(1);
            excess.push(id);
            Ok(ControlFlow::Continue(()))
        })?;
        self.visible(snapshot, REQUESTS, &mut |id, row| {
            let posted = PostRecord::read(&row.read()?);
            if posted.is_some_and(|posted| posted.id < retained_from) {
                excess.push(id);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((excess, due_ms))
    }

    /// Calls `visit` for the visible entities of the topic between these bounds, until it breaks.
    fn visible(
        &self,
        snapshot: &Snapshot,
        [from, to]: [&str; 2],
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        let prefix = self.topic.prefix();
        let range = Range {
            partition: self.partition,
            collection: Collection::Topics,
            from: &format!("{prefix}{from}"),
            exclusive: false,
            to: &format!("{prefix}{to}"),
        };
        let mut failed = Ok(());
        list_range(snapshot, &range, &mut |id, row| {
            if row.is_hidden() {
                return ControlFlow::Continue(());
            }
            visit(id, row).unwrap_or_else(|error| {
                failed = Err(error);
                ControlFlow::Break(())
            })
        })?;
        failed
    }
}

type Visit<'a> = dyn FnMut(EntityId, EntityRow<'_>) -> Result<ControlFlow<()>, StoreError> + 'a;

/// Deletes these entities, [`REMOVALS_AT_ONCE`] at a time.
async fn remove(store: &Store, ids: &[EntityId]) -> Result<(), StoreError> {
    for ids in ids.chunks(REMOVALS_AT_ONCE) {
        let mut removals = Vec::new();
        for id in ids {
            removals.push(write(store, id.clone(), |edit| {
                let is_visible = edit.entity.is_visible();
                let cells =
                    is_visible.then(|| LwwMapView::new(edit.entity).erase(edit.dot, edit.time));
                cells.unwrap_or_default()
            }));
        }
        try_join_all(removals).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::ReplicaId;
    use grapevine_store::WriteMode;
    use std::convert::Infallible;

    use grapevine_store::StoreOptions;
    use grapevine_util::clock::SystemClock;

    use super::*;
    use crate::workers::worker::{is_chosen, tests::Alive};

    async fn post(store: &Store, topic: &Topic, ms: u64, request: Option<[u8; 16]>) {
        let id = MessageId::new(Timestamp::from_unix_ms(ms), 0);
        let draft = MessageDraft::new("ada".to_owned(), "hi".to_owned()).expect("a valid message");
        if let Some(request) = request {
            let posted = PostRecord {
                id,
                digest: draft.digest(),
            };
            let written = store.write(WriteMode::Queued, topic.request_id(&request), move |edit| {
                Ok::<_, Infallible>((vec![posted.put(edit.dot, edit.time)], ()))
            });
            written.await.expect("the record is written");
        }
        let written = store.write(WriteMode::Queued, topic.message_id(&id), move |edit| {
            Ok::<_, Infallible>((vec![draft.post(edit.dot, edit.time)], ()))
        });
        written.await.expect("the message is written");
    }

    /// Returns the times of the stored messages, and the number of idempotency records.
    fn stored(store: &Store, topic: &Topic) -> (Vec<u64>, usize) {
        let mut times = Vec::new();
        let mut requests = 0;
        let scan = TopicScan {
            topic: topic.clone(),
            partition: topic.settings_id().partition(),
            max_retention: Retention::default(),
            now: 0,
        };
        let snapshot = store.snapshot();
        let both = [MESSAGES[0], "\u{7f}"];
        scan.visible(&snapshot, both, &mut |id, _| {
            match read_topic_key(id.key()) {
                Some((_, TopicEntity::Message(id))) => times.push(id.time().unix_ms()),
                _ => requests += 1,
            }
            Ok(ControlFlow::Continue(()))
        })
        .expect("the store can be read");
        (times, requests)
    }

    #[tokio::test]
    async fn topics_are_kept_within_their_limits() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = StoreOptions::new(directory.path(), grapevine_model::StoreHooks::CORE);
        let store = Store::open(options, Arc::new(SystemClock)).expect("a new store opens");
        let now = SystemClock.unix_ms();
        let [by_count, by_age] =
            ["count", "age"].map(|name| Topic::new(name).expect("a valid name"));
        for number in 0..6 {
            let request = (number % 2 == 0).then_some([number; 16]);
            let ms = now - 1_000 * u64::from(6 - number);
            post(&store, &by_count, ms, request).await;
            post(&store, &by_age, ms - 3_000_000, request).await;
        }
        let own = Retention {
            count: Some(2),
            seconds: None,
        };
        let set = store.write(WriteMode::Queued, by_count.settings_id(), move |edit| {
            Ok::<_, Infallible>((vec![own.put(edit.dot, edit.time)], ()))
        });
        set.await.expect("the setting is written");
        let cluster = Arc::new(Alive::default());
        cluster.set(vec![store.replica().expect("the store has written")]);
        let keeping = TopicRetention {
            store: store.clone(),
            cluster: cluster.clone(),
            clock: Arc::new(SystemClock),
            max_retention: Retention {
                count: Some(5),
                seconds: Some(3_003),
            },
            channel_max_age_ms: 0,
            schedule: Mutex::default(),
        };
        keeping.round().await.expect("the round succeeds");
        assert_eq!(
            stored(&store, &by_count),
            (vec![now - 2_000, now - 1_000], 1)
        );
        let (times, requests) = stored(&store, &by_age);
        assert!(times.len() <= 3 && !times.is_empty(), "{times:?}");
        assert!(requests <= 2, "{requests}");
        // A new message is noticed although the others were counted before.
        keeping.round().await.expect("the round succeeds");
        post(&store, &by_count, now, None).await;
        keeping.round().await.expect("the round succeeds");
        assert_eq!(stored(&store, &by_count).0, [now - 1_000, now]);
        // A transient message goes first, even if it is newer than the others.
        let id = by_age.message_id(&MessageId::new(Timestamp::from_unix_ms(now), 0));
        let mark = |edit: grapevine_store::Edit<'_>| {
            vec![MessageDraft::mark_transient(edit.dot, Timestamp::ZERO)]
        };
        post(&store, &by_age, now - 1, None).await;
        post(&store, &by_age, now, None).await;
        write(&store, id, mark).await.expect("the mark is written");
        let surplus = |max| surplus_transient(&store.snapshot(), max).expect("the store reads");
        assert_eq!([surplus(0).len(), surplus(1).len()], [1, 0]);
        let before = store.snapshot().state().clone();
        let changed = || changed_topics(&store.snapshot(), Some(&before)).expect("the store reads");
        assert_eq!(changed(), BTreeSet::new(), "an idle node reads no topic");
        keeping.round().await.expect("the round succeeds");
        assert_eq!(stored(&store, &by_age).0.last(), Some(&(now - 1)));
        assert_eq!(changed(), [by_age].into());
        // Now another member is chosen for the topic, so this node deletes nothing.
        let other = (1..=255)
            .map(|number| ReplicaId::from_bytes([number; 16]))
            .find(|other| {
                !is_chosen(
                    store.replica().expect("the store has written"),
                    &[store.replica().expect("the store has written"), *other],
                    "count",
                )
            });
        cluster.set(vec![other.expect("about half of the ids are chosen")]);
        post(&store, &by_count, now + 1, None).await;
        keeping.round().await.expect("the round succeeds");
        assert_eq!(stored(&store, &by_count).0.len(), 3);
        store.close().await;
    }

    #[tokio::test]
    async fn by_default_a_topic_keeps_its_messages_for_ever() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = StoreOptions::new(directory.path(), grapevine_model::StoreHooks::CORE);
        let store = Store::open(options, Arc::new(SystemClock)).expect("a new store opens");
        let topic = Topic::new("comments").expect("a valid name");
        post(&store, &topic, 1_000, Some([1; 16])).await;
        let max_retention = grapevine_config::NodeConfig::default().topic_retention();
        assert_eq!(max_retention, Retention::default());
        let keeping = TopicRetention {
            store: store.clone(),
            cluster: Arc::new(Alive::default()),
            clock: Arc::new(SystemClock),
            max_retention,
            channel_max_age_ms: 0,
            schedule: Mutex::default(),
        };
        keeping.round().await.expect("the round succeeds");
        assert_eq!(stored(&store, &topic), (vec![1_000], 1));
        store.close().await;
    }
}
