//! `CardDAV`: the address book for phones and mail programs.
//!
//! Such a program reads and writes whole cards. `Client` has the operations on cards, on top of
//! the address book, `command` has their writes, and [`http`] speaks the protocol.
//! How the edit of a card merges is a rule of
//! contacts: see [`grapevine_contacts::cards`].
//!
//! The library `dav-server` 0.11 does not fit. It has no `sync-collection`, and rejects a stale
//! edit before we could merge it.

mod card_reading;
mod cards;
mod command;
mod group_cards;
pub mod http;
mod served_card;
mod service;

pub use command::FEATURE;
pub use service::CardDav;
