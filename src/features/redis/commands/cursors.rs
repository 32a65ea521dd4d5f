//! The cursors of `SCAN`: numbers for clients, and the position that each stands for.

use std::{collections::VecDeque, sync::Mutex};

use grapevine_util::mutex::lock;

/// The maximum number of cursors that a node remembers.
const MAX_CURSORS: usize = 16_384;

/// Where a page begins: in which of `KEY_COLLECTIONS`, and after which key.
pub(crate) type ScanPosition = (usize, Option<String>);

/// The cursors that clients may still use.
pub(crate) struct Cursors(Mutex<CursorTable>);

struct CursorTable {
    /// The number of the first cursor in `positions`.
    first: u64,
    /// Where the page after each cursor begins.
    positions: VecDeque<ScanPosition>,
}

impl Default for Cursors {
    /// Begins at a random number, so that a cursor of an earlier run is not taken for one of this
    /// run. All numbers are exact in JavaScript.
    fn default() -> Self {
        Self(Mutex::new(CursorTable {
            first: (u64::from(rand::random::<u32>()) + 1) << 20,
            positions: VecDeque::new(),
        }))
    }
}

impl Cursors {
    /// Returns the cursor for the page that begins at `position`.
    pub(crate) fn remember(&self, position: ScanPosition) -> u64 {
        let mut table = lock(&self.0);
        if table.positions.len() == MAX_CURSORS {
            table.positions.pop_front();
            table.first += 1;
        }
        table.positions.push_back(position);
        table.first + table.positions.len() as u64 - 1
    }

    pub(crate) fn get(&self, cursor: u64) -> Option<ScanPosition> {
        let table = lock(&self.0);
        let number = usize::try_from(cursor.checked_sub(table.first)?).ok()?;
        table.positions.get(number).cloned()
    }
}
