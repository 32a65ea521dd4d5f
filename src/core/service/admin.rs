//! The operations of admins: members, access tokens, backups and dumps.

pub(crate) mod backup_log;
mod backups;
pub(crate) mod bundles;
pub(crate) mod cluster;
mod invitation_terms;
mod invitations;
mod leaf_bundles;
pub(crate) mod metadata;
pub(crate) mod purge;
pub(crate) mod recovery;
mod schemas;
pub(crate) mod secret_rotation;
pub(crate) mod token_rights;
mod tokens;
mod users;
