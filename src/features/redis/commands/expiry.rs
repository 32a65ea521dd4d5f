//! Commands that read or change the time at which a key expires.

use bytes::Bytes;

use super::keys::{PlanResult, count, first, one, read, two, value};
use crate::{
    commands::time_unit::Unit,
    connection::{client::Client, pipeline::Replies},
    keyspace::{ExpiryCondition, KeyOperation, KeyQuery, KeyReply},
    protocol::reply::{RedisError, Reply},
};

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`.
pub(crate) fn getex(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let expire = match &arguments[2..] {
        [] => return one(&arguments[1], value(), first),
        [option] if option.eq_ignore_ascii_case(b"persist") => PERSIST,
        [unit, amount] => {
            let unit = Unit::read(unit).ok_or(RedisError::SYNTAX)?;
            let expires_ms = unit.limit(amount, client.service.local.now_ms(), "getex")?;
            KeyOperation::Expire {
                expires_ms: Some(expires_ms),
                only_if: ExpiryCondition::Always,
            }
        }
        _ => return Err(RedisError::SYNTAX),
    };
    two(&arguments[1], [value(), expire], first)
}

/// `EXPIRE key seconds [NX | XX | GT | LT]`, and its forms with milliseconds and with a time.
pub(crate) fn expire(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let name = arguments[0].to_ascii_lowercase();
    let (name, unit) = match name.as_slice() {
        b"expire" => ("expire", Unit::Seconds),
        b"pexpire" => ("pexpire", Unit::Milliseconds),
        b"expireat" => ("expireat", Unit::AtSecond),
        _ => ("pexpireat", Unit::AtMillisecond),
    };
    let only_if = condition(&arguments[3..])?;
    let expires_ms = unit.time(&arguments[2], client.service.local.now_ms(), name)?;
    let operation = KeyOperation::Expire {
        expires_ms: Some(expires_ms),
        only_if,
    };
    one(&arguments[1], operation, count)
}

/// Reads the options of `EXPIRE`.
fn condition(options: &[Bytes]) -> Result<ExpiryCondition, RedisError> {
    let mut given = [false; 4];
    for option in options {
        let is_it = |name: &&str| option.eq_ignore_ascii_case(name.as_bytes());
        let Some(index) = ["nx", "xx", "gt", "lt"].iter().position(is_it) else {
            let option = String::from_utf8_lossy(option);
            return Err(format!("ERR Unsupported option {option}").into());
        };
        given[index] = true;
    }
    match given {
        [false, false, false, false] => Ok(ExpiryCondition::Always),
        [true, false, false, false] => Ok(ExpiryCondition::Never),
        [false, true, false, false] => Ok(ExpiryCondition::Expires),
        [false, _, true, false] => Ok(ExpiryCondition::Later),
        [false, false, false, true] => Ok(ExpiryCondition::Earlier),
        [false, true, false, true] => Ok(ExpiryCondition::ExpiresAndEarlier),
        [true, ..] => Err(RedisError::new(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        )),
        [false, _, true, true] => Err(RedisError::new(
            "ERR GT and LT options at the same time are not compatible",
        )),
    }
}

const PERSIST: KeyOperation = KeyOperation::Expire {
    expires_ms: None,
    only_if: ExpiryCondition::Expires,
};

pub(crate) fn persist(_: &Client, arguments: &[Bytes]) -> PlanResult {
    one(&arguments[1], PERSIST, count)
}

/// `TTL`, `PTTL`, `EXPIRETIME` and `PEXPIRETIME`.
pub(crate) fn ttl(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let name = arguments[0].to_ascii_lowercase();
    let query = if name.ends_with(b"ttl") {
        KeyQuery::Ttl
    } else {
        KeyQuery::Deadline
    };
    let render = if name.starts_with(b"p") {
        milliseconds
    } else {
        seconds
    };
    read(&arguments[1], query, render)
}

/// The reply with a time in milliseconds: -1 if the key never expires, -2 if there is none.
fn milliseconds(mut replies: Replies) -> Reply {
    match replies.next() {
        Some(KeyReply::Ttl(ms) | KeyReply::Deadline(ms)) => {
            ms.map_or(Reply::Integer(-1), Reply::count)
        }
        _ => Reply::Integer(-2),
    }
}

fn seconds(replies: Replies) -> Reply {
    match milliseconds(replies) {
        Reply::Integer(ms @ 0..) => Reply::Integer(ms.saturating_add(500) / 1_000),
        other => other,
    }
}
