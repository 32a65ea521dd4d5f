//! Loads the secrets, keys and tokens that decide who gets in, and logs their changes.

pub(crate) mod certificate;
pub(crate) mod first_token;
pub(crate) mod issuer_keys;
pub(crate) mod peer_audit;
pub(crate) mod secret_file;
pub(crate) mod standalone;
