//! The operations for operators: the cluster, access tokens, bundles and dumps.

pub(crate) mod bundle;
pub(crate) mod cluster;
pub(crate) mod dump;
pub(crate) mod schemas;
pub(crate) mod tokens;
pub(crate) mod users;
