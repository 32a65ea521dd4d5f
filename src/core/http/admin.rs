//! The handlers for access tokens, backups, dumps and other work of admins.

pub(crate) mod bundle;
pub(crate) mod metadata;
pub(crate) mod recovery;
pub(crate) mod schemas;
pub(crate) mod secret;
pub(crate) mod tokens;
pub(crate) mod unbind;
pub(crate) mod users;
