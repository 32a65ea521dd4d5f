//! A typed HTTP client for a Grapevine cluster. It can use any of the nodes.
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
//! ```no_run
//! use grapevine_client::{ClientOptions, ContactBody};
//!
//! # async fn example() -> Result<(), grapevine_client::ClientError> {
//! let client = ClientOptions::default()
//!     .node("http://127.0.0.1:7801")?
//!     .node("http://127.0.0.1:7802")?
//!     .connect()?;
//! let ada = ContactBody { name: Some("Ada Byron".to_owned()), ..ContactBody::default() };
//! let ada = client.contacts().create(&ada).await?;
//! println!("{} is {}", ada.name, ada.id);
//! # Ok(())
//! # }
//! ```
//!
//! This crate does not know how a node works. It uses only the shapes of the API.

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
mod contact;
mod contacts;
mod counters;
mod deadline;
mod dump;
mod error;
mod feed;
mod import;
mod kv;
mod leases;
mod list;
mod maps;
mod options;
mod problem;
mod retry;
mod session;
mod sets;
mod tokens;
mod topics;
mod trash;
mod trust;

pub use address::NodeAddress;
pub use batch::{MAX_BATCH, WriteResult};
pub use bundle::Bundles;
pub use call::{Condition, Tagged};
pub use client::Client;
pub use cluster::{Cluster, Convergence};
pub use contact::PhotoBytes;
pub use contacts::Contacts;
pub use counters::{Counter, Counters, Tally};
pub use dump::RawData;
pub use error::ClientError;
pub use feed::Feed;
pub use grapevine_api::{
    BoundKey, BundleImported, CardReport, CardStatus, ClusterLayout, ClusterStatus, ContactName,
    DuplicateReason, Duplicates, ExportFormat, Hint, Hinted, HintsSummary, ImportCounts,
    ImportReport, LayoutBlock, Member, MemberMoves, MemberPartitions, NewToken, NodeStatus,
    RebalanceBody, RebalancePlan, RecoveryCounts, RecoveryKey, RecoveryOptions, RecoveryOutcome,
    RecoveryReport, RejectedProperty, RestoreResult, Route, ShardingStatus, TokenDraft, TokenInfo,
    TokenRights, TrashEntry, UnbindBody, UnbindReport, WriteConcern,
};
pub use import::ContactsFile;
pub use kv::{KeyEntry, KeyValues, Number, Value};
pub use leases::{Leadership, Lease, LeaseState, Leases, Voters, VotersBody};
pub use list::List;
pub use maps::{FieldNumber, Fields, LostField, MapEntry, Maps};
pub use options::{ClientOptions, MAX_NODES};
pub use problem::{Problem, ProblemKind};
pub use sets::{SetChange, SetEntry, Sets};
pub use tokens::Tokens;
pub use topics::{Change, Message, MessageBody, Topics};
pub use trash::Trash;

pub use grapevine_api::{
    AddressBody, ChangeKind, Conflict, Contact, ContactBody, ContactChange, Email, EmailBody,
    FieldChange, FieldVersion, NameParts, Phone, PhoneBody, Photo, PostalAddress, Url, UrlBody,
};
