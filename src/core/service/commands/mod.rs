//! The commands with which clients change data. A single request, a batch and an edit by an offline
//! client all run the same [`Command`]s.
//!
//! [`Command::run`] decides what a write changes and what it returns. It runs on the writer's
//! thread, so it sees the stored data as it is, and its preconditions hold at the moment of the
//! write.

mod arrivals;
mod cards;
mod command;
mod commit;
mod contact_merges;
mod contacts;
mod counters;
mod forward;
mod hot_keys;
mod imports;
mod joined;
mod keys;
mod kv;
mod maps;
mod offline;
mod recovery;
mod replica;
mod reply;
mod request;
mod sets;
mod shared_commits;
mod topics;
mod transaction;
mod trash;
mod writer;

use self::writer::Writer;
pub use self::{
    cards::CardCommand,
    command::{Command, Write},
    commit::Replies,
    contact_merges::ContactStep,
    contacts::{ContactCommand, photo_tag},
    counters::CounterCommand,
    imports::ImportedCard,
    keys::{ExpiryCondition, KeyOperation, KeyQuery, KeyReply, KeyType, KeysCommand, SetOperation},
    kv::{KvCommand, MAX_TTL_S, value_tag},
    maps::MapCommand,
    recovery::RecoverCommand,
    reply::Reply,
    sets::SetCommand,
    topics::{TopicCommand, message_tag},
};
pub(super) use self::{
    cards::{CardOperation, header_tag, sent_tag},
    forward::Commits,
    offline::EditSource,
    replica::{Origin, WriteCall},
    topics::no_message,
};
pub use offline::OfflineCommand;
pub(super) use shared_commits::SharedCommits;

#[cfg(test)]
mod tests;
pub(crate) use keys::CountKeys;
