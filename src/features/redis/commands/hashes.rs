//! Commands on maps. Redis calls them hashes.

use bytes::Bytes;
use grapevine_model::kv::AddError;

use super::{
    field_name::name,
    keys::{PlanResult, first, one, only_item, read, to_reply},
    sets::random_count,
};
use crate::{
    connection::{
        client::{Client, wrong_arguments},
        pipeline::{Render, Replies},
    },
    keyspace::{KeyOperation, KeyQuery, KeyReply},
    protocol::{
        decoder::integer,
        reply::{Protocol, RedisError, Reply},
    },
};

const NO_INTEGER: RedisError = RedisError::new("ERR hash value is not an integer");

fn names(fields: &[Bytes]) -> Result<Vec<String>, RedisError> {
    fields.iter().map(|field| name(field)).collect()
}

pub(crate) fn hset(_: &Client, arguments: &[Bytes]) -> PlanResult {
    set_fields("hset", arguments, first)
}

pub(crate) fn hmset(_: &Client, arguments: &[Bytes]) -> PlanResult {
    set_fields("hmset", arguments, |replies| match first(replies) {
        Reply::Integer(_) => Reply::OK,
        other => other,
    })
}

pub(crate) fn hsetnx(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let operation = KeyOperation::CreateField(name(&arguments[2])?, arguments[3].clone());
    one(&arguments[1], operation, first)
}

fn set_fields(command: &str, arguments: &[Bytes], render: Render) -> PlanResult {
    let (pairs, []) = arguments[2..].as_chunks() else {
        return Err(wrong_arguments(command));
    };
    let changes = pairs
        .iter()
        .map(|[field, value]| Ok((name(field)?, Some(value.to_vec()))));
    let changes: Result<Vec<_>, RedisError> = changes.collect();
    let operation = KeyOperation::change_fields(changes?.into_iter())?;
    one(&arguments[1], operation, render)
}

pub(crate) fn hdel(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let changes = names(&arguments[2..])?.into_iter().map(|name| (name, None));
    one(&arguments[1], KeyOperation::change_fields(changes)?, first)
}

pub(crate) fn hincrby(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let by = integer(&arguments[3]).ok_or(RedisError::NO_INTEGER)?;
    let operation = KeyOperation::AddToField(name(&arguments[2])?, by);
    one(&arguments[1], operation, |mut replies| {
        match replies.next() {
            Some(KeyReply::NotAdded(AddError::NotANumber)) => Reply::Error(NO_INTEGER),
            reply => reply.map_or(Reply::Nothing, to_reply),
        }
    })
}

fn values(arguments: &[Bytes], render: Render) -> PlanResult {
    let query = KeyQuery::Values(names(&arguments[2..])?);
    read(&arguments[1], query, render)
}

pub(crate) fn hget(_: &Client, arguments: &[Bytes]) -> PlanResult {
    values(arguments, |replies| only_item(first(replies)))
}

pub(crate) fn hmget(_: &Client, arguments: &[Bytes]) -> PlanResult {
    values(arguments, first)
}

pub(crate) fn hexists(_: &Client, arguments: &[Bytes]) -> PlanResult {
    values(arguments, |replies| match first(replies) {
        Reply::Array(values) => Reply::Integer((values != [Reply::Nothing]).into()),
        other => other,
    })
}

pub(crate) fn hstrlen(_: &Client, arguments: &[Bytes]) -> PlanResult {
    values(arguments, |mut replies| match replies.next() {
        Some(reply @ KeyReply::Values(_)) => Reply::count(reply.bytes()),
        other => other.map_or(Reply::Nothing, to_reply),
    })
}

/// `HRANDFIELD key [count [WITHVALUES]]`.
pub(crate) fn hrandfield(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let count = arguments
        .get(2)
        .map(|count| random_count(count))
        .transpose()?;
    let render: Render = match arguments.get(3..) {
        None => |replies| only_item(field_names(replies)),
        Some([]) => field_names,
        Some([option]) if option.eq_ignore_ascii_case(b"withvalues") => match client.protocol {
            Protocol::Resp2 => |replies| each_field(replies, |name, value| [name, value]),
            Protocol::Resp3 => {
                |replies| each_field(replies, |name, value| [Reply::Array(vec![name, value])])
            }
        },
        Some(_) => return Err(RedisError::SYNTAX),
    };
    let query = KeyQuery::RandomFields(count.unwrap_or(1));
    read(&arguments[1], query, render)
}

/// The reply with the items that `items` makes of each field and its value.
fn each_field<const N: usize>(replies: Replies, items: fn(Reply, Reply) -> [Reply; N]) -> Reply {
    match first(replies) {
        Reply::Map(fields) => {
            let items = fields
                .into_iter()
                .flat_map(|(name, value)| items(name, value));
            Reply::Array(items.collect())
        }
        other => other,
    }
}

fn field_names(replies: Replies) -> Reply {
    each_field(replies, |name, _| [name])
}

pub(crate) fn hlen(_: &Client, arguments: &[Bytes]) -> PlanResult {
    read(&arguments[1], KeyQuery::FieldCount, first)
}

pub(crate) fn hgetall(_: &Client, arguments: &[Bytes]) -> PlanResult {
    read(&arguments[1], KeyQuery::Fields, first)
}

pub(crate) fn hkeys(_: &Client, arguments: &[Bytes]) -> PlanResult {
    read(&arguments[1], KeyQuery::Fields, field_names)
}

pub(crate) fn hvals(_: &Client, arguments: &[Bytes]) -> PlanResult {
    read(&arguments[1], KeyQuery::Fields, |replies| {
        each_field(replies, |_, value| [value])
    })
}
