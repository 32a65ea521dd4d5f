//! Deletes messages of topics that have too many or too old ones, oldest first, every few seconds.
//!
//! One live replica is chosen for each topic. If two members believe that they are chosen, both
//! delete the same messages, and the deletions merge to the same result. A deletion is a normal
//! write: it covers only what this node holds, and the deleted messages are garbage-collected
//! later.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_cluster::ClusterView;
use grapevine_crdt::{LwwMap, Timestamp};
use grapevine_model::{
    Collection, EntityId, MessageId, PartitionId, PostRecord, Retention, Topic, TopicEntity,
    read_topic_key,
};
use grapevine_store::{EntityRow, Range, Snapshot, Store, StoreError, list_groups, list_range};
use grapevine_util::clock::WallClock;
use tokio::task::JoinSet;

use super::worker::{WorkShare, Worker, blocking, write};

/// The pause before each check of the topics.
const RETENTION_PERIOD: Duration = Duration::from_secs(5);
/// Maximum number of entities of a topic that are deleted in one round.
const MAX_REMOVED_PER_TOPIC: usize = 10_000;
/// How many deletions run at once.
const REMOVALS_AT_ONCE: usize = 64;

/// The bounds of the keys of messages, within a topic.
const MESSAGES: [&str; 2] = ["0", "g"];
/// The bounds of the keys of idempotency records, within a topic.
const REQUESTS: [&str; 2] = ["~", "\u{7f}"];
const NOT_POISONED: &str = "no holder of the lock panics";

/// The loop that keeps topics within their limits.
pub(super) struct TopicRetention {
    pub(super) store: Store,
    pub(super) cluster: Arc<dyn ClusterView>,
    pub(super) clock: Arc<dyn WallClock>,
    /// The limits for all topics.
    pub(super) max_retention: Retention,
    /// For each topic that was within its limits at the last check, the step count of its partition
    /// at that time.
    pub(super) counted: Mutex<BTreeMap<Topic, u64>>,
}

impl Worker for TopicRetention {
    fn period(&self) -> Duration {
        RETENTION_PERIOD
    }

    fn failure(&self) -> &'static str {
        "cannot delete old messages"
    }

    /// Checks every topic for which this node is chosen, and deletes what exceeds its limits.
    async fn round(&self) -> Result<(), StoreError> {
        let Some(share) = WorkShare::new(&self.store, &*self.cluster).await else {
            return Ok(());
        };
        let topics = self.topics(share).await?;
        let before = core::mem::take(&mut *self.counted.lock().expect(NOT_POISONED));
        for (topic, partition) in topics {
            let snapshot = self.store.snapshot();
            if !snapshot.state().present().contains(partition) {
                continue;
            }
            let content = snapshot.state().partition(partition).steps;
            let scan = TopicScan {
                is_new: before.get(&topic) != Some(&content),
                topic: topic.clone(),
                partition,
                max_retention: self.max_retention,
                now: self.clock.unix_ms(),
            };
            let ids = blocking(move || scan.excess(&snapshot)).await?;
            if ids.is_empty() {
                let mut counted = self.counted.lock().expect(NOT_POISONED);
                counted.insert(topic, content);
            }
            for ids in ids.chunks(REMOVALS_AT_ONCE) {
                remove(&self.store, ids).await?;
            }
        }
        Ok(())
    }
}

impl TopicRetention {
    async fn topics(&self, share: WorkShare) -> Result<Vec<(Topic, PartitionId)>, StoreError> {
        let snapshot = self.store.snapshot();
        blocking(move || {
            let mut topics = Vec::new();
            list_groups(
                &*snapshot,
                Collection::Topics,
                "",
                None,
                &mut |name, partition| {
                    if let Ok(topic) = Topic::new(name)
                        && share.includes(partition, name)
                    {
                        topics.push((topic, partition));
                    }
                    ControlFlow::Continue(())
                },
            )?;
            Ok(topics)
        })
        .await
    }
}

/// A check of one topic.
struct TopicScan {
    topic: Topic,
    partition: PartitionId,
    /// True if something was written since the messages were counted.
    is_new: bool,
    max_retention: Retention,
    now: u64,
}

impl TopicScan {
    /// Returns what to delete: the oldest messages, and the idempotency records of messages that
    /// are gone.
    fn excess(&self, snapshot: &Snapshot) -> Result<Vec<EntityId>, StoreError> {
        let settings = snapshot.entity(&self.topic.settings_id())?;
        let retention = settings.as_ref().map(Retention::read).unwrap_or_default();
        let retention = retention.within(self.max_retention);
        let mut too_many = 0;
        if let (true, Some(max_count)) = (self.is_new, retention.count) {
            let mut count: u64 = 0;
            self.visible(snapshot, MESSAGES, &mut |_, _| {
                count += 1;
                Ok(ControlFlow::Continue(()))
            })?;
            too_many = count.saturating_sub(max_count);
        }
        let max_age_ms = retention
            .seconds
            .map(|seconds| seconds.saturating_mul(1_000));
        let oldest = max_age_ms.map_or(0, |ms| self.now.saturating_sub(ms));
        let oldest = MessageId::first_at(Timestamp::from_unix_ms(oldest));
        let mut retained_from = oldest;
        let mut gone = Vec::new();
        self.visible(snapshot, MESSAGES, &mut |id, _| {
            let message = match read_topic_key(id.key()) {
                Some((_, TopicEntity::Message(message))) => message,
                Some((_, TopicEntity::Settings | TopicEntity::Request)) | None => {
                    return Ok(ControlFlow::Continue(()));
                }
            };
            let goes = too_many > 0 || message < oldest;
            if !goes || gone.len() == MAX_REMOVED_PER_TOPIC {
                retained_from = retained_from.max(message);
                return Ok(ControlFlow::Break(()));
            }
            too_many = too_many.saturating_sub(1);
            gone.push(id);
            Ok(ControlFlow::Continue(()))
        })?;
        if self.is_new || !gone.is_empty() {
            self.visible(snapshot, REQUESTS, &mut |id, row| {
                let posted = PostRecord::read(&row.read()?);
                if posted.is_some_and(|posted| posted.id < retained_from) {
                    gone.push(id);
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(gone)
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

/// Deletes these entities, all at once.
pub(super) async fn remove(store: &Store, ids: &[EntityId]) -> Result<(), StoreError> {
    let mut removals = JoinSet::new();
    for id in ids {
        let (store, id) = (store.clone(), id.clone());
        removals.spawn(async move {
            let removed = write(&store, id, |edit| {
                let is_visible = edit.entity.is_visible();
                let cells = is_visible.then(|| LwwMap::new(edit.entity).remove(edit.dot));
                cells.unwrap_or_default()
            });
            removed.await
        });
    }
    while let Some(removed) = removals.join_next().await {
        removed.unwrap_or(Err(StoreError::Closed))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::ReplicaId;
    use std::convert::Infallible;

    use grapevine_model::MessageDraft;
    use grapevine_store::StoreOptions;
    use grapevine_util::clock::SystemClock;

    use super::*;
    use crate::worker::{is_chosen, tests::Alive};

    async fn post(store: &Store, topic: &Topic, ms: u64, request: Option<[u8; 16]>) {
        let id = MessageId::new(Timestamp::from_unix_ms(ms), 0);
        let draft = MessageDraft::new("ada".to_owned(), "hi".to_owned()).expect("a valid message");
        if let Some(request) = request {
            let posted = PostRecord {
                id,
                digest: draft.digest(),
            };
            let written = store.write(topic.request_id(&request), move |edit| {
                Ok::<_, Infallible>((vec![posted.put(edit.dot, edit.time)], ()))
            });
            written.await.expect("the record is written");
        }
        let written = store.write(topic.message_id(&id), move |edit| {
            Ok::<_, Infallible>((vec![draft.post(edit.dot, edit.time)], ()))
        });
        written.await.expect("the message is written");
    }

    /// Returns the times of the stored messages, and the number of idempotency records.
    fn stored(store: &Store, topic: &Topic) -> (Vec<u64>, usize) {
        let (mut times, mut requests) = (Vec::new(), 0);
        let scan = TopicScan {
            topic: topic.clone(),
            partition: topic.settings_id().partition(),
            is_new: true,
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
        let options = StoreOptions::new(directory.path(), grapevine_model::Schema::CORE);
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
        let set = store.write(by_count.settings_id(), move |edit| {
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
            counted: Mutex::default(),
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
        // Now another member is chosen for the topic, so this node deletes nothing.
        let other = (1..=255)
            .map(|number| ReplicaId::from_bytes([number; 16]))
            .find(|other| {
                !is_chosen(
                    store.replica().expect("the store has written"),
                    &[*other],
                    "count",
                )
            });
        cluster.set(vec![other.expect("about half of the ids are chosen")]);
        post(&store, &by_count, now + 1, None).await;
        keeping.round().await.expect("the round succeeds");
        assert_eq!(stored(&store, &by_count).0.len(), 3);
        store.close().await;
    }
}
