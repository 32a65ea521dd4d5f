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
//! You can drop any future, for example in `select!` or after a timeout, and the client keeps working.
//! A future that is *cancel safe* then has had no effect, and loses nothing. A cancelled write may
//! still happen, and the session may not include it.

#![warn(clippy::missing_errors_doc)]

mod address;
mod batch;
mod body;
mod bundle;
mod call;
#[allow(
    clippy::module_inception,
    reason = "the noun of the file is the client"
)]
mod client;
mod cluster;
mod contacts;
mod counters;
mod deadline;
mod dump;
mod error;
mod failover;
mod feed;
mod import;
mod kv;
mod leases;
mod list;
mod maps;
mod options;
mod problem;
mod record_locks;
mod retry;
mod session;
mod sets;
mod table;
mod tokens;
mod topics;
mod transport;
mod trash;
mod trust;

pub use address::NodeAddress;
pub use batch::{MAX_BATCH, WriteResult};
pub use bundle::Bundles;
pub use call::{Condition, Tagged};
pub use client::Client;
pub use cluster::{Cluster, Convergence};
pub use contacts::{Contacts, PhotoBytes};
pub use counters::{Counter, Counters, Tally};
pub use dump::RawData;
pub use error::ClientError;
pub use feed::Feed;
pub use grapevine_api::{
    AccessRight, ApiDuration, BoundKey, BundleImported, CardReport, CardStatus, ClusterLayout,
    ClusterStatus, ContactName, DuplicateReason, Duplicates, ExportFormat, Hint, Hinted,
    HintsSummary, ImportColumn, ImportCounts, ImportFile, ImportFileFormat, ImportInfo,
    ImportReport, ImportUndoReport, KeptContact, KeyLocation, KeyReplica, LayoutBlock, Member,
    MemberMoves, MemberPartitions, NewToken, NodeStatus, PartitionSize, RebalanceBody,
    RebalancePlan, RecoveryCounts, RecoveryKey, RecoveryOptions, RecoveryOutcome, RecoveryReport,
    RejectedProperty, Replacement, RestoreResult, Route, ShardingStatus, TokenDraft, TokenInfo,
    TokenRights, TrashEntry, Ttl, UnbindBody, UnbindReport, WriteConcern,
};
pub use import::ContactsFile;
pub use kv::{KeyEntry, KeyValues, Number, Value};
pub use leases::{Leadership, Lease, LeaseState, Leases, Voters, VotersBody};
pub use list::List;
pub use maps::{FieldNumber, Fields, MapEntry, Maps};
pub use options::{ClientOptions, MAX_NODES};
pub use problem::{Problem, ProblemKind};
pub use sets::{SetChange, SetEntry, Sets};
pub use table::{Record, RecordChange, Table};
pub use tokens::Tokens;
pub use topics::{Change, Message, MessageBody, TopicSettings, Topics};
pub use trash::Trash;

pub use grapevine_api::{
    AddressBody, ChangeKind, Conflict, Contact, ContactBody, ContactChange, Email, EmailBody,
    FieldChange, FieldVersion, NameParts, Phone, PhoneBody, Photo, PostalAddress, Url, UrlBody,
};
