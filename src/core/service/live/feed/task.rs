//! The task of the feed: turns the commits of this node into events, and sends heartbeats.
//!
//! This file chooses between those commits and followers for every listener.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use grapevine_model::{
    Collection, EntityId, KeyRanges, Position, Topic, TopicEntity, file, read_topic_key,
};
use grapevine_store::{Commit, Snapshot, State};
use grapevine_util::{clock::WallClock, mutex::lock};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::{
    Broadcaster, Broadcasters, Feed, FeedSubject, POSITION_PERIOD, Subscription,
    map_coalescer::MapCoalescer,
};
use crate::{
    CutView, Features, Positions, Service,
    access::pause_for,
    live::{
        changes::{change_item, is_changed_by, render_change},
        events::{ChangeItem, Changes, WaitingEvents},
        messages::message_item,
        previous::PreviousState,
    },
    offline::signer::VersionSigner,
    sharding::{Follower, FollowerStart},
};

/// The maximum number of commits that wait for the task.
const MAX_WAITING_COMMITS: usize = 4_096;
/// The maximum number of events that wait for a watching client.
const WATCH_EVENTS: usize = 1_024;
/// The maximum number of events that wait for a listener of a topic.
const TOPIC_EVENTS: usize = 256;
/// Changes that wait for the end of a pause are sent once they have this size.
const MAX_UNSENT_BYTES: usize = 1_048_576;

impl Feed {
    /// Subscribes to the changes of `subject` in `ranges` from now on.
    pub(crate) fn subscribe(
        &self,
        service: &Arc<Service>,
        subject: FeedSubject,
        ranges: KeyRanges,
    ) -> Subscription {
        let mut broadcasters = lock(&self.broadcasters);
        // The first listener starts the task.
        let broadcasters = broadcasters.get_or_insert_with(|| {
            let commits = service.store.watch(MAX_WAITING_COMMITS);
            let task = FeedTask::new(self, service);
            let followers = service.is_sharded().then(BTreeMap::new);
            let running = tokio::spawn(task.run(commits, self.heartbeat, self.closing.clone()));
            let broadcasters = self.broadcasters.clone();
            tokio::spawn(async move {
                let _panicked = running.await;
                // The listeners now find their broadcasters closed. The next listener starts a new
                // task.
                lock(&broadcasters).take();
            });
            Broadcasters {
                watchers: Broadcaster::new(WATCH_EVENTS, &self.waiting),
                topics: BTreeMap::new(),
                followers,
            }
        });
        match (&mut broadcasters.followers, subject) {
            (None, FeedSubject::Changes(_)) => broadcasters.watchers.subscribe(ranges),
            (None, FeedSubject::Messages(topic)) => {
                let broadcaster = broadcasters.topics.entry(topic);
                broadcaster
                    .or_insert_with(|| Broadcaster::new(TOPIC_EVENTS, &self.waiting))
                    .subscribe(ranges)
            }
            (Some(followers), subject) => {
                if let Some(broadcaster) = followers.get(&subject) {
                    return broadcaster.subscribe(ranges);
                }
                let capacity = match subject {
                    FeedSubject::Changes(_) => WATCH_EVENTS,
                    FeedSubject::Messages(_) => TOPIC_EVENTS,
                };
                let broadcaster = Broadcaster::new(capacity, &self.waiting);
                let events = broadcaster.subscribe(ranges);
                let view = service.checkpoints.positions().view();
                let start = FollowerStart {
                    state: view.state,
                    number: view.number,
                    losses: view.losses.unwrap_or(0),
                };
                followers.insert(subject.clone(), broadcaster.clone());
                Follower::spawn(service, subject, broadcaster, &start);
                events
            }
        }
    }
}

/// The task that receives commits and sends events.
struct FeedTask {
    broadcasters: Arc<Mutex<Option<Broadcasters>>>,
    waiting: Arc<Mutex<WaitingEvents>>,
    service: Weak<Service>,
    features: Features,
    signer: VersionSigner,
    /// The state after the last commit that was taken.
    reached: State,
    clock: Arc<dyn WallClock>,
    positions: Arc<Positions>,
    /// The changes that the watching clients get when the pause ends, and their size.
    unsent: Vec<ChangeItem>,
    unsent_bytes: usize,
    paused_until: Instant,
    /// The last commit whose position was not sent to the watching clients yet.
    unsent_position: Option<Arc<Snapshot>>,
    is_full: Arc<AtomicBool>,
    /// The number of extra heartbeats that are left to send, to find dead connections.
    extra_beats: u8,
}

impl FeedTask {
    fn new(feed: &Feed, service: &Arc<Service>) -> Self {
        Self {
            broadcasters: feed.broadcasters.clone(),
            waiting: Arc::clone(&feed.waiting),
            service: Arc::downgrade(service),
            features: service.features.clone(),
            signer: service.signer.clone(),
            reached: service.store.snapshot().state().clone(),
            clock: service.local.clock.clone(),
            positions: Arc::clone(service.checkpoints.positions()),
            unsent: Vec::new(),
            unsent_bytes: 0,
            paused_until: Instant::now(),
            unsent_position: None,
            is_full: feed.is_full.clone(),
            extra_beats: 0,
        }
    }

    async fn run(
        mut self,
        mut commits: mpsc::Receiver<Commit>,
        heartbeat: Duration,
        closing: CancellationToken,
    ) {
        let Some(mut shards) = self
            .service
            .upgrade()
            .map(|service| service.router.changes())
        else {
            return;
        };
        let mut is_local = true;
        let mut received = Vec::new();
        let mut beats = interval(heartbeat);
        let mut positions = interval(POSITION_PERIOD);
        beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        positions.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if is_local && shards.borrow_and_update().is_some() {
                is_local = false;
                commits.close();
                while commits.try_recv().is_ok() {}
                self.start_followers();
            }
            let receiving = commits.recv_many(&mut received, MAX_WAITING_COMMITS);
            tokio::select! {
                () = closing.cancelled() => break,
                Ok(()) = shards.changed(), if is_local => {}
                count = receiving, if is_local => match count {
                    0 => break,
                    // The known cut may not include a commit after the layout.
                    _ if shards.borrow().is_some() => received.clear(),
                    _ => self.take_all(std::mem::take(&mut received)).await,
                },
                () = sleep_until(self.paused_until), if !self.unsent.is_empty() => {}
                _ = positions.tick() => {
                    self.send_changes();
                    self.send_position();
                    self.find_dead_connections();
                }
                _ = beats.tick() => self.beat(),
            }
            self.send_due_changes();
        }
    }

    /// Hands the listeners over to followers, which continue after the last commit that was taken.
    fn start_followers(&mut self) {
        self.send_changes();
        self.unsent_position = None;
        let mut broadcasters = lock(&self.broadcasters);
        let (Some(broadcasters), Some(service)) = (broadcasters.as_mut(), self.service.upgrade())
        else {
            return;
        };
        if broadcasters.followers.is_some() {
            return;
        }
        let watchers = std::mem::replace(
            &mut broadcasters.watchers,
            Broadcaster::new(1, &self.waiting),
        );
        let topics = std::mem::take(&mut broadcasters.topics).into_iter();
        let mut followers: BTreeMap<_, _> = topics
            .map(|(topic, broadcaster)| (FeedSubject::Messages(topic), broadcaster))
            .collect();
        followers.insert(FeedSubject::Changes(None), watchers);
        followers.retain(|_, broadcaster| broadcaster.listener_count() > 0);
        let start = FollowerStart {
            state: std::mem::take(&mut self.reached),
            number: 0,
            losses: 0,
        };
        for (subject, broadcaster) in &followers {
            Follower::spawn(&service, subject.clone(), broadcaster.clone(), &start);
        }
        broadcasters.followers = Some(followers);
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
        let ours = self
            .service
            .upgrade()
            .and_then(|service| service.store.replica());
        let mut broadcasters = lock(&self.broadcasters);
        let Some(broadcasters) = broadcasters.as_mut() else {
            return;
        };
        let snapshot = &commit.snapshot;
        let is_watched = broadcasters.watchers.listener_count() > 0;
        let needs_previous = broadcasters.watchers.needs_previous_states();
        let now_ms = self.clock.unix_ms();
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
                && let Some(mut change) =
                    change_item(&self.features, &self.signer, snapshot, id, is_local, now_ms)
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
                let position = position_at(&self.positions, snapshot);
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
        let render = || render_change(&self.features, &self.signer, id, &before, false, now_ms);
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
            && let Some(position) = position_at(&self.positions, &snapshot)
        {
            broadcasters
                .watchers
                .send_position(snapshot.commit_number(), position);
        }
    }

    /// Sends extra heartbeats to find dead connections. The other side answers the first one with a
    /// reset, and the second one fails.
    fn find_dead_connections(&mut self) {
        if self.is_full.swap(false, Ordering::Relaxed) {
            self.extra_beats = 2;
        }
        if self.extra_beats > 0 {
            self.extra_beats -= 1;
            self.beat();
        }
    }

    fn beat(&self) {
        let mut broadcasters = lock(&self.broadcasters);
        let Some(broadcasters) = broadcasters.as_mut() else {
            return;
        };
        broadcasters
            .topics
            .retain(|_, broadcaster| broadcaster.listener_count() > 0);
        let followers = broadcasters.followers.iter().flat_map(BTreeMap::values);
        for broadcaster in broadcasters.topics.values().chain(followers) {
            broadcaster.beat();
        }
        broadcasters.watchers.beat();
    }
}

/// Returns the position of a client that has received everything in `snapshot`.
fn position_at(positions: &Positions, snapshot: &Arc<Snapshot>) -> Option<String> {
    let position = positions.at(&CutView::local(Arc::clone(snapshot)));
    position.map(Position::to_text)
}
