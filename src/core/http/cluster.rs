//! `/v1/cluster`, health checks, metrics and the log level.

pub(super) mod health;
pub(super) mod hints;
pub(super) mod invitations;
pub(super) mod layout;
pub(super) mod log_level;
pub(super) mod members;
pub(super) mod metrics;
