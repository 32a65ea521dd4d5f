//! The cursors of `SCAN`: numbers for clients, and the position that each stands for.
//!
//! Each user has their own. A position is a key or a member of a set, so a user could otherwise
//! find out that of another client, by continuing with its cursor in a set of their own.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
};

use grapevine_model::GrantId;
use grapevine_util::mutex::lock;

/// The maximum number of cursors that a node remembers.
const MAX_CURSORS: usize = 16_384;
/// A user with more cursors than this loses them before the others do.
const FAIR_SHARE: usize = MAX_CURSORS / 64;

/// Where a page begins: in which of `KEY_COLLECTIONS`, and after which key.
pub(crate) type ScanPosition = (usize, Option<String>);

/// The cursors that clients may still use.
pub(crate) struct Cursors(Mutex<CursorTable>);

struct CursorTable {
    last_cursor: u64,
    len: usize,
    /// The cursors of each user, the oldest first. Clients without a limit share those of `None`.
    by_user: BTreeMap<Option<GrantId>, VecDeque<(u64, ScanPosition)>>,
}

impl Default for Cursors {
    /// Begins at a random number, so that a cursor of an earlier run is not taken for one of this
    /// run. All numbers are exact in JavaScript.
    fn default() -> Self {
        Self(Mutex::new(CursorTable {
            last_cursor: (u64::from(rand::random::<u32>()) + 1) << 20,
            len: 0,
            by_user: BTreeMap::new(),
        }))
    }
}

impl Cursors {
    /// Returns the cursor for the page that begins at `position`.
    pub(crate) fn remember(&self, user: Option<GrantId>, position: ScanPosition) -> u64 {
        let mut table = lock(&self.0);
        if table.len == MAX_CURSORS {
            table.evict();
        }
        table.len += 1;
        table.last_cursor += 1;
        let cursor = table.last_cursor;
        table
            .by_user
            .entry(user)
            .or_default()
            .push_back((cursor, position));
        cursor
    }

    pub(crate) fn get(&self, user: Option<GrantId>, cursor: u64) -> Option<ScanPosition> {
        let table = lock(&self.0);
        let cursors = table.by_user.get(&user)?;
        let index = cursors
            .binary_search_by_key(&cursor, |(number, _)| *number)
            .ok()?;
        Some(cursors[index].1.clone())
    }
}

impl CursorTable {
    /// Forgets the oldest cursor of the user who most exceeds the fair share, or else of all.
    fn evict(&mut self) {
        let victim = self.by_user.iter_mut().max_by_key(|(_, cursors)| {
            let oldest = cursors.front().map(|(number, _)| *number);
            (cursors.len().saturating_sub(FAIR_SHARE), Reverse(oldest))
        });
        if let Some((&user, cursors)) = victim {
            cursors.pop_front();
            cursors.shrink_to(4 * cursors.len());
            self.len -= 1;
            if cursors.is_empty() {
                self.by_user.remove(&user);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_with_many_cursors_loses_only_their_own() {
        let cursors = Cursors::default();
        let [ann, eve] = [1, 2].map(|id| Some(GrantId::User(id)));
        let of_ann = cursors.remember(ann, (1, None));
        let of_eve = cursors.remember(eve, (2, None));
        for _ in 0..MAX_CURSORS {
            cursors.remember(eve, (0, None));
        }
        assert_eq!(cursors.get(ann, of_ann), Some((1, None)));
        assert_eq!(cursors.get(eve, of_eve), None);
    }
}
