//! The commands for certificates, cluster secrets, access tokens and users.

pub(crate) mod cert;
pub(crate) mod secret;
pub(crate) mod token;
pub(crate) mod users;
