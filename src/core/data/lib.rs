//! The meaning of each read and each write, for every collection.
//!
//! This crate works on the rows that it is given. It knows no peer, and no protocol.
//!
//! * `collections` has one module for each collection: its commands, its reads, its offline edits,
//!   its expiry and its recovery. Begin with `collections::kv`.
//! * `write` and `read` have the steps that all collections share.
//! * `request` has the client of a request, with its rights.
//! * `offline` merges the edits of offline clients, and `idempotency` recognizes a retry.
//! * `schemas` and `quota` limit what a user can store.
//! * `recovery` and `metadata` write the data of backups and dumps again.
//!
//! A feature plugs in by the traits [`Feature`] and [`FeatureCommand`].

pub mod cbor;
mod change;
mod collections;
mod error;
mod features;
mod idempotency;
mod metadata;
mod offline;
mod quota;
mod read;
mod recovery;
mod request;
mod schemas;
pub mod to_api;
pub mod write;

pub use change::{ChangeFormat, ChangeRenderer, RawChange, raw_change};
pub use collections::{
    CollectionType, core_collection,
    counters::commands::CounterCommand,
    kv::{KvCommand, delete_value, value_tag},
    maps::{
        commands::{MapCommand, ReturnPreference},
        fields::MapFields,
        query::{
            MapSearch,
            cursor::{QueryCursor, encode_cursor},
            matches::Matches,
            request::{MapQuery, SortKey},
            stats::QueryStats,
        },
        reads::listed_entry,
    },
    sets::{
        clean_up::SetCleanUp,
        commands as set_commands,
        commands::{MAX_CLEARED_MEMBERS, Progress, SetCommand},
        members::{first_members, read_set, with_lifetimes},
        sample::{sample_items, sample_members},
        set_patch, set_put,
    },
    topics::{
        commands::{TopicCommand, message_draft, message_id, message_tag},
        cutoffs::TopicCutoffs,
        reads::listed_message,
    },
};
pub use error::{IDEMPOTENCY_KEY, ServiceError};
pub use features::{Feature, FeatureCollection, Features};
pub use idempotency::{
    plan::{PoolPlan, RecordPlan, StableVectors, scan_requests},
    space::{ExcessBytes, FullPrefixes, fair_limit, scan_old_keys},
};
pub use metadata::{Metadata, dumped_fence, invalid_metadata};
pub use offline::{
    command::{EditSource, OfflineCommand, PreparedEdit},
    edit_ids::with_user_ids,
    parse::{EntityOperation, count_edit_targets, read_parts},
    signer::VersionSigner,
    transaction::{MAX_LATER_BYTES, ParsedEdit, refuse_invalid_transactions, unit_ranges},
};
pub use quota::{check::RequestQuotas, limits::QuotaLimits};
pub use read::{
    data_view::{DataView, RemoteRows, RepeatableRead, VisitEntity},
    page::{MAX_PAGE_LIMIT, Page, PageBuilder, PageRequest},
    reader::Reader,
};
pub use recovery::{Comparison, RecoverCommand};
pub use request::{
    audit::{AuditEntry, Auditor},
    caller::{Caller, UsedShares, author},
    clients::Clients,
    limits::ClientLimits,
    long_read::{LongReads, begin_remote_read, replica_read},
    preconditions::{Preconditions, Tags},
    rights::Rights,
    tag::Tag,
    tracker::{TrackedWrites, WriteTracker},
};
pub use schemas::{
    cache::{RecordSchemas, SchemaCache},
    compiled::CompiledSchema,
    errors::MAX_REPORTED_ERRORS,
    judge::{RecordJudge, TransactionEdit},
};
pub use write::{
    coalescing::hot_keys::HotKeys,
    command::{Command, Write, WriteList, authorize_all},
    encoding::{EncodedReply, EncodedWrite, try_map},
    feature_command::{CommandPart, FeatureCommand},
    fences::{authorize, check_lease, check_lease_text, holder_id, read_holder, record_holder},
    hint::{HintEdit, HintedChange},
    lifetime::{Lifetime, MAX_TTL_S},
    receipt::{Receipts, WriteReceipt},
    reply::{FeatureReply, Replies, Reply, check_reply_size},
    run::{CommitContext, CommitResult, Full, MAX_REPLY_BYTES, Outcome, run_all},
    writer::{CommandWriter, OtherPartitions, RequestContext, bytes_of},
};
