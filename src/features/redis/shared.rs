//! The limits and the state that all connections share.

use std::{sync::Arc, time::Duration};

use grapevine_config::NodeConfig;
use grapevine_server::{DrainTimes, RequestMemory, ResponseMemory};
use tokio::sync::Semaphore;

use super::{cursors::Cursors, decoder::CommandLimits, meter::Meter};

/// The maximum number of arguments of a command.
const MAX_ARGUMENTS: usize = 65_536;
/// What a command may have beside its largest argument.
const MORE_BYTES: usize = 64 * 1_024;

/// The configurable limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RedisLimits {
    /// What a client may send.
    pub commands: CommandLimits,
    /// How long the rest of a command may take to arrive.
    pub command_timeout: Duration,
    /// How the server shuts down.
    pub drain: DrainTimes,
    /// True if `FLUSHDB` and `FLUSHALL` are accepted.
    pub allows_flush: bool,
    /// True if `SET` is accepted with both `NX` and a TTL.
    pub allows_set_nx_ttl: bool,
}

impl From<&NodeConfig> for RedisLimits {
    fn from(config: &NodeConfig) -> Self {
        Self {
            commands: CommandLimits {
                arguments: MAX_ARGUMENTS,
                argument_bytes: config.max_body_bytes,
                command_bytes: config.max_body_bytes + MORE_BYTES,
            },
            command_timeout: Duration::from_millis(config.request_timeout_ms),
            drain: DrainTimes::from_ms(config.drain_notice_ms, config.drain_timeout_ms),
            allows_flush: config.redis_allow_flush,
            allows_set_nx_ttl: config.redis_allow_set_nx_ttl,
        }
    }
}

/// What all connections share.
pub(super) struct Shared {
    pub(super) limits: RedisLimits,
    pub(super) meter: Arc<Meter>,
    pub(super) response_memory: ResponseMemory,
    pub(super) anonymous_response_memory: ResponseMemory,
    pub(super) memory: RequestMemory,
    pub(super) cursors: Cursors,
    /// The long replies that are being made.
    pub(super) long_replies: Semaphore,
}
