//! The types of the stored data: collections, partitions, and the messages between replicas.
//!
//! `counter`, `kv`, `topic` and `message` are typed views of [`grapevine_crdt::raw::Entity`]. These
//! modules know nothing of storage, the network or HTTP, and get the time as an argument.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod address;
mod attributes;
mod bearer;
mod channel;
mod cluster_mark;
mod collection;
mod condition;
pub mod conflict;
pub mod counter;
mod exact_json;
mod expiry_index;
mod family_size;
mod feature_set;
mod fencing;
mod garbage_kind;
mod grant;
mod grant_id;
mod hash;
mod idempotency;
mod index_rules;
mod instant;
mod key_counts;
mod key_ranges;
pub mod kv;
mod layout;
pub mod map;
mod message;
mod message_id;
mod number;
pub mod offline_edit;
mod partition;
mod partition_set;
mod placement;
mod positions;
mod presence;
mod recovery_filter;
mod register;
mod replication;
mod right_template;
mod role;
mod schema;
mod scope;
pub mod set;
mod token_epoch;
mod topic;
mod trim;

pub use address::{EntityId, InvalidKey, MAX_KEY_BYTES};
pub use attributes::{
    Attributes, DELETION_PREFIX, Difference, difference, merged, visible_attributes,
};
pub use bearer::{Bearer, SECRET_BYTES};
pub use channel::{Channel, InvalidChannel};
pub use cluster_mark::ClusterMark;
pub use collection::{Collection, CollectionRules, Deletions, FAMILY_SEPARATOR, Partitioning};
pub use condition::Condition;
pub use counter::Direction;
pub use exact_json::{InexactJson, check_exact_json};
pub use expiry_index::ExpiryRow;
pub use family_size::{FamilySize, Generations, generations};
pub use feature_set::{FeatureName, FeatureSet};
pub use fencing::{HolderRecord, TOKEN_LIMIT, UnbindRules};
pub use garbage_kind::GarbageKind;
pub use grant::{FIRST_TOKEN_NAME, Grant, GrantDraft, InvalidGrant, closed_id, closing, is_closed};
pub use grant_id::GrantId;
pub use grapevine_consistency::WriteConcern;
pub use grapevine_consistency::session::token_text::InvalidOpaqueToken;
pub use grapevine_consistency::session::{
    MAX_SESSION_TOKEN_BYTES, Moment, PARTITIONS, PartitionId, SessionToken,
};
pub use grapevine_crdt::raw::Origin;
pub use hash::{short_hash, shorten};
pub use idempotency::{
    CountKey, DuplicateRow, IdempotencyKey, IdempotencyRecord, ObsoleteRecords, RecordPool,
    RecordedCount, RequestRow,
};
pub use index_rules::IndexRules;
pub use instant::{read_instant, rfc3339};
pub use key_counts::{KEY_COLLECTIONS, KeyCounts};
pub use key_ranges::KeyRanges;
pub use kv::kv_json;
pub use layout::{Layout, LayoutId, LayoutMember, StoredLayout};
pub use message::{InvalidMessage, MessageDraft, PostRecord};
pub use message_id::MessageId;
pub use offline_edit::{
    EditOutcome, MergeContext, OfflineEdit, OfflineOperation, ReadOperation, WinningEdit,
};
pub use partition::{DamagedEntities, MAX_VECTOR_ENTRIES, PartitionState, root_term, vector_term};
pub use partition_set::PartitionSet;
pub use placement::{MAX_LAYOUT_MEMBERS, MAX_REPLICATION_FACTOR, PlacementError, PlacementLimits};
pub use positions::checkpoint::{
    Checkpoint, CheckpointKey, CheckpointRetention, Horizon, StoredWrites, remove_checkpoint,
};
pub use positions::cut::{Cut, MAX_CUT_BYTES};
pub use positions::entity_version::EntityVersion;
pub use positions::position::{LogCursor, PageCursor, Position, Since};
pub use presence::{Inventory, Presence, ReleaseCondition, Transition};
pub use recovery_filter::{RecoveryFilter, UnknownCollection};
pub use register::register_cell;
pub use replication::compact_vector::{CompactVector, HashedVector, InvalidCompactVector, Table};
pub use replication::frontier::Frontier;
pub use replication::pages::{CellName, EntityState, ListingPage, StatePage};
pub use replication::rejoin::{CellRewrite, Rejoin, RewriteKind};
pub use replication::rejoin_builder::{MAX_REJOIN_BYTES, RejoinBuilder, RejoinCause};
pub use replication::{
    Claim, CommitRecord, Cursor, DeltaPage, EntityCells, Invalid, Op, Outcome, PartitionSummary,
    Root,
};
pub use right_template::RightTemplate;
pub use role::Role;
pub use schema::{Hooks, Schema};
pub use scope::{Limit, MAX_RIGHTS, Right, Scope};
pub use token_epoch::AccessTokenEpoch;
pub use topic::{InvalidTopic, Retention, Topic, TopicEntity, read_topic_key};
pub use trim::{MAX_CONFLICT_AGE_MS, MAX_CONFLICTS_PER_FIELD, trim};
