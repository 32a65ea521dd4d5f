//! The address book: contacts with search, history, trash, imports and exports.
//!
//! [`Contacts`] has the operations, on top of the service. `commands` change contacts, `search`
//! reads their index, `grammar` parses writes, `http` has the routes, and `hooks` is what the core
//! calls. The crate in `model/` is pure: it says what a contact is, and reads and writes vCards and
//! CSV. This crate exports all of it too.

pub mod commands;
mod export;
mod grammar;
mod group_names;
mod group_rename;
mod hooks;
#[cfg(feature = "http")]
pub mod http;
mod import;
mod lists;
mod merges;
mod reads;
pub mod search;
mod service;
mod trash_list;

pub use commands::{ContactCommand, ContactReply, photo_tag};
pub use export::Export;
pub use grapevine_contacts_model::*;
pub use group_names::ContactGroupNameWorker;
pub use hooks::FEATURE;
pub use import::{Import, ImportError, ImportFormat, ImportOptions, ImportPermit};
pub use lists::ContactsRequest;
pub use service::Contacts;
pub use trash_list::TrashSelection;
