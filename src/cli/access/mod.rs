//! The commands for certificates, cluster secrets and access tokens.

pub(crate) mod cert;
pub(crate) mod secret;
pub(crate) mod token;
