//! The key space of Redis, on top of key-values, maps, sets and counters: a key holds a value of
//! one type, and one command may name several keys.
//!
//! A [`KeysCommand`] takes effect as a whole, except that it shrinks large sets before it deletes
//! them. Its operations run in order, and nothing comes between them. Those that only read also run
//! on a snapshot, without a write. `lookup` looks for a key in all collections, `operation` changes
//! it, and `query` reads it. `docs/design/requests.md` has the reasons.
//!
//! `SharedCommits` commits the commands of all clients together.
//!
//! If several collections have a key, the latest write is visible. A set has the time of its first
//! member. A counter has no time: it is visible only if there is nothing else, and stays until the
//! whole key is deleted.

mod audit;
mod command;
mod copy;
mod count;
mod flush;
mod listing;
mod lookup;
mod members;
mod operation;
mod query;
mod random;
mod replace;
mod reply;
mod run;

pub(crate) use self::{
    audit::ReadAudit,
    count::{CountKeys, count_keys},
    flush::flush_keys,
    listing::{can_be_set, key_names},
};
pub use self::{
    command::{ExpiryCondition, KeyOperation, KeysCommand, KeysReply},
    members::SetOperation,
    query::KeyQuery,
    reply::{KeyReply, KeyType},
    run::FEATURE,
};
