//! The outbox: the frames that wait to be sent over one link. It has two bounded lanes, one for
//! pushes and one for replies. Pushes go first.
//!
//! A full lane refuses frames, so nothing waits for a peer. Losing a frame is allowed: anti-entropy
//! finds the writes of a lost push, and a lost reply is requested again.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard},
};

use tokio::sync::Notify;

use super::Frame;

/// The limits of one lane. A frame that alone exceeds `bytes` still fits into an empty lane.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) frames: usize,
    pub(super) bytes: usize,
}

#[derive(Debug)]
struct Lane {
    frames: VecDeque<Frame>,
    bytes: usize,
    bounds: Bounds,
}

/// The result of a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PushOutcome {
    /// It is queued.
    Taken,
    /// The lane was full. The peer is behind from now on.
    FellBehind,
    /// It was dropped: the peer is behind, or the link has ended.
    Dropped,
}

#[derive(Debug)]
struct Lanes {
    pushes: Lane,
    replies: Lane,
    /// The number of pushes since the last reply.
    pushes_in_a_row: usize,
    finished: bool,
    /// The peer missed a push. It has to ask for what it lacks, and pushes are useless until then.
    behind: bool,
}

/// After this many pushes, a waiting reply is sent first. Otherwise a stream of writes could stop
/// two nodes from ever comparing their data.
const MAX_PUSHES_IN_A_ROW: usize = 16;

/// The two lanes, and the signal that wakes the writing task.
#[derive(Debug)]
pub(super) struct Outbox {
    lanes: Mutex<Lanes>,
    changed: Notify,
}

impl Lane {
    const fn new(bounds: Bounds) -> Self {
        Self {
            frames: VecDeque::new(),
            bytes: 0,
            bounds,
        }
    }

    fn put(&mut self, frame: Frame) -> bool {
        let bytes = frame.bytes().len();
        let fits = self.frames.len() < self.bounds.frames
            && (self.frames.is_empty() || self.bytes + bytes <= self.bounds.bytes);
        if fits {
            self.bytes += bytes;
            self.frames.push_back(frame);
        }
        fits
    }

    fn take(&mut self) -> Option<Frame> {
        let frame = self.frames.pop_front()?;
        self.bytes -= frame.bytes().len();
        Some(frame)
    }
}

impl Outbox {
    pub(super) fn new(pushes: Bounds, replies: Bounds) -> Self {
        Self {
            lanes: Mutex::new(Lanes {
                pushes: Lane::new(pushes),
                replies: Lane::new(replies),
                pushes_in_a_row: 0,
                finished: false,
                behind: false,
            }),
            changed: Notify::new(),
        }
    }

    /// Queues a push, unless the peer is behind.
    pub(super) fn push(&self, frame: Frame) -> PushOutcome {
        let mut lanes = self.lanes();
        if lanes.finished || lanes.behind {
            return PushOutcome::Dropped;
        }
        if lanes.pushes.put(frame) {
            drop(lanes);
            self.changed.notify_one();
            return PushOutcome::Taken;
        }
        lanes.behind = true;
        PushOutcome::FellBehind
    }

    /// Notes that the peer has asked for what it lacks, or has the same data. If it has received
    /// all queued pushes, it is no longer behind.
    pub(super) fn resume_pushes(&self) {
        let mut lanes = self.lanes();
        lanes.behind &= !lanes.pushes.frames.is_empty();
    }

    /// Returns the number of bytes in both lanes.
    pub(super) fn bytes(&self) -> usize {
        let lanes = self.lanes();
        lanes.pushes.bytes + lanes.replies.bytes
    }

    /// Queues a reply. Returns false if it was dropped.
    pub(super) fn reply(&self, frame: Frame) -> bool {
        let mut lanes = self.lanes();
        let taken = !lanes.finished && lanes.replies.put(frame);
        drop(lanes);
        self.changed.notify_one();
        taken
    }

    /// Accepts no more frames. The queued ones can still be taken.
    pub(super) fn finish(&self) {
        self.lanes().finished = true;
        self.changed.notify_one();
    }

    /// Returns the next frame, or `None` once the outbox is finished and empty. Only one task may
    /// call it at a time. Cancel safe.
    pub(super) async fn next(&self) -> Option<Frame> {
        loop {
            {
                let mut lanes = self.lanes();
                if let Some(frame) = take_from(&mut lanes) {
                    return Some(frame);
                }
                if lanes.finished {
                    return None;
                }
            }
            self.changed.notified().await;
        }
    }

    /// Returns the next frame, if there is one.
    pub(super) fn try_next(&self) -> Option<Frame> {
        take_from(&mut self.lanes())
    }

    fn lanes(&self) -> MutexGuard<'_, Lanes> {
        self.lanes.lock().expect("no holder of the lock panics")
    }
}

fn take_from(lanes: &mut Lanes) -> Option<Frame> {
    let reply_is_due = lanes.pushes_in_a_row >= MAX_PUSHES_IN_A_ROW;
    if (!reply_is_due || lanes.replies.frames.is_empty())
        && let Some(push) = lanes.pushes.take()
    {
        lanes.pushes_in_a_row += 1;
        return Some(push);
    }
    lanes.pushes_in_a_row = 0;
    lanes.replies.take()
}

#[cfg(test)]
mod tests {
    use grapevine_model::Root;
    use grapevine_sync::Message;

    use super::*;

    #[test]
    fn a_waiting_reply_is_sent_after_a_bounded_number_of_pushes() {
        let bounds = Bounds {
            frames: 1_000,
            bytes: 1_000_000,
        };
        let outbox = Outbox::new(bounds, bounds);
        let frame = |root| {
            let message = Message::Probe { root: Root(root) };
            Frame::encode(&message).expect("a short message")
        };
        let (push, reply) = (frame(1), frame(2));
        assert!(outbox.reply(reply.clone()));
        for _ in 0..100 {
            assert_eq!(outbox.push(push.clone()), PushOutcome::Taken);
        }
        let before = core::iter::from_fn(|| outbox.try_next())
            .take_while(|next| next.bytes() != reply.bytes())
            .count();
        assert_eq!(before, MAX_PUSHES_IN_A_ROW);
    }

    #[test]
    fn a_peer_that_fell_behind_gets_no_push_until_it_has_asked() {
        let bounds = Bounds {
            frames: 2,
            bytes: 1_000_000,
        };
        let outbox = Outbox::new(bounds, bounds);
        let message = Message::Probe { root: Root(1) };
        let push = Frame::encode(&message).expect("a short message");
        assert_eq!(outbox.push(push.clone()), PushOutcome::Taken);
        assert_eq!(outbox.push(push.clone()), PushOutcome::Taken);
        assert_eq!(outbox.push(push.clone()), PushOutcome::FellBehind);
        assert!(outbox.try_next().is_some());
        assert_eq!(outbox.push(push.clone()), PushOutcome::Dropped);
        // A request that the peer sent before it received all pushes does not count.
        outbox.resume_pushes();
        assert_eq!(outbox.push(push.clone()), PushOutcome::Dropped);
        assert!(outbox.try_next().is_some());
        assert_eq!(outbox.push(push.clone()), PushOutcome::Dropped);
        outbox.resume_pushes();
        assert_eq!(outbox.push(push), PushOutcome::Taken);
    }
}
