//! The types of the stored data: collections, partitions, and the messages between replicas.
//!
//! * `data` has what users see, as typed views of [`grapevine_crdt::raw::Entity`].
//! * `collections` has the rules by which the store treats each kind of data.
//! * [`offline_edit`] merges the edits of offline clients, and `positions` name what they read.
//! * `access` has access tokens and their rights.
//! * `partitioning` decides where a key lives, and `replication` has what nodes exchange.
//!
//! These modules know nothing of storage, the network or HTTP, and get the time as an argument.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod access;
mod collections;
mod data;
pub mod offline_edit;
mod partitioning;
mod positions;
mod replication;

pub use access::bearer::{Bearer, SECRET_BYTES};
pub use access::grant::{
    FIRST_TOKEN_NAME, Grant, GrantDraft, InvalidGrant, closed_id, closing, is_closed,
};
pub use access::grant_id::GrantId;
pub use access::key_pattern::KeyPattern;
pub use access::leaf_scope::{LeafScope, LeafScopes};
pub use access::member_errors::member_errors;
pub use access::record_schema::{InvalidSchema, RecordSchema, Stamp};
pub use access::registry_entry::{LeafBinding, RegistryEntry};
pub use access::right_template::RightTemplate;
pub use access::role::Role;
pub use access::scope::{AmbiguousPrefix, Limit, MAX_RIGHTS, Right, Scope};
pub use access::scope_filter::{ScopeFilter, SplitPartition};
pub use access::scope_prefixes::{InvalidScope, MAX_SCOPE_PREFIXES, ScopePrefixes};
pub use access::share::{
    EMAIL_CLAIM, FolderMembers, FolderPattern, InvalidShares, MemberRole, SharedFolder,
    SharedFolders,
};
pub use access::token_epoch::AccessTokenEpoch;
pub use access::user_rule::UserRule;
pub use collections::collection::{
    Collection, CollectionRules, Deletions, FAMILY_SEPARATOR, Partitioning,
};
pub use collections::expiry_index::ExpiryRow;
pub use collections::family_size::{FamilySize, Generations, generations};
pub use collections::feature_set::{FeatureName, FeatureSet};
pub use collections::garbage_kind::GarbageKind;
pub use collections::hooks::{Hooks, StoreHooks};
pub use collections::index_rules::IndexRules;
pub use collections::item::ItemSummary;
pub use collections::key_counts::{KEY_COLLECTIONS, KeyCounts};
pub use collections::prefix_index::PrefixIndex;
pub use collections::recovery_filter::{RecoveryFilter, UnknownCollection};
pub use collections::usage::{MAX_TOMBSTONE_RATIO, Usage, collection_prefix, counts_for};
pub use data::attributes::{Attributes, DELETION_PREFIX, Difference, difference, merged};
pub use data::conflict;
pub use data::counter;
pub use data::counter::Direction;
pub use data::exact_json::{InexactJson, check_exact_json};
pub use data::fencing::{HolderRecord, TOKEN_LIMIT, UnbindRules};
pub use data::file;
pub use data::idempotency::{
    CountKey, DuplicateRow, IdempotencyKey, IdempotencyRecord, ObsoleteRecords, PrefixRow,
    RETRY_LIFETIME_MS, RecordPool, RecordedCount, RequestRow,
};
pub use data::instant::{read_instant, rfc3339};
pub use data::json_size;
pub use data::kv;
pub use data::kv::kv_json;
pub use data::map;
pub use data::map::index::FieldIndex;
pub use data::mutation::Mutation;
pub use data::register::register_cell;
pub use data::set;
pub use data::topics::channel::{Channel, InvalidChannel};
pub use data::topics::message::{InvalidMessage, MessageDraft, PostRecord};
pub use data::topics::message_id::MessageId;
pub use data::topics::topic::{InvalidTopic, Retention, Topic, TopicEntity, read_topic_key};
pub use grapevine_consistency::WriteConcern;
pub use grapevine_consistency::session::token_text::InvalidOpaqueToken;
pub use grapevine_consistency::session::{
    MAX_SESSION_TOKEN_BYTES, Moment, PARTITIONS, PartitionId, SessionToken,
};
pub use grapevine_crdt::raw::Origin;
pub use offline_edit::{EditOutcome, MergeContext, OfflineEdit, OfflineOperation, WinningEdit};
pub use partitioning::address::{EntityId, InvalidKey, MAX_KEY_BYTES};
pub use partitioning::condition::Condition;
pub use partitioning::key_ranges::KeyRanges;
pub use partitioning::layout::{Layout, LayoutId, LayoutMember, StoredLayout};
pub use partitioning::partition::{
    DamagedEntities, MAX_VECTOR_ENTRIES, PartitionState, root_term, vector_term,
};
pub use partitioning::partition_set::PartitionSet;
pub use partitioning::placement::{
    MAX_LAYOUT_MEMBERS, MAX_REPLICATION_FACTOR, PlacementError, PlacementLimits,
};
pub use partitioning::presence::{Inventory, Presence, ReleaseCondition, Transition};
pub use positions::checkpoint::{
    Checkpoint, CheckpointKey, CheckpointRetention, Horizon, ResetMark, StoredWrites,
    remove_checkpoint,
};
pub use positions::cut::{Cut, MAX_CUT_BYTES};
pub use positions::entity_version::EntityVersion;
pub use positions::position::{LogCursor, PageCursor, Position, Since};
pub use replication::cell_codec;
pub use replication::cluster_mark::ClusterMark;
pub use replication::compact_vector::{CompactVector, HashedVector, InvalidCompactVector, Table};
pub use replication::frontier::Frontier;
pub use replication::hash::{short_hash, shorten};
pub use replication::leaf_id::LeafId;
pub use replication::leaf_rules::EVICTION_PREFIX;
pub use replication::pages::{CellName, EntityState, ListingPage, StatePage};
pub use replication::rejoin::{CellRewrite, EntityRange, Rejoin, RejoinKind, RewriteKind};
pub use replication::rejoin_builder::{MAX_REJOIN_BYTES, RejoinBuilder, RejoinCause};
pub use replication::{
    Claim, CommitRecord, Cursor, DeltaPage, EntityCells, IndexStep, Invalid, Op, Outcome,
    PartitionSummary, Root,
};
