//! The commands with which clients change data. A single request, a batch and an edit by an offline
//! client all run the same [`Command`]s.
//!
//! A write passes these files in order:
//!
//! 1. `commit` checks the rights, and hands the write to the writer thread of the store.
//! 2. `run` runs its `command` there. So the command sees the stored data as it is, and its
//!    preconditions hold at the moment of the write.
//! 3. The file of the collection, such as `kv`, decides which cells to write, and the `reply`.
//! 4. The `writer` adds these cells to the commit.
//!
//! A feature adds commands of its own with the trait in `feature_command`.

mod audit;
mod builders;
mod command;
mod commit;
mod counters;
mod encoding;
mod feature_command;
mod hint;
mod hot_keys;
mod keyed_request;
mod kv;
mod lifetime;
mod maps;
pub(crate) mod metadata;
mod offline;
mod reads;
mod recovery;
mod reply;
mod requests;
mod run;
pub mod sets;
mod shared_commits;
mod shared_count;
pub(crate) mod shared_names;
#[cfg(test)]
mod tests;
mod topics;
mod writer;

pub use self::{
    command::{Command, Write},
    commit::PendingWrites,
    counters::CounterCommand,
    encoding::{EncodedReply, EncodedWrite},
    feature_command::{CommandPart, FeatureCommand},
    hint::HintedChange,
    kv::{KvCommand, delete as delete_value, value_tag},
    lifetime::{Lifetime, MAX_TTL_S},
    maps::MapCommand,
    offline::{EditSource, OfflineCommand},
    recovery::RecoverCommand,
    reply::{FeatureReply, Replies, Reply, check_reply_size},
    run::{CommitContext, CommitResult, Outcome, WriteList, run_all},
    sets::SetCommand,
    shared_commits::SharedCommits,
    topics::{TopicCommand, message_tag},
    writer::{CommandWriter, OtherPartitions, RequestContext, bytes_of, map_edit},
};
pub(crate) use self::{
    commit::Destination, encoding::try_map, hint::HintEdit, run::Full, topics::no_message,
};
