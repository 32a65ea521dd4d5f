//! Limits warnings that a peer or client could cause as often as it likes.
//!
//! Invariant: at most `MAX_REMEMBERED` different warnings are logged within `REPEATED_AFTER`.
//! This module must not know what the warnings say.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// The least time between two equal warnings.
const REPEATED_AFTER: Duration = Duration::from_secs(60);

/// The maximum number of different warnings within that time. Further ones are not logged.
const MAX_REMEMBERED: usize = 256;

/// The time at which a warning was last logged, and how many times it was skipped since.
type LastLogged = (Instant, u64);

/// The recent warnings.
#[derive(Debug, Default)]
pub struct Warnings(Mutex<BTreeMap<String, LastLogged>>);

impl Warnings {
    /// Returns true if `warning` is to be logged now.
    pub fn is_due(&self, warning: &str) -> bool {
        self.due(warning).is_some()
    }

    /// If `warning` is to be logged now, returns how many times it was skipped since the last time.
    /// Otherwise returns `None`.
    pub fn due(&self, warning: &str) -> Option<u64> {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let is_recent = |last: &Instant| now.duration_since(*last) < REPEATED_AFTER;
        let mut repeated = 0;
        if let Some((last, skipped)) = logged.get_mut(warning) {
            if is_recent(last) {
                *skipped += 1;
                return None;
            }
            repeated = *skipped;
        } else if logged.len() >= MAX_REMEMBERED {
            logged.retain(|_, (last, _)| is_recent(last));
            if logged.len() >= MAX_REMEMBERED {
                return None;
            }
        }
        logged.insert(warning.to_owned(), (now, 0));
        Some(repeated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_warning_is_skipped_and_others_are_logged() {
        let warnings = Warnings::default();
        assert!(warnings.is_due("one"));
        assert!(!warnings.is_due("one"));
        assert!(warnings.is_due("two"));
    }

    #[test]
    fn a_warning_that_is_due_again_says_how_often_it_was_skipped() {
        let warnings = Warnings::default();
        assert_eq!(warnings.due("one"), Some(0));
        assert_eq!((warnings.due("one"), warnings.due("one")), (None, None));
        let mut logged = warnings.0.lock().expect("no holder of the lock panics");
        let (last, _) = logged.get_mut("one").expect("the warning was just logged");
        *last = last
            .checked_sub(REPEATED_AFTER)
            .expect("the clock has run for that long");
        drop(logged);
        assert_eq!(warnings.due("one"), Some(2));
    }

    #[test]
    fn a_flood_of_warnings_is_limited_in_memory_and_in_the_log() {
        let warnings = Warnings::default();
        let flood = 0..10 * MAX_REMEMBERED;
        let due = flood.filter(|number| warnings.is_due(&number.to_string()));
        assert_eq!(due.count(), MAX_REMEMBERED);
        let logged = warnings.0.lock().expect("no holder of the lock panics");
        assert!(logged.len() <= MAX_REMEMBERED);
    }
}
