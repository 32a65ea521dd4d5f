//! Turns the commits of this node into events for its listeners.
//!
//! One task receives each commit, and renders once each change that has a listener. If the task
//! cannot keep up with the store, all listeners are disconnected. When the first layout arrives,
//! the commits of this node are only a part of the changes. The task then hands its listeners over.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
};

use grapevine_access::pause_for;
use grapevine_crdt::raw::Entity;
use grapevine_data::{ChangeRenderer, listed_message};
use grapevine_model::{
    Collection, EntityId, KeyRanges, MessageDraft, Position, ResetMark, Topic, TopicEntity, file,
    read_topic_key,
};
use grapevine_positions::{CutView, Positions};
use grapevine_store::{Commit, Snapshot, State};
use grapevine_util::mutex::lock;
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::map_coalescer::MapCoalescer;
use crate::{
    Broadcaster, ChangeItem, Changes, Feed, FeedSubject, LocalNode, POSITION_PERIOD, PreviousState,
    ShardMaps, Subscription, is_changed_by, live::messages::message_item,
};

/// The maximum number of commits that wait for the task.
const MAX_WAITING_COMMITS: usize = 4_096;
/// Changes that wait for the end of a pause are sent once they have this size.
const MAX_UNSENT_BYTES: usize = 1_048_576;

/// Takes over the listeners of a subject, which have got all changes in a state.
pub type Handover = Arc<dyn Fn(FeedSubject, Arc<Broadcaster>, &State) + Send + Sync>;

/// The broadcasters of the running task.
struct Broadcasters {
    watchers: Arc<Broadcaster>,
    topics: BTreeMap<Topic, Arc<Broadcaster>>,
}

/// Sends the commits of this node to listeners.
pub struct CommitFeed {
    local: Arc<LocalNode>,
    feed: Arc<Feed>,
    renderer: ChangeRenderer,
    shard_maps: ShardMaps,
    handover: Handover,
    /// The task owns them, so that the listeners find them closed when it ends.
    broadcasters: Mutex<Weak<Mutex<Option<Broadcasters>>>>,
    closing: CancellationToken,
}

impl CommitFeed {
    /// `handover` gets the listeners when `shard_maps` has its first map.
    pub fn new(
        local: Arc<LocalNode>,
        feed: Arc<Feed>,
        renderer: ChangeRenderer,
        shard_maps: ShardMaps,
        handover: Handover,
    ) -> Self {
        Self {
            closing: local.closing.child_token(),
            broadcasters: Mutex::default(),
            local,
            feed,
            renderer,
            shard_maps,
            handover,
        }
    }

    /// Subscribes to the changes of `subject` in `ranges` from now on.
    pub(super) fn subscribe(&self, subject: &FeedSubject, ranges: KeyRanges) -> Subscription {
        let mut current = lock(&self.broadcasters);
        if let Some(shared) = current.upgrade()
            && let Some(broadcasters) = &mut *lock(&shared)
        {
            return broadcasters.subscribe(&self.feed, subject, ranges);
        }
        // The first listener starts the task, and so does the first one after its end.
        let mut broadcasters = Broadcasters {
            watchers: self.feed.broadcaster(&FeedSubject::Changes(None)),
            topics: BTreeMap::new(),
        };
        let subscription = broadcasters.subscribe(&self.feed, subject, ranges);
        let commits = self.local.store.watch(MAX_WAITING_COMMITS);
        let task = FeedTask {
            broadcasters: Arc::new(Mutex::new(Some(broadcasters))),
            local: self.local.clone(),
            renderer: self.renderer.clone(),
            reached: self.local.store.snapshot().state().clone(),
            unsent: Vec::new(),
            unsent_bytes: 0,
            paused_until: Instant::now(),
            unsent_position: None,
        };
        *current = Arc::downgrade(&task.broadcasters);
        let run = task.run(commits, self.shard_maps.clone(), self.handover.clone());
        tokio::spawn(self.closing.clone().run_until_cancelled_owned(run));
        subscription
    }
}

impl Drop for CommitFeed {
    fn drop(&mut self) {
        self.closing.cancel();
    }
}

impl Broadcasters {
    fn subscribe(&mut self, feed: &Feed, subject: &FeedSubject, ranges: KeyRanges) -> Subscription {
        let FeedSubject::Messages(topic) = subject else {
            return self.watchers.subscribe(ranges);
        };
        let broadcaster = self.topics.entry(topic.clone());
        broadcaster
            .or_insert_with(|| feed.broadcaster(subject))
            .subscribe(ranges)
    }
}

/// The task that receives commits and sends events.
struct FeedTask {
    /// `None` after the handover.
    broadcasters: Arc<Mutex<Option<Broadcasters>>>,
    local: Arc<LocalNode>,
    renderer: ChangeRenderer,
    /// The state after the last commit that was taken.
    reached: State,
    /// The changes that the watching clients get when the pause ends, and their size.
    unsent: Vec<ChangeItem>,
    unsent_bytes: usize,
    paused_until: Instant,
    /// The last commit whose position was not sent to the watching clients yet.
    unsent_position: Option<Arc<Snapshot>>,
}

impl FeedTask {
    async fn run(
        mut self,
        mut commits: mpsc::Receiver<Commit>,
        mut shard_maps: ShardMaps,
        handover: Handover,
    ) {
        let mut received = Vec::new();
        let mut positions = interval(POSITION_PERIOD);
        positions.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while shard_maps.borrow_and_update().is_none() {
            tokio::select! {
                Ok(()) = shard_maps.changed() => {}
                count = commits.recv_many(&mut received, MAX_WAITING_COMMITS) => match count {
                    0 => return,
                    // A reset leaves no tombstones, so the listeners must read everything again.
                    _ if received.iter().any(has_reset) => return,
                    // The next cut of this node may not include a commit after the layout.
                    _ if shard_maps.borrow().is_some() => {}
                    _ => self.take_all(std::mem::take(&mut received)).await,
                },
                () = sleep_until(self.paused_until), if !self.unsent.is_empty() => {}
                _ = positions.tick() => {
                    self.send_changes();
                    self.send_position();
                    if let Some(broadcasters) = &mut *lock(&self.broadcasters) {
                        broadcasters.topics.retain(|_, topic| topic.listener_count() > 0);
                    }
                }
            }
            self.send_due_changes();
        }
        self.send_changes();
        let Some(Broadcasters { watchers, topics }) = lock(&self.broadcasters).take() else {
            return;
        };
        handover(FeedSubject::Changes(None), watchers, &self.reached);
        for (topic, broadcaster) in topics {
            handover(FeedSubject::Messages(topic), broadcaster, &self.reached);
        }
    }

    /// Returns a change as watching clients get it, with the entity as it is in `snapshot`. Returns
    /// `None` if the entity is not for users, or if it cannot be read.
    fn change_item(
        &self,
        snapshot: &Snapshot,
        id: &EntityId,
        is_local: impl FnOnce(&Entity) -> bool,
        now_ms: u64,
    ) -> Option<ChangeItem> {
        let entity = snapshot.entity(id).ok()?.unwrap_or_default();
        // Two nodes have accepted the same post, and the other message counts.
        if id.collection() == Collection::Topics && MessageDraft::read(&entity).is_some() {
            listed_message(snapshot, id, &entity).ok()??;
        }
        let json = self
            .renderer
            .event(id, &entity, is_local(&entity), now_ms)?;
        Some(ChangeItem::local(
            id.clone(),
            json,
            snapshot.commit_number(),
        ))
    }

    /// Takes the commits that have waited. No position is sent before the last one is taken.
    async fn take_all(&mut self, commits: Vec<Commit>) {
        let mut coalescer = MapCoalescer::new(&commits);
        for commit in &commits {
            self.take(commit, &mut coalescer);
            self.send_due_changes();
            tokio::task::coop::consume_budget().await;
        }
    }

    fn take<'a>(&mut self, commit: &'a Commit, coalescer: &mut MapCoalescer<'a>) {
        let before = std::mem::replace(&mut self.reached, commit.snapshot.state().clone());
        let ours = self.local.store.replica();
        let mut broadcasters = lock(&self.broadcasters);
        let Some(broadcasters) = broadcasters.as_mut() else {
            return;
        };
        let snapshot = &commit.snapshot;
        let is_watched = broadcasters.watchers.listener_count() > 0;
        let needs_previous = broadcasters.watchers.needs_previous_states();
        let now_ms = self.local.now_ms();
        let mut topics: BTreeMap<Topic, Vec<ChangeItem>> = BTreeMap::new();
        for id in commit.ids.iter() {
            if id.collection() == Collection::Topics
                && let Some((topic, TopicEntity::Message(_))) = read_topic_key(id.key())
                && broadcasters.topics.contains_key(&topic)
                && let Some(message) = message_item(snapshot, id)
            {
                topics.entry(topic).or_default().push(message);
            }
            // A skipped change may have come from another node.
            let was_skipped = coalescer.skipped.contains(id);
            let is_local = |entity: &_| {
                !was_skipped
                    && is_changed_by(ours, entity, &before.partition(id.partition()).vector)
            };
            if broadcasters.watchers.has_listener(id)
                && !file::is_part(id)
                && !coalescer.skip(id, snapshot)
                && let Some(mut change) = self.change_item(snapshot, id, is_local, now_ms)
            {
                // A listener may have begun between the skipped changes.
                if needs_previous && id.collection() == Collection::Maps && !was_skipped {
                    change.previous = self.previous_state(commit, id, now_ms);
                }
                self.unsent_bytes += change.json.len() + change.previous.bytes();
                self.unsent.push(change);
            }
        }

        for (topic, messages) in topics {
            if let Some(broadcaster) = broadcasters.topics.get(&topic) {
                let position = position_at(self.local.checkpoints.positions(), snapshot);
                broadcaster.send(snapshot.commit_number(), Changes::new(messages, position));
            }
        }
        if is_watched && commit.ids.iter().any(|id| id.collection().is_of_users()) {
            self.unsent_position = Some(snapshot.clone());
        }
    }

    fn previous_state(&self, commit: &Commit, id: &EntityId, now_ms: u64) -> PreviousState {
        let (Ok(before), Ok(after)) = (commit.previous.entity(id), commit.snapshot.entity(id))
        else {
            return PreviousState::Unknown;
        };
        let before = before.unwrap_or_default();
        let known = &commit.previous.state().partition(id.partition()).vector;
        let render = || self.renderer.event(id, &before, false, now_ms);
        PreviousState::from_entity(&before, &after.unwrap_or_default(), known, now_ms, render)
    }

    fn send_due_changes(&mut self) {
        if self.paused_until <= Instant::now() || self.unsent_bytes >= MAX_UNSENT_BYTES {
            self.send_changes();
        }
    }

    /// Sends the changes to the clients that watch them. If they are many, a pause begins, in which
    /// further changes gather.
    fn send_changes(&mut self) {
        let Some(commit) = self.unsent.last().map(|last| last.commit) else {
            return;
        };
        let changes = Changes::new(std::mem::take(&mut self.unsent), None);
        self.unsent_bytes = 0;
        if let Some(broadcasters) = &*lock(&self.broadcasters) {
            let watchers = broadcasters.watchers.send(commit, changes);
            self.paused_until = Instant::now() + pause_for(watchers);
        }
    }

    fn send_position(&mut self) {
        let Some(snapshot) = self.unsent_position.take() else {
            return;
        };
        let broadcasters = lock(&self.broadcasters);
        if let Some(broadcasters) = broadcasters.as_ref()
            && broadcasters.watchers.listener_count() > 0
            && let Some(position) = position_at(self.local.checkpoints.positions(), &snapshot)
        {
            broadcasters
                .watchers
                .send_position(snapshot.commit_number(), position);
        }
    }
}

fn has_reset(commit: &Commit) -> bool {
    let is_checkpoint = |id: &&EntityId| id.collection() == Collection::Checkpoints;
    commit
        .ids
        .iter()
        .filter(is_checkpoint)
        .any(|id| *id == ResetMark::id())
}

/// Returns the position of a client that has received everything in `snapshot`.
fn position_at(positions: &Positions, snapshot: &Arc<Snapshot>) -> Option<String> {
    let position = positions.at(&CutView::local(Arc::clone(snapshot)));
    position.map(Position::to_text)
}
