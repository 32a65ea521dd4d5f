//! The operations of admins: members, access tokens, backups and dumps.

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

pub use self::{
    backups::Backups, bundles::Bundles, invitations::Invitations, schemas::SchemaAdmin,
    secret_rotation::SecretRotation, tokens::Tokens, users::UserRules,
};
