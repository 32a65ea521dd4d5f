//! The types for operators: the cluster, its layout, access tokens, bundles and backups.

pub(crate) mod bundles;
pub(crate) mod cluster;
pub(crate) mod hints;
pub(crate) mod invitations;
pub(crate) mod layout;
pub(crate) mod recovery;
pub(crate) mod schemas;
pub(crate) mod secret;
pub(crate) mod tokens;
pub(crate) mod users;
