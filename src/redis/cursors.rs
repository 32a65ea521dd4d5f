//! The cursors of `SCAN`: numbers for clients, and the position that each stands for.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The maximum number of cursors that a node remembers.
const MAX_CURSORS: usize = 16_384;

/// Where a page begins: in which of `KEY_COLLECTIONS`, and after which key.
pub(super) type ScanPosition = (usize, Option<String>);

/// The cursors that clients may still use.
pub(super) struct Cursors(Mutex<Remembered>);

struct Remembered {
    /// The number of the first cursor in `places`.
    first: u64,
    /// Where the page after each cursor begins.
    places: VecDeque<ScanPosition>,
}

impl Default for Cursors {
    /// Begins at a random number, so that a cursor of an earlier run is not taken for one of this run. All numbers are
    /// exact in JavaScript.
    fn default() -> Self {
        Self(Mutex::new(Remembered {
            first: (u64::from(rand::random::<u32>()) + 1) << 20,
            places: VecDeque::new(),
        }))
    }
}

impl Cursors {
    /// Returns the cursor for the page that begins at `place`.
    pub(super) fn remember(&self, place: ScanPosition) -> u64 {
        let mut held = self.held();
        if held.places.len() == MAX_CURSORS {
            held.places.pop_front();
            held.first += 1;
        }
        held.places.push_back(place);
        held.first + held.places.len() as u64 - 1
    }

    pub(super) fn place(&self, cursor: u64) -> Option<ScanPosition> {
        let held = self.held();
        let number = usize::try_from(cursor.checked_sub(held.first)?).ok()?;
        held.places.get(number).cloned()
    }

    fn held(&self) -> MutexGuard<'_, Remembered> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
