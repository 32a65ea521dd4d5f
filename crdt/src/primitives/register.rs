//! The rule by which the values of a register merge.
//!
//! A write stays until another one replaces it. Of those that stay, the greatest is visible, and
//! the others are its conflicts.

use std::{iter, mem};

use serde::{Deserialize, Serialize};

use super::Dot;

/// A write to a [`Register`].
pub(crate) trait RegisterWrite {
    fn dot(&self) -> Dot;

    /// Orders concurrent writes. It is usually their hybrid logical time.
    fn rank(&self) -> u64;

    /// Returns true if this write replaces the write `dot`, because its writer had seen that one.
    fn replaces(&self, dot: Dot) -> bool;

    /// Returns true if this write is visible beside `other`. The dot breaks a tie.
    fn beats(&self, other: &Self) -> bool {
        (self.rank(), self.dot()) > (other.rank(), other.dot())
    }
}

/// One or more concurrent writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Register<W> {
    winner: W,
    /// The greatest first.
    conflicts: Vec<W>,
}

impl<W: RegisterWrite> Register<W> {
    pub(crate) const fn new(write: W) -> Self {
        Self {
            winner: write,
            conflicts: Vec::new(),
        }
    }

    pub(crate) const fn winner(&self) -> &W {
        &self.winner
    }

    pub(crate) fn conflicts(&self) -> &[W] {
        &self.conflicts
    }

    /// Returns all writes, the winner first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &W> {
        iter::once(&self.winner).chain(&self.conflicts)
    }

    /// Adds a write that all others beat.
    pub(crate) fn push(&mut self, write: W) {
        self.conflicts.push(write);
    }

    pub(crate) fn get_mut(&mut self, dot: Dot) -> Option<&mut W> {
        let mut writes = iter::once(&mut self.winner).chain(&mut self.conflicts);
        writes.find(|write| write.dot() == dot)
    }

    pub(crate) fn into_writes(self) -> impl Iterator<Item = W> {
        iter::once(self.winner).chain(self.conflicts)
    }

    /// Merges a write. Returns true if the register changed.
    pub(crate) fn merge(&mut self, write: W) -> bool {
        let dot = write.dot();
        if self
            .iter()
            .any(|stored| stored.dot() == dot || stored.replaces(dot))
        {
            return false;
        }
        self.conflicts
            .retain(|stored| !write.replaces(stored.dot()));
        if write.replaces(self.winner.dot()) {
            if self.conflicts.is_empty() {
                self.winner = write;
                return true;
            }
            self.winner = self.conflicts.remove(0);
        }
        let loser = if write.beats(&self.winner) {
            mem::replace(&mut self.winner, write)
        } else {
            write
        };
        let index = self
            .conflicts
            .partition_point(|stored| stored.beats(&loser));
        self.conflicts.insert(index, loser);
        true
    }

    /// Keeps only the writes for which `keep` returns true. Returns `None` if there are none.
    pub(crate) fn filter(mut self, mut keep: impl FnMut(&W) -> bool) -> Option<Self> {
        let keeps_winner = keep(&self.winner);
        self.conflicts.retain(keep);
        if !keeps_winner {
            if self.conflicts.is_empty() {
                return None;
            }
            self.winner = self.conflicts.remove(0);
        }
        Some(self)
    }
}
