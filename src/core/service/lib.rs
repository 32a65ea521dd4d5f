//! The operations that clients can ask of a node, with their rules, for every protocol.
//!
//! A protocol parses a request, calls the service and formats the result. Nothing here knows HTTP
//! or a status code.
//!
//! * `service` puts the parts together. Each part uses `local_node`.
//! * `request` has the caller and the session that come with each operation.
//! * `write` and `read` have the steps that all writes and all reads share.
//! * `data` has the rules of each collection, `offline` merges the edits of offline clients, and
//!   `fencing` checks the writes under a lease.
//! * `files` reads whole files, and deletes unused ones.
//! * `quota` limits the space of each user.
//! * `schemas` checks records against the JSON Schemas that admins store.
//! * `live` sends changes to listeners.
//! * `admin` has the operations on members, access tokens and backups.
//! * `sharding` forwards requests in a cluster with a layout, by `calls` to other nodes.
//!
//! A feature plugs in by the traits [`Feature`] and [`FeatureCommand`].

mod admin;
mod audit;
mod calls;
pub mod cbor;
mod data;
mod error;
mod features;
mod fencing;
mod files;
mod live;
mod local_node;
mod offline;
mod quota;
mod read;
mod request;
mod schemas;
#[allow(
    clippy::module_inception,
    reason = "the file is named after the type in it"
)]
mod service;
mod sharding;
pub mod worker;
pub mod write;

pub use access::{AccessEnded, ClientAddress, RequestId, RequestSource};
pub use admin::bundles::BundleImport;
pub use admin::cluster::{Convergence, HealthCheck};
pub use admin::recovery::Recovery;
pub use admin::recovery::command::RecoverCommand;
pub use admin::{Backups, Bundles, Invitations, SchemaAdmin, SecretRotation, Tokens, UserRules};
pub use audit::AuditEntry;
pub use calls::{Calls, ServiceCall};
pub use data::maps::query::MapQuery;
pub use data::node_names::NodeNames;
pub use data::sets::commands as set_commands;
pub use data::sets::{SetCleanUp, first_members, read_set, sample_items, sample_members};
pub use data::{
    counters::CounterCommand,
    kv::{KvCommand, delete as delete_value, value_tag},
    lifetime::{Lifetime, MAX_TTL_S},
    maps::commands::MapCommand,
    sets::commands::SetCommand,
    topics::{
        commands::{TopicCommand, message_tag},
        posts::Posts,
    },
};
pub use error::{IDEMPOTENCY_KEY, ServiceError};
pub use features::{Feature, FeatureCollection, Features};
pub use fencing::checks::{check_lease, check_lease_text, read_holder};
pub use files::content::FileContent;
pub use grapevine_access as access;
pub use grapevine_cluster::{
    calls::{Call, CallError, Endpoint, Handler, PeerInfo},
    name_list,
};
pub use grapevine_positions::{
    ChangesRead, Checkpoints, CutView, PositionError, Positions, RequiredWrites, TombstoneRetention,
};
pub use live::events::{ChangeItem, Changes, Event};
pub use live::feed::{Feed, ListenerPermit};
pub use live::filter::Filter;
pub use live::listener::Listener;
pub use live::pages::ChangesRequest;
pub use local_node::LocalNode;
pub use offline::command::{EditSource, OfflineCommand, PreparedEdit};
pub use offline::parse::{EntityOperation, count_edit_targets};
pub use offline::signer::VersionSigner;
pub use quota::{Quotas, check::RequestQuotas, limits::QuotaLimits};
pub use read::begin::ViewSource;
pub use read::data_view::DataView;
pub use read::page::{MAX_PAGE_LIMIT, Page, PageBuilder, PageRequest};
pub use read::reader::Reader;
pub use request::caller::{Caller, author};
pub use request::preconditions::{ListedTag, Preconditions, Tags};
pub use request::session::{Session, Sessions, behind};
pub use request::tag::Tag;
pub use schemas::{cache::RecordSchemas, judge::RecordJudge};
pub use service::{LeaseHook, Service, ServiceOptions};
pub use sharding::hints::{HintFileError, Hints};
pub use sharding::rebalance;
pub use sharding::{Capacity, CapacityCall, Coordinator, count_partitions};
pub use write::concern::{Confirmations, WriteTracker};
pub use write::idempotency::{IdempotencyKeys, RecordPlan, StableVectors};
pub use write::map_fields::MapFields;
pub use write::{
    Command, CommandPart, CommandWriter, CommitContext, CommitResult, FeatureCommand, FeatureReply,
    HintedChange, OtherPartitions, Outcome, PendingWrites, Replies, Reply, RequestContext,
    SharedCommits, Write, WriteList, bytes_of, check_reply_size, run_all,
};

pub use admin::metadata::{Metadata, MetadataItem};
pub use admin::token_rights::grant_draft;
pub use write::receipt::{WriteReceipt, Writes};
