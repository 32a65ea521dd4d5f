//! The shapes of the API: one type for each request and response.
//!
//! The server, the client and the API description all use them. They only hold data: the service
//! decides what the fields mean.
//!
//! This crate is not published yet, and `grapevine` on crates.io is another project. Depend on a
//! clone: `grapevine-api = { path = "../grapevine/clients/rust/api" }`.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod batch;
mod bundles;
mod card_data;
mod cluster;
mod conflicts;
mod contacts;
mod counters;
mod duplicates;
mod duration;
mod export;
mod hints;
mod import;
mod invalid_field;
mod kv;
mod layout;
mod leases;
mod live;
mod maps;
mod offline;
mod problem_kind;
mod recovery;
mod sets;
mod summary;
mod tokens;
mod topics;
mod trash;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use batch::{BatchBody, BatchResults, WriteBody, WriteResult};
pub use bundles::{BundleImported, BundleToken, ExportBody, FILE_KEY_HEADER, SKIP_DAMAGED_HEADER};
pub use card_data::{CardData, CardProperty};
pub use cluster::{
    Alarms, Blocker, Check, ClusterStatus, Converged, Divergence, GarbageCollection, Health,
    LeaveResult, LogLevel, Member, Namesakes, NodeStatus, RefusedPeer, Route,
};
pub use conflicts::{Conflict, ConflictCounts, FieldVersion};
pub use contacts::{
    AddressBody, ChangeKind, Contact, ContactBody, ContactChange, Email, EmailBody, Entry,
    FieldChange, NameParts, Phone, PhoneBody, Photo, PostalAddress, Url, UrlBody,
};
pub use counters::{Counter, Tally, TallyBody};
pub use duplicates::{ContactName, DuplicateReason, Duplicates};
pub use duration::{ApiDuration, InvalidDuration, Ttl};
pub use export::ExportFormat;
pub use grapevine_consistency::{InvalidWriteConcern, WriteConcern, session};
pub use hints::{Hint, Hinted, HintsSummary};
pub use import::{
    CardReport, CardStatus, ImportColumn, ImportCounts, ImportFile, ImportFileFormat, ImportInfo,
    ImportLine, ImportReport, ImportUndoReport, KeptContact, RejectedProperty,
};
pub use invalid_field::InvalidField;
pub use kv::{AddBody, KeyEntry, Number};
pub use layout::{
    ClusterLayout, KeyLocation, KeyReplica, LayoutBlock, MemberMoves, MemberPartitions,
    PartitionSize, RebalanceBody, RebalancePlan, Replacement, ShardingStatus,
};
pub use leases::{
    AcquireBody, BoundKey, DEFAULT_LEASE_TTL_S, Lease, LeaseState, OtherVoters, TokenBody,
    UnbindBody, UnbindReport, Voter, Voters, VotersBody,
};
pub use live::{Change, ChangesPage};
pub use maps::{FieldNumber, MapEntry};
pub use offline::{MergeBody, MergeResult, MergeResults, WinningEdit};
pub use problem_kind::ProblemKind;
pub use recovery::{
    MAX_RECOVERY_KEYS, RecoveryCounts, RecoveryKey, RecoveryOptions, RecoveryOutcome,
    RecoveryReport,
};
pub use sets::{MAX_MEMBERS_PER_WRITE, MembersBody, SetChange, SetEntry, SetPatch};
pub use summary::{ContactsSummary, GroupRename, GroupSize};
pub use tokens::{
    AccessRight, NewToken, RevokeAllBody, Ticket, TokenDraft, TokenInfo, TokenRights,
};
pub use topics::{Message, MessageBody, MessageOrder, RetentionBody, TopicSettings};
pub use trash::{RestoreBody, RestoreResult, TrashEntry, TrashPage};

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
