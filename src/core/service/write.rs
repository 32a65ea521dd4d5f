//! The commands with which clients change data. A single request, a batch and an edit by an offline
//! client all run the same [`Command`]s.
//!
//! A write passes these files in order:
//!
//! 1. `commit` checks the rights, and hands the write to the writer thread of the store.
//! 2. `run` runs its `command` there. So the command sees the stored data as it is, and its
//!    preconditions hold at the moment of the write.
//! 3. The file of the collection, such as `data::kv`, decides which cells to write, and the
//!    `reply`.
//! 4. The `writer` adds these cells to the commit.
//!
//! `idempotency` recognizes a retry, and `concern` waits for copies on other nodes. A feature adds
//! commands of its own with the trait in `feature_command`.

mod audit;
mod coalescing;
mod command;
mod commit;
pub(crate) mod concern;
mod encoding;
mod feature_command;
pub mod grammar;
mod hint;
pub(crate) mod idempotency;
pub(crate) mod map_fields;
mod prepare;
mod reads;
pub(crate) mod receipt;
mod reply;
mod requests;
mod run;
pub(crate) mod writer;

pub use self::{
    coalescing::shared_commits::SharedCommits,
    command::{Command, Write},
    commit::PendingWrites,
    encoding::{EncodedReply, EncodedWrite},
    feature_command::{CommandPart, FeatureCommand},
    hint::HintedChange,
    reply::{FeatureReply, Replies, Reply, check_reply_size},
    run::{CommitContext, CommitResult, Outcome, WriteList, run_all},
    writer::{CommandWriter, OtherPartitions, RequestContext, bytes_of},
};
pub(crate) use self::{
    commit::Destination, encoding::try_map, hint::HintEdit, run::Full, writer::map_edit,
};
