//! The state of the handlers.

use std::sync::Arc;

use axum::extract::State;

use crate::Contacts;

/// Gives a handler the address book.
pub(super) type ContactsState = State<Arc<Contacts>>;
