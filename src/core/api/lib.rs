//! The shapes of the API: one type for each request and response.
//!
//! The server, the client and the API description all use them. They only hold data: the service
//! decides what the fields mean.
//!
//! This crate is not published yet, and `grapevine` on crates.io is another project. Depend on a
//! clone: `grapevine-api = { path = "../grapevine/src/core/api" }`.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod address_book;
mod admin;
mod data;
mod duration;
mod invalid_field;
mod problem_kind;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use address_book::card_data::{CardData, CardProperty};
pub use address_book::contacts::{
    AddressBody, ChangeKind, Contact, ContactBody, ContactChange, Email, EmailBody, Entry,
    FieldChange, NameParts, Phone, PhoneBody, Photo, PostalAddress, Url, UrlBody,
};
pub use address_book::duplicates::{ContactName, DuplicateReason, Duplicates};
pub use address_book::export::ExportFormat;
pub use address_book::import::{
    CardReport, CardStatus, ImportColumn, ImportCounts, ImportFile, ImportFileFormat, ImportInfo,
    ImportLine, ImportReport, ImportUndoReport, KeptContact, RejectedProperty,
};
pub use address_book::summary::{ContactsSummary, GroupRename, GroupSize};
pub use address_book::trash::{RestoreBody, RestoreResult, TrashEntry, TrashPage};
pub use admin::bundles::{
    BackupStatus, BundleCounts, BundleImported, BundleToken, ExportBody, FILE_KEY_HEADER,
    SKIP_DAMAGED_HEADER,
};
pub use admin::cluster::{
    Absence, Alarms, Blocker, Check, ClusterStatus, Converged, Divergence, GarbageCollection,
    Health, LeaveResult, LogLevel, Member, Namesakes, NodeStatus, RefusedPeer, ReplicaInfo, Route,
};
pub use admin::hints::{Hint, Hinted, HintsSummary};
pub use admin::invitations::{
    InvitationDraft, InvitationInfo, InvitedNode, LeafScope, LockOutReport, NewInvitation,
    ScopeBody, WritePrefixesBody, WritePrefixesReport,
};
pub use admin::layout::{
    ClusterLayout, KeyLocation, KeyReplica, LayoutBlock, MemberMoves, MemberPartitions,
    PartitionSize, RebalanceBody, RebalancePlan, Replacement, ShardingStatus,
};
pub use admin::recovery::{
    MAX_RECOVERY_KEYS, RecoveryCounts, RecoveryKey, RecoveryOptions, RecoveryOutcome,
    RecoveryReport,
};
pub use admin::schemas::{IndexStatus, InvalidRecord, SchemaEntry, SchemaError};
pub use admin::secret::{RotationBlocker, RotationBody, RotationProgress};
pub use admin::tokens::{
    AccessRight, NewToken, RevokeAllBody, Ticket, TokenDraft, TokenInfo, TokenRights,
};
pub use admin::users::{
    BlockBody, PrefixInfo, PurgeBody, PurgeReport, QuotaBody, RuleReport, UserInfo, UsersReport,
};
pub use data::batch::{BatchBody, BatchResults, RETRY_KEY_PREFIX, WriteBody, WriteResult};
pub use data::conflicts::{Conflict, ConflictCounts, FieldVersion};
pub use data::counters::{Counter, Tally, TallyBody};
pub use data::files::{FileInfo, PruneFilesBody, PruneFilesReport};
pub use data::filter::{Operator, Where};
pub use data::kv::{AddBody, KeyEntry, Number};
pub use data::leases::{
    AcquireBody, BoundKey, DEFAULT_LEASE_TTL_S, Lease, LeaseState, OtherVoters, TokenBody,
    UnbindBody, UnbindReport, Voter, Voters, VotersBody,
};
pub use data::live::{Change, ChangesPage, EntityClock, FolderAccess};
pub use data::maps::{FieldNumber, MapEntry, MapPage};
pub use data::offline::{
    EditBody, EditOptions, MergeBody, MergeResult, MergeResults, VERSION_HEADER, WinningEdit,
};
pub use data::sets::{MAX_MEMBERS_PER_WRITE, MembersBody, SetChange, SetEntry, SetPatch};
pub use data::topics::{Message, MessageBody, MessageOrder, RetentionBody, TopicSettings};
pub use duration::{ApiDuration, InvalidDuration, Ttl};
pub use grapevine_consistency::{InvalidWriteConcern, WriteConcern, session};
pub use invalid_field::InvalidField;
pub use problem_kind::ProblemKind;

/// A page of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Page<T> {
    /// The items of this page. An empty page may have a next page.
    pub items: Vec<T>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// No body, or an empty object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Nothing {}
