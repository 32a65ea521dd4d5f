//! The units in which commands give a lifetime or a deadline.

use grapevine_service::MAX_TTL_S;

use crate::protocol::{decoder::integer, reply::RedisError};

/// How a command says when a key expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Seconds,
    Milliseconds,
    AtSecond,
    AtMillisecond,
}

impl Unit {
    pub(crate) fn read(option: &[u8]) -> Option<Self> {
        match option.to_ascii_lowercase().as_slice() {
            b"ex" => Some(Self::Seconds),
            b"px" => Some(Self::Milliseconds),
            b"exat" => Some(Self::AtSecond),
            b"pxat" => Some(Self::AtMillisecond),
            _ => None,
        }
    }

    /// Returns the time that `amount` means, in milliseconds since 1970. It may be in the past.
    pub(crate) fn time(self, amount: &[u8], now_ms: u64, command: &str) -> Result<u64, RedisError> {
        let amount = integer(amount).ok_or(RedisError::NO_INTEGER)?;
        let ms = match self {
            Self::Seconds | Self::AtSecond => amount.checked_mul(1_000),
            Self::Milliseconds | Self::AtMillisecond => Some(amount),
        };
        let now = i64::try_from(now_ms).unwrap_or(i64::MAX);
        let time = match self {
            Self::Seconds | Self::Milliseconds => ms.and_then(|ms| now.checked_add(ms)),
            Self::AtSecond | Self::AtMillisecond => ms,
        };
        let time = time.map(|time| u64::try_from(time).unwrap_or(0));
        let latest = now_ms.saturating_add(MAX_TTL_S * 1_000);
        match time {
            Some(time) if time <= latest => Ok(time),
            Some(_) => Err(invalid_time(command).into_refusal()),
            None => Err(invalid_time(command)),
        }
    }

    /// The same for a new value, which must not begin with a TTL of zero or less.
    pub(crate) fn limit(
        self,
        amount: &[u8],
        now_ms: u64,
        command: &str,
    ) -> Result<u64, RedisError> {
        match integer(amount) {
            Some(..=0) => Err(invalid_time(command)),
            _ => self.time(amount, now_ms, command),
        }
    }
}

fn invalid_time(command: &str) -> RedisError {
    format!("ERR invalid expire time in '{command}' command").into()
}
