//! A typed HTTP client for a Grapevine cluster. It can use any of the nodes.
//!
//! This crate is not published yet, and `grapevine` on crates.io is another project. Depend on a
//! clone: `grapevine-client = { path = "../grapevine/clients/rust/client" }`.
//!
// The example needs a node, so the crate `grapevine` runs it.
#![cfg_attr(not(doctest), doc = include_str!("example.md"))]
//!
//! If a node is down, the client asks the next one. It retries only requests that are safe to
//! repeat: reads, idempotent writes, and POSTs with an idempotency key, which it creates itself.
//! For all other writes, the error says whether the write may have happened. The client sends a
//! session token, so that it reads its own writes from every node, and its writes to a key keep
//! their order.
//!
//! If the only node with the last writes is gone, requests fail with [`ProblemKind::Behind`] and
//! write nothing. To continue without those writes, call [`Client::new_session`] with `None`.
//!
//! If a node is frozen, reads and writes with an idempotency key go to another one after about two
//! seconds, and so do all later requests. Any other write that it has got waits for
//! [`ClientOptions::response_timeout`], because the node may wake up and make it after a newer one.
//!
//! # Cancellation
//!
//! You can drop any future, for example in `select!` or after a timeout, and the client keeps
//! working. A future that is *cancel safe* then has had no effect, and loses nothing. A cancelled
//! write may still happen, and the session may not include it.

#![warn(clippy::missing_errors_doc)]

mod address_book;
mod admin;
#[allow(
    clippy::module_inception,
    reason = "the noun of the file is the client"
)]
mod client;
mod connection;
mod data;
mod error;
mod feed;
mod list;
mod options;
mod problem;
mod record_locks;
mod table;
mod tls_error;

pub use address_book::contacts::{Contacts, PhotoBytes};
pub use address_book::import::ContactsFile;
pub use address_book::trash::Trash;
pub use admin::bundle::Bundles;
pub use admin::cluster::{Cluster, Convergence};
pub use admin::dump::RawData;
pub use admin::schemas::Schemas;
pub use admin::tokens::Tokens;
pub use admin::users::Users;
pub use client::Client;
pub use connection::address::NodeAddress;
pub use connection::call::{Condition, Tagged};
#[doc(hidden)]
pub use connection::trust::tls_config;
pub use data::batch::{MAX_BATCH, WriteResult};
pub use data::counters::{Counter, Counters, Tally};
pub use data::files::Files;
pub use data::kv::{KeyEntry, KeyValues, Number, Value};
pub use data::leases::{Leadership, Lease, LeaseState, Leases, Voters, VotersBody};
pub use data::maps::{FieldNumber, Fields, MapEntry, MapQuery, Maps, Operator, Where};
pub use data::offline::{ChangesQuery, edit_group};
pub use data::sets::{SetChange, SetEntry, Sets};
pub use data::topics::{Change, Message, MessageBody, TopicSettings, Topics};
pub use error::ClientError;
pub use feed::Feed;
pub use grapevine_api::{
    AccessRight, ApiDuration, BackupStatus, BoundKey, BundleCounts, BundleImported, CardReport,
    CardStatus, ChangesPage, ClusterLayout, ClusterStatus, ContactName, DuplicateReason,
    Duplicates, EditBody, EditOptions, ExportFormat, FileInfo, Hint, Hinted, HintsSummary,
    ImportColumn, ImportCounts, ImportFile, ImportFileFormat, ImportInfo, ImportReport,
    ImportUndoReport, IndexStatus, InvalidRecord, InvitationDraft, InvitationInfo, InvitedNode,
    KeptContact, KeyLocation, KeyReplica, LayoutBlock, LeafScope, LockOutReport, Member,
    MemberMoves, MemberPartitions, MergeResult, NewInvitation, NewToken, NodeStatus, PartitionSize,
    PrefixInfo, PruneFilesBody, PruneFilesReport, PurgeBody, PurgeReport, RebalanceBody,
    RebalancePlan, RecoveryCounts, RecoveryKey, RecoveryOptions, RecoveryOutcome, RecoveryReport,
    RejectedProperty, Replacement, RestoreResult, Route, RuleReport, SchemaEntry, SchemaError,
    ScopeBody, ShardingStatus, TokenDraft, TokenInfo, TokenRights, TrashEntry, Ttl, UnbindBody,
    UnbindReport, UserInfo, UsersReport, WinningEdit, WriteBody, WriteConcern, WritePrefixesBody,
    WritePrefixesReport,
};
pub use list::List;
pub use options::{ClientOptions, MAX_NODES};
pub use problem::{Problem, ProblemKind};
pub use table::{Record, RecordChange, Table};
#[doc(hidden)]
pub use tls_error::explain_tls_error;

pub use grapevine_api::{
    AddressBody, ChangeKind, Conflict, Contact, ContactBody, ContactChange, Email, EmailBody,
    FieldChange, FieldVersion, NameParts, Phone, PhoneBody, Photo, PostalAddress, Url, UrlBody,
};
