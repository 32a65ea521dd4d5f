//! The operations that clients can ask of a node, with their rules, for every protocol.
//!
//! A protocol parses a request, calls the service and formats the result. Nothing here knows HTTP
//! or a status code.
//!
//! Writes are [`commands`], and reads begin in `reads`. `live` has the listeners, and `concern` waits
//! for copies. A cluster with a layout adds `sharding`, `hints` and [`rebalance`]. A feature plugs
//! in by the traits [`Feature`] and [`FeatureCommand`].

mod audit;
mod bundles;
mod caller;
mod calls;
pub mod cbor;
mod cluster;
pub mod commands;
mod concern;
mod conflicts;
mod data_view;
mod error;
mod features;
mod fencing;
mod hints;
mod idempotency;
mod limits;
mod live;
mod long_read;
mod maps;
mod metadata;
mod node_names;
mod offline;
mod page;
mod preconditions;
mod reader;
mod reads;
pub mod rebalance;
mod recovery;
#[allow(
    clippy::module_inception,
    reason = "the file is named after the type in it"
)]
mod service;
mod session;
mod sets;
mod sharding;
mod tag;
mod to_api;
mod token_rights;
mod tokens;
mod topics;
pub mod worker;
mod written;

pub use access::{AccessEnded, ClientAddress, RequestId, RequestSource};
pub use audit::AuditEntry;
pub use bundles::BundleImport;
pub use caller::{Caller, author};
pub use calls::ServiceCall;
pub use cluster::{Convergence, HealthCheck};
pub use commands::{
    Command, CommandPart, CommandWriter, CommitContext, CommitResult, CounterCommand, EditSource,
    FeatureCommand, FeatureReply, HintedChange, KvCommand, Lifetime, MAX_TTL_S, MapCommand,
    OfflineCommand, OtherPartitions, Outcome, PendingWrites, RecoverCommand, Replies, Reply,
    RequestContext, SetCommand, SharedCommits, TopicCommand, Write, WriteList, bytes_of,
    check_reply_size, delete_value, map_edit, message_tag, run_all, value_tag,
};
pub use concern::WriteTracker;
pub use data_view::DataView;
pub use error::{IDEMPOTENCY_KEY, ServiceError};
pub use features::{Feature, FeatureCollection, Features};
pub use fencing::checks::{check_lease, check_lease_text, read_holder};
pub use grapevine_access as access;
pub use grapevine_cluster::{
    calls::{Call, CallError, Endpoint, Handler},
    name_list,
};
pub use grapevine_positions::{
    ChangesRead, Checkpoints, CutView, PositionError, Positions, RequiredWrites, TombstoneRetention,
};
pub use hints::{HintFileError, Hints};
pub use idempotency::{IdempotencyKeys, RecordPlan, StableVectors};
pub use live::events::{ChangeItem, Changes, Event};
pub use live::feed::{Feed, ListenerPermit};
pub use live::filter::Filter;
pub use live::listener::Listener;
pub use long_read::long_read;
pub use maps::no_field;
pub use node_names::NodeNames;
pub use page::{MAX_PAGE_LIMIT, Page, PageBuilder, PageRequest};
pub use preconditions::{ListedTag, Preconditions, Tags};
pub use reader::Reader;
pub use reads::ViewSource;
pub use recovery::Recovery;
pub use service::{LeaseHook, Service, ServiceOptions};
pub use session::{Session, behind};
pub use sets::{SetCleanUp, first_members, read_set, sample_items, sample_members};
pub use sharding::{Capacity, CapacityCall, Coordinator, count_partitions};
pub use tag::Tag;

pub use metadata::{Metadata, MetadataItem};
pub use token_rights::grant_draft;
pub use written::{WriteReceipt, Writes};
