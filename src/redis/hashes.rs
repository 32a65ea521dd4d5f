//! Commands on maps. Redis calls them hashes.

use std::vec;

use bytes::Bytes;
use grapevine_model::kv::AddError;
use grapevine_service::{KeyOperation, KeyQuery, KeyReply};

use super::{
    client::{Client, wrong_arguments},
    decoder::integer,
    keys::{PlanResult, count_of, first, one, to_reply},
    pipeline::Plan,
    reply::{RedisError, Reply},
};

const NO_INTEGER: RedisError = RedisError::new("ERR hash value is not an integer");

type Replies = vec::IntoIter<KeyReply>;

fn name(field: &[u8]) -> Result<String, RedisError> {
    let name = str::from_utf8(field).map(str::to_owned);
    name.map_err(|_| RedisError::new("ERR the name of a field must be UTF-8"))
}

fn names(fields: &[Bytes]) -> Result<Vec<String>, RedisError> {
    fields.iter().map(|field| name(field)).collect()
}

pub(super) fn hset(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let pairs = arguments[2..].chunks_exact(2);
    if !pairs.remainder().is_empty() {
        return Err(wrong_arguments("hset"));
    }
    let changes = pairs.map(|pair| Ok((name(&pair[0])?, Some(pair[1].to_vec()))));
    let changes: Result<Vec<_>, RedisError> = changes.collect();
    let operation = KeyOperation::change_fields(changes?.into_iter())?;
    one(&arguments[1], operation, first)
}

pub(super) fn hdel(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let changes = names(&arguments[2..])?.into_iter().map(|name| (name, None));
    one(&arguments[1], KeyOperation::change_fields(changes)?, first)
}

pub(super) fn hincrby(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let by = integer(&arguments[3]).ok_or(RedisError::NO_INTEGER)?;
    let operation = KeyOperation::AddToField(name(&arguments[2])?, by);
    one(&arguments[1], operation, |mut replies| {
        match replies.next() {
            Some(KeyReply::NotAdded(AddError::NotANumber)) => Reply::Error(NO_INTEGER),
            reply => reply.map_or(Reply::Nothing, to_reply),
        }
    })
}

fn values(arguments: &[Bytes], render: fn(Replies) -> Reply) -> PlanResult {
    let query = KeyQuery::Values(names(&arguments[2..])?);
    one(&arguments[1], KeyOperation::Read(query), render)
}

pub(super) fn hget(_: &Client, arguments: &[Bytes]) -> PlanResult {
    values(arguments, |replies| match first(replies) {
        Reply::Array(values) => values.into_iter().next().unwrap_or(Reply::Nothing),
        other => other,
    })
}

pub(super) fn hmget(_: &Client, arguments: &[Bytes]) -> PlanResult {
    values(arguments, first)
}

pub(super) fn hexists(_: &Client, arguments: &[Bytes]) -> PlanResult {
    values(arguments, |replies| match first(replies) {
        Reply::Array(values) => count_of(values.iter().filter(|it| **it != Reply::Nothing)),
        other => other,
    })
}

pub(super) fn hlen(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyOperation::Read(KeyQuery::FieldCount);
    one(&arguments[1], query, first)
}

fn fields(arguments: &[Bytes], render: fn(Replies) -> Reply) -> PlanResult {
    one(&arguments[1], KeyOperation::Read(KeyQuery::Fields), render)
}

pub(super) fn hgetall(_: &Client, arguments: &[Bytes]) -> PlanResult {
    fields(arguments, first)
}

pub(super) fn hkeys(_: &Client, arguments: &[Bytes]) -> PlanResult {
    fields(arguments, |replies| match first(replies) {
        Reply::Map(fields) => Reply::Array(fields.into_iter().map(|(name, _)| name).collect()),
        other => other,
    })
}

pub(super) fn hvals(_: &Client, arguments: &[Bytes]) -> PlanResult {
    fields(arguments, |replies| match first(replies) {
        Reply::Map(fields) => Reply::Array(fields.into_iter().map(|(_, value)| value).collect()),
        other => other,
    })
}

/// The plan of `HSCAN`, which reads all fields.
pub(super) fn all_fields(arguments: &[Bytes]) -> Result<Plan, RedisError> {
    fields(arguments, first)
}
