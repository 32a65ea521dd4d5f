//! Scripts. A node runs no Lua, because the result could not be merged with that of another node.
//!
//! But django-redis counts with two fixed scripts. After an error, it counts with `GET` and `SET`,
//! which loses concurrent counts. So a node knows these two by their text, and runs their commands.

use bytes::Bytes;

use super::keys::{PlanResult, first, one, to_reply, two};
use crate::{
    connection::{client::Client, pipeline::Replies},
    keyspace::KeyOperation,
    protocol::{
        decoder::integer,
        reply::{RedisError, Reply},
    },
};

/// phpredis hides an error that begins with `ERR`, and Laravel's rate limiter then limits nothing.
const NO_SCRIPTS: RedisError = RedisError::refusal(
    "UNSUPPORTED scripts are not supported: their result could not be merged with that of another \
     node",
);

/// `incr` and `decr` of django-redis 4.12 to 7.0.
const ADD_IF_PRESENT: &str = "local exists = redis.call('EXISTS', KEYS[1]) \
    if (exists == 1) then return redis.call('INCRBY', KEYS[1], ARGV[1]) else return false end";
/// The same with `ignore_key_check`.
const ADD: &str = "return redis.call('INCRBY', KEYS[1], ARGV[1])";

/// `EVAL script 1 key number`.
pub(crate) fn eval(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let [_, script, key_count, key, by] = arguments else {
        return Err(NO_SCRIPTS);
    };
    let script = str::from_utf8(script).map_err(|_| NO_SCRIPTS)?;
    let matches = |known: &str| {
        let words = script.split_ascii_whitespace();
        integer(key_count) == Some(1) && words.eq(known.split_ascii_whitespace())
    };
    let add = integer(by).map(KeyOperation::Add);
    let add = add.ok_or(RedisError::NO_INTEGER);
    if matches(ADD) {
        one(key, add?, first)
    } else if matches(ADD_IF_PRESENT) {
        two(key, [KeyOperation::RequirePresent, add?], sum_if_present)
    } else {
        Err(NO_SCRIPTS)
    }
}

/// An addition that is skipped has the result of the check: nothing.
fn sum_if_present(mut replies: Replies) -> Reply {
    replies.next_back().map_or(Reply::Nothing, to_reply)
}

/// All other commands on scripts.
pub(crate) fn refuse(_: &Client, _arguments: &[Bytes]) -> PlanResult {
    Err(NO_SCRIPTS)
}
