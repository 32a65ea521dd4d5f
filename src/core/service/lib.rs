//! The operations that clients can ask of a node, with their rules, for every protocol.
//!
//! A protocol parses a request, calls the service and formats the result. Nothing here knows HTTP
//! or a status code.

mod address_book;
mod audit;
mod bundles;
mod caller;
mod cluster;
mod commands;
mod concern;
mod data_view;
mod error;
mod fair_semaphore;
mod fencing;
mod flush;
mod hints;
mod live;
mod long_read;
mod maps;
mod offline;
mod page;
mod preconditions;
mod reader;
mod recovery;
mod request;
pub mod search;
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
mod tokens;
mod topics;
mod waiters;
mod written;

pub use access::AccessEnded;
pub use address_book::card_reading::{CardEvent, Cards, CardsRequest, RenderCard};
pub use address_book::cards::{AddressBook, CardWritten};
pub use address_book::export::Export;
pub use address_book::import::{Import, ImportError, ImportFormat, ImportPermit};
pub use address_book::lists::ContactsRequest;
pub use address_book::served_card::ServedCard;
pub use address_book::trash::TrashSelection;
pub use audit::AuditEntry;
pub use bundles::BundleImport;
pub use caller::Caller;
pub use cluster::{Convergence, HealthCheck};
pub use commands::{
    CardCommand, Command, ContactCommand, ContactStep, CounterCommand, ExpiryCondition,
    ImportedCard, KeyOperation, KeyQuery, KeyReply, KeyType, KeysCommand, KvCommand, MAX_TTL_S,
    MapCommand, OfflineCommand, RecoverCommand, Replies, Reply, SetCommand, SetOperation,
    TopicCommand, Write, message_tag, photo_tag, value_tag,
};
pub use concern::WriteTracker;
pub(crate) use data_view::{DataView, ViewSource};
pub use error::{IDEMPOTENCY_KEY, ServiceError};
pub use fencing::{LeaseHook, check_lease, check_lease_text};
pub use grapevine_access as access;
pub use grapevine_positions::{
    ChangesRead, Checkpoints, CutView, PositionError, Positions, RequiredWrites, TombstoneRetention,
};
pub use hints::{HintFileError, Hints};
pub use live::events::{ChangeItem, Changes, Event};
pub use live::feed::{Feed, ListenerPermit};
pub use live::filter::Filter;
pub use live::listener::Listener;
pub use live::subscribers::{Subject, SubscriberGuard, Subscribers};
pub use long_read::long_read;
pub use maps::no_field;
pub use page::{MAX_PAGE_LIMIT, Page, PageRequest};
pub(crate) use page::{MAX_SCANNED_PER_PAGE, PageBuilder};
pub use preconditions::{ListedTag, Preconditions, Tags};
pub use reader::Reader;
pub use recovery::Recovery;
pub use request::{ClientAddress, RequestId, RequestSource};
pub use service::{Service, ServiceOptions};
pub use session::{Session, behind};
pub use sets::SetCleanUp;
pub use tag::Tag;

pub use written::{WriteReceipt, Writes};
