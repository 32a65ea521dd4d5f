//! The commands that change contacts.
//!
//! `command` lists them, and `run` makes their cells. Every write passes the `writer`, which keeps
//! `groups`, merges and authors consistent with it.

mod command;
mod common;
mod groups;
mod imports;
mod merges;
mod prepared;
mod run;
mod steps;
mod trash;
mod writer;

pub use command::{ContactCommand, membership_writes};
pub use common::{ContactReply, contact_id, deleted, region, stamp};
pub(crate) use common::{no_contact, no_photo};
pub(crate) use groups::{assign_groups_at, former_names_since};
pub use groups::{assign_stale_groups, hide_deleted_groups};
pub(crate) use imports::ImportedCard;
pub(crate) use merges::{OtherContact, no_other};
pub use run::photo_tag;
pub use writer::ContactWriter;
