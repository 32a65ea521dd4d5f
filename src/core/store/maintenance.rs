//! Checks and repairs of a store, and the watch over its clock and its disk.

pub(crate) mod alarm;
pub(crate) mod check;
pub(crate) mod clock_watch;
pub(crate) mod confirmed_clock;
pub(crate) mod confirmed_time;
pub(crate) mod disk_health;
pub(crate) mod offline;
pub(crate) mod reused_dots;
pub(crate) mod scrub;
pub(crate) mod watched_clock;
