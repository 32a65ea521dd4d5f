//! Commands on keys that hold a text, bytes or a number. Redis calls them strings.
//!
//! This reads the arguments, and forms the replies. `keyspace` decides the meaning of each
//! command.

use std::vec;

use bytes::Bytes;
use grapevine_model::{Collection, EntityId, kv::AddError};
use grapevine_service::ServiceError;

use super::{field_name::name_reply, server_info::check_database};
use crate::{
    commands::time_unit::Unit,
    connection::{
        client::{Client, wrong_arguments},
        pipeline::{Plan, Render, Replies},
    },
    keyspace::{KeyOperation, KeyQuery, KeyReply, KeyType, flush_keys},
    protocol::{
        decoder::integer,
        reply::{RedisError, Reply, to_replies},
    },
};

/// `SET` with `NX` and a TTL is how locks are made.
const NO_LOCK: RedisError = RedisError::refusal(
    "ERR SET with NX and a TTL is refused, because it is no lock here: clients on two nodes can \
     both succeed. For a lock, use a lease: `grapevine lock` or /v1/leases. For anything else, \
     start the node with --redis-allow-set-nx-ttl",
);
const NO_FLUSH: RedisError = RedisError::refusal(
    "ERR FLUSHDB and FLUSHALL are refused, because they also delete the key-values, maps and sets \
     of HTTP clients. To accept them, start the node with --redis-allow-flush",
);

/// The size from which Redis refuses a value too. The limit of a node is lower.
const REDIS_MAX_VALUE_BYTES: usize = 512 * 1_024 * 1_024;

pub(crate) const WRONG_TYPE: RedisError =
    RedisError::new("WRONGTYPE Operation against a key holding the wrong kind of value");
const OVERFLOW: RedisError = RedisError::new("ERR increment or decrement would overflow");

pub(crate) type PlanResult = Result<Plan, RedisError>;

pub(crate) fn text(key: &[u8]) -> Result<&str, RedisError> {
    str::from_utf8(key).map_err(|_| RedisError::refusal("ERR a key must be UTF-8"))
}

pub(crate) fn id(key: &[u8]) -> Result<EntityId, RedisError> {
    let id = EntityId::new(Collection::Kv, text(key)?);
    id.map_err(|error| ServiceError::key("key", error).into())
}

/// Does one thing with the key.
pub(crate) fn one(key: &[u8], operation: KeyOperation, render: Render) -> PlanResult {
    Plan::from_keys(vec![(id(key)?, operation)], render)
}

/// Reads something of the key.
pub(crate) fn read(key: &[u8], query: KeyQuery, render: Render) -> PlanResult {
    one(key, KeyOperation::Read(query), render)
}

/// Does two things with the key, with nothing in between.
pub(crate) fn two(key: &[u8], operations: [KeyOperation; 2], render: Render) -> PlanResult {
    let id = id(key)?;
    let operations = operations.map(|operation| (id.clone(), operation));
    Plan::from_keys(operations.into(), render)
}

/// Does the same with each key.
fn each(keys: &[Bytes], operation: fn() -> KeyOperation, render: Render) -> PlanResult {
    let operations = keys.iter().map(|key| Ok((id(key)?, operation())));
    Plan::from_keys(operations.collect::<Result<_, RedisError>>()?, render)
}

pub(crate) const fn value() -> KeyOperation {
    KeyOperation::Read(KeyQuery::Value)
}

pub(crate) fn get(_: &Client, arguments: &[Bytes]) -> PlanResult {
    one(&arguments[1], value(), first)
}

pub(crate) fn mget(_: &Client, arguments: &[Bytes]) -> PlanResult {
    each(&arguments[1..], value, |replies| {
        let values = replies.map(|reply| match reply {
            KeyReply::WrongType => Reply::Nothing,
            reply => to_reply(reply),
        });
        Reply::Array(values.collect())
    })
}

pub(crate) fn exists(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = || KeyOperation::Read(KeyQuery::Type);
    each(&arguments[1..], query, count)
}

pub(crate) fn del(_: &Client, arguments: &[Bytes]) -> PlanResult {
    each(&arguments[1..], || KeyOperation::Delete, count)
}

pub(crate) fn getdel(_: &Client, arguments: &[Bytes]) -> PlanResult {
    two(&arguments[1], [value(), KeyOperation::Delete], first)
}

/// `RENAME source target` and `RENAMENX`.
pub(crate) fn rename(_: &Client, arguments: &[Bytes]) -> PlanResult {
    const NO_KEY: Reply = Reply::Error(RedisError::new("ERR no such key"));
    let source = id(&arguments[1])?;
    let target = id(&arguments[2])?;
    let replaces = arguments[0].eq_ignore_ascii_case(b"rename");
    let render: Render = if replaces {
        |replies| copy_count(replies).map_or(NO_KEY, |_| Reply::OK)
    } else {
        |replies| copy_count(replies).unwrap_or(NO_KEY)
    };
    let delete = (source.clone(), KeyOperation::Delete);
    let copy = (target, KeyOperation::Copy { source, replaces });
    Plan::from_keys(vec![copy, delete], render)
}

/// `COPY source target [DB 0] [REPLACE]`.
pub(crate) fn copy(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let source = id(&arguments[1])?;
    let mut replaces = false;
    let mut options = arguments[3..].iter();
    while let Some(option) = options.next() {
        match option.to_ascii_lowercase().as_slice() {
            b"replace" => replaces = true,
            b"db" => check_database(options.next().ok_or(RedisError::SYNTAX)?)?,
            _ => return Err(RedisError::SYNTAX),
        }
    }
    if arguments[1] == arguments[2] {
        let text = "ERR source and destination objects are the same";
        return Err(RedisError::new(text));
    }
    let render = |replies| copy_count(replies).unwrap_or(Reply::Integer(0));
    let operation = KeyOperation::Copy { source, replaces };
    one(&arguments[2], operation, render)
}

/// Returns the number of keys that were copied; `None` if the source does not exist.
fn copy_count(replies: Replies) -> Option<Reply> {
    Some(first(replies)).filter(|reply| *reply != Reply::Nothing)
}

pub(crate) fn strlen(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyOperation::Read(KeyQuery::Length);
    one(&arguments[1], query, |replies| match first(replies) {
        Reply::Nothing => Reply::Integer(0),
        length => length,
    })
}

pub(crate) fn append(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let operation = KeyOperation::Append(arguments[2].clone());
    one(&arguments[1], operation, first)
}

/// `GETRANGE key start end`.
pub(crate) fn getrange(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let [start, end] = [2, 3].map(|at| integer(&arguments[at]).ok_or(RedisError::NO_INTEGER));
    let query = KeyQuery::Range(start?, end?);
    read(&arguments[1], query, first)
}

/// `SETRANGE key offset value`.
pub(crate) fn setrange(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let offset = integer(&arguments[2]).ok_or(RedisError::NO_INTEGER)?;
    let offset = usize::try_from(offset).map_err(|_| RedisError::new("ERR offset is out of range"));
    let offset = offset?;
    let part = arguments[3].clone();
    if !part.is_empty() && offset.saturating_add(part.len()) > REDIS_MAX_VALUE_BYTES {
        let text = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
        return Err(RedisError::new(text));
    }
    let operation = KeyOperation::Overwrite(offset, part);
    one(&arguments[1], operation, first)
}

/// `INCR key` and `INCRBY key number`.
pub(crate) fn incr(_: &Client, arguments: &[Bytes]) -> PlanResult {
    one(&arguments[1], KeyOperation::Add(amount(arguments)?), first)
}

/// `DECR key` and `DECRBY key number`.
pub(crate) fn decr(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let by = amount(arguments)?.checked_neg();
    let by = by.ok_or(RedisError::new("ERR decrement would overflow"))?;
    one(&arguments[1], KeyOperation::Add(by), first)
}

fn amount(arguments: &[Bytes]) -> Result<i64, RedisError> {
    let amount = arguments.get(2).map_or(Some(1), |by| integer(by));
    amount.ok_or(RedisError::NO_INTEGER)
}

pub(crate) fn type_of(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyOperation::Read(KeyQuery::Type);
    one(&arguments[1], query, |replies| match first(replies) {
        Reply::Nothing => Reply::Status("none"),
        name => name,
    })
}

/// Reads the keys and values of `MSET` or `MSETNX`.
fn pairs(name: &str, arguments: &[Bytes]) -> Result<Vec<(EntityId, KeyOperation)>, RedisError> {
    let (pairs, []) = arguments[1..].as_chunks() else {
        return Err(wrong_arguments(name));
    };
    let set = |[key, value]: &[Bytes; 2]| Ok((id(key)?, KeyOperation::set(value, None, None)?));
    pairs.iter().map(set).collect()
}

pub(crate) fn mset(_: &Client, arguments: &[Bytes]) -> PlanResult {
    Plan::from_keys(pairs("mset", arguments)?, first)
}

/// `MSETNX key value...` and `SETNX key value`.
pub(crate) fn msetnx(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let pairs = pairs("msetnx", arguments)?;
    let guards = pairs
        .iter()
        .map(|(id, _)| (id.clone(), KeyOperation::RequireAbsent));
    let mut operations: Vec<_> = guards.collect();
    operations.extend(pairs);
    Plan::from_keys(operations, |mut replies| {
        Reply::Integer(replies.all(|reply| reply == KeyReply::Done).into())
    })
}

pub(crate) fn getset(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let set = KeyOperation::set(&arguments[2], None, None)?;
    two(&arguments[1], [value(), set], first)
}

/// `SET key value [NX | XX] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`.
pub(crate) fn set(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let key = &arguments[1];
    let bytes = &arguments[2];
    let mut exists = None;
    let mut returns_old = false;
    let mut keeps_limit = false;
    let mut limit = None;
    let mut options = &arguments[3..];
    while let [option, rest @ ..] = options {
        let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
        let has_limit = keeps_limit || limit.is_some();
        options = rest;
        // `NX` excludes `XX`, and `KEEPTTL` excludes a TTL. The second option of such a pair
        // matches no branch, and so is a syntax error.
        if is(b"nx") && exists != Some(true) {
            exists = Some(false);
        } else if is(b"xx") && exists != Some(false) {
            exists = Some(true);
        } else if is(b"get") {
            returns_old = true;
        } else if is(b"keepttl") && limit.is_none() {
            keeps_limit = true;
        } else if let (Some(unit), [amount, rest @ ..], false) =
            (Unit::read(option), rest, has_limit)
        {
            limit = Some((unit, amount));
            options = rest;
        } else {
            return Err(RedisError::SYNTAX);
        }
    }
    let expires_ms =
        limit.map(|(unit, amount)| unit.limit(amount, client.service.local.now_ms(), "set"));
    let expires_ms = expires_ms.transpose()?;
    // Clients use `NX` with a TTL as a lock, but here clients on two nodes can both succeed.
    if exists == Some(false) && limit.is_some() && !client.service.config.redis_allow_set_nx_ttl {
        return Err(NO_LOCK);
    }
    let operation = if keeps_limit {
        let bytes = bytes.clone();
        KeyOperation::Replace { bytes, exists }
    } else {
        KeyOperation::set(bytes, expires_ms, exists)?
    };
    if returns_old {
        two(key, [value(), operation], first)
    } else {
        one(key, operation, first)
    }
}

/// `SETEX key seconds value`, and `PSETEX` with milliseconds.
pub(crate) fn setex(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let (name, unit) = if arguments[0].eq_ignore_ascii_case(b"setex") {
        ("setex", Unit::Seconds)
    } else {
        ("psetex", Unit::Milliseconds)
    };
    let expires_ms = unit.limit(&arguments[2], client.service.local.now_ms(), name)?;
    let operation = KeyOperation::set(&arguments[3], Some(expires_ms), None)?;
    one(&arguments[1], operation, first)
}

impl Client {
    /// `FLUSHDB [ASYNC | SYNC]` and `FLUSHALL`. Both reply when all is deleted.
    pub(crate) async fn flush(&self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let is_mode = |argument: &Bytes| {
            argument.eq_ignore_ascii_case(b"async") || argument.eq_ignore_ascii_case(b"sync")
        };
        if arguments.len() > 2 || !arguments[1..].iter().all(is_mode) {
            return Err(RedisError::SYNTAX);
        }
        if !self.service.config.redis_allow_flush {
            return Err(NO_FLUSH);
        }
        Box::pin(flush_keys(&self.service, self.caller()?)).await?;
        self.service.confirmations.confirm(self.caller()?).await?;
        Ok(Reply::OK)
    }
}

/// The reply with the first result.
pub(crate) fn first(mut replies: Replies) -> Reply {
    replies.next().map_or(Reply::Nothing, to_reply)
}

/// The reply with the number of keys that were there.
pub(crate) fn count(replies: Replies) -> Reply {
    Reply::count(replies.filter(|reply| *reply != KeyReply::Nothing).count())
}

/// The reply with the only item of a list, or with nothing. An error stays.
pub(crate) fn only_item(list: Reply) -> Reply {
    match list {
        Reply::Array(mut items) | Reply::Set(mut items) => items.pop().unwrap_or(Reply::Nothing),
        other => other,
    }
}

pub(crate) fn to_reply(reply: KeyReply) -> Reply {
    match reply {
        KeyReply::Nothing => Reply::Nothing,
        KeyReply::Done => Reply::OK,
        KeyReply::Value(value) => value.into(),
        KeyReply::Number(number) => Reply::Integer(number),
        KeyReply::Values(values) => {
            let to_reply = |value: Option<_>| value.map_or(Reply::Nothing, Reply::from);
            Reply::Array(values.into_iter().map(to_reply).collect())
        }
        KeyReply::Fields(fields) => {
            let to_reply = |(name, value)| (name_reply(name), Reply::from(value));
            Reply::Map(fields.into_iter().map(to_reply).collect())
        }
        KeyReply::Members(members) => Reply::Set(to_replies(members)),
        KeyReply::AreMembers(are) => {
            let to_reply = |is_in: bool| Reply::Integer(is_in.into());
            Reply::Array(are.into_iter().map(to_reply).collect())
        }
        KeyReply::WrongType => Reply::Error(WRONG_TYPE),
        KeyReply::NotAdded(AddError::OutOfRange) => Reply::Error(OVERFLOW),
        KeyReply::NotAdded(_) => Reply::Error(RedisError::NO_INTEGER),
        KeyReply::Ttl(ms) | KeyReply::Deadline(ms) => ms.map_or(Reply::Nothing, Reply::count),
        KeyReply::Type(KeyType::String) => Reply::Status("string"),
        KeyReply::Type(KeyType::Hash) => Reply::Status("hash"),
        KeyReply::Type(KeyType::Set) => Reply::Status("set"),
    }
}
