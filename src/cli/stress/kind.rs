//! The kinds of data that `grapevine stress` writes.

use clap::ValueEnum;

/// A kind of data to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Kind {
    /// Increment a few counters
    Counter,
    /// Store key-values
    Kv,
    /// Create and edit contacts
    Contacts,
    /// Post messages, with one topic for each connection
    Topic,
}
