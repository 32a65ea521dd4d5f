//! The leases as one voter knows them, with the times at which they end.

use std::{sync::Mutex, time::Instant};

use grapevine_util::mutex::lock;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{
    deadlines::Deadlines,
    leases::{Change, Lease, Leases, Outcome},
};
use crate::state::token::FencingToken;

/// A lease, as the leader reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldLease {
    /// The name by which clients ask for the lease. One name has at most one holder at a time.
    pub name: String,
    /// The state that all voters agree on, such as the holder and its fencing token.
    pub lease: Lease,
    /// How long it lasts without a renewal, from now on, in milliseconds.
    pub left_ms: u64,
}

#[derive(Debug, Default)]
struct Entries {
    leases: Leases,
    deadlines: Deadlines,
}

/// The leases of one voter, in memory. The Raft state machine writes them, and requests read them.
#[derive(Debug)]
pub(crate) struct Board {
    entries: Mutex<Entries>,
    /// Rises with every change.
    changes: watch::Sender<u64>,
    started: Instant,
}

impl Board {
    pub(crate) fn new() -> Self {
        Self {
            entries: Mutex::default(),
            changes: watch::Sender::new(0),
            started: Instant::now(),
        }
    }

    /// Returns the time by the monotonic clock of this voter.
    pub(crate) fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Applies a change from the log. Call [`Self::announce`] afterwards to wake the waiters.
    pub(crate) fn apply(&self, change: &Change, term: u64) -> Outcome {
        let now_ms = self.now_ms();
        let Entries { leases, deadlines } = &mut *lock(&self.entries);
        let outcome = leases.apply(change, term);
        let mut update = |name: &str| match leases.get(name) {
            Some(lease) => deadlines.begin(name, lease, now_ms),
            None => deadlines.forget(name),
        };
        match change {
            Change::Acquire { acquisition, .. } => update(&acquisition.name),
            Change::Release { name, .. } => update(name),
            Change::Expire { leases, .. } => leases.iter().for_each(|(name, _)| update(name)),
            Change::TakeOver { leases, .. } => leases.iter().for_each(|(name, _)| update(name)),
            Change::Raise(_) => {}
        }
        outcome
    }

    /// Replaces all leases by those of a snapshot.
    pub(crate) fn replace(&self, leases: Leases) {
        let now_ms = self.now_ms();
        let mut entries = lock(&self.entries);
        entries.deadlines = Deadlines::default();
        for (name, lease) in leases.after("") {
            entries.deadlines.begin(name, lease, now_ms);
        }
        entries.leases = leases;
    }

    /// Wakes everybody who waits for a change.
    pub(crate) fn announce(&self) {
        self.changes.send_modify(|number| *number += 1);
    }

    /// Returns a channel that changes with the leases.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Reads the leases.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Leases) -> T) -> T {
        read(&lock(&self.entries).leases)
    }

    /// Returns a lease, if somebody holds it.
    pub(crate) fn get(&self, name: &str) -> Option<HeldLease> {
        let now_ms = self.now_ms();
        let entries = lock(&self.entries);
        let lease = entries.leases.get(name)?;
        Some(held_lease(&entries, name, lease, now_ms))
    }

    /// Returns at most `limit` leases after `after` whose names begin with `prefix`.
    pub(crate) fn list(&self, prefix: &str, after: &str, limit: usize) -> Vec<HeldLease> {
        let now_ms = self.now_ms();
        let entries = lock(&self.entries);
        let leases = entries.leases.after(after);
        let leases = leases.filter(|(name, _)| name.starts_with(prefix));
        leases
            .take(limit)
            .map(|(name, lease)| held_lease(&entries, name, lease, now_ms))
            .collect()
    }

    /// Gives a lease its full time from `requested_ms` on. Returns false if it is lost.
    pub(crate) fn renew(&self, name: &str, token: FencingToken, requested_ms: u64) -> bool {
        lock(&self.entries)
            .deadlines
            .renew(name, token, requested_ms)
    }

    /// Gives every lease its full time again.
    pub(crate) fn restart(&self) {
        let now_ms = self.now_ms();
        lock(&self.entries).deadlines.restart(now_ms);
    }

    /// Returns at most `limit` leases whose time is over. From now on they cannot be renewed.
    pub(crate) fn expired(&self, limit: usize) -> Vec<(String, FencingToken)> {
        let now_ms = self.now_ms();
        lock(&self.entries).deadlines.expired(now_ms, limit)
    }
}

fn held_lease(entries: &Entries, name: &str, lease: &Lease, now_ms: u64) -> HeldLease {
    HeldLease {
        name: name.to_owned(),
        lease: lease.clone(),
        left_ms: entries.deadlines.left_ms(name, now_ms),
    }
}
