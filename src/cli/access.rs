//! The commands for certificates, cluster secrets, access tokens and users.

pub(crate) mod cert;
mod rotate;
pub(crate) mod secret;
pub(crate) mod token;
pub(crate) mod users;
