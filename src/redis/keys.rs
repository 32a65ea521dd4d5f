//! Commands on keys that hold a text, bytes or a number. Redis calls them strings.
//!
//! This reads the arguments, and forms the replies. The service decides the meaning of each
//! command.

use std::vec;

use bytes::Bytes;
use grapevine_model::{Collection, EntityId, kv::AddError};
use grapevine_service::{
    ExpiryCondition, KeyOperation, KeyQuery, KeyReply, KeyType, MAX_TTL_S, ServiceError,
};

use super::{
    client::{Client, wrong_arguments},
    decoder::integer,
    pipeline::Plan,
    reply::{RedisError, Reply},
};

/// `SET` with `NX` and a TTL is how locks are made.
const NO_LOCK: RedisError = RedisError::new(
    "ERR SET with NX and a time limit is used as a lock, and this is no lock: while the network is cut, a client on each side would get it. For a lock, use a lease: `grapevine lock` or /v1/leases. For anything else, leave out NX or the time limit",
);

pub(super) const WRONG_TYPE: RedisError =
    RedisError::new("WRONGTYPE Operation against a key holding the wrong kind of value");
const OVERFLOW: RedisError = RedisError::new("ERR increment or decrement would overflow");

pub(super) type PlanResult = Result<Plan, RedisError>;
type Replies = vec::IntoIter<KeyReply>;

pub(super) fn text(key: &[u8]) -> Result<&str, RedisError> {
    str::from_utf8(key).map_err(|_| RedisError::new("ERR a key must be UTF-8"))
}

fn id(key: &[u8]) -> Result<EntityId, RedisError> {
    let id = EntityId::new(Collection::Kv, text(key)?);
    id.map_err(|error| ServiceError::key("key", error).into())
}

/// Does one thing with the key.
pub(super) fn one(key: &[u8], operation: KeyOperation, render: fn(Replies) -> Reply) -> PlanResult {
    Plan::from_keys(vec![(id(key)?, operation)], render)
}

/// Does two things with the key, with nothing in between.
fn two(key: &[u8], operations: [KeyOperation; 2], render: fn(Replies) -> Reply) -> PlanResult {
    let id = id(key)?;
    let operations = operations.map(|operation| (id.clone(), operation));
    Plan::from_keys(operations.into(), render)
}

/// Does the same with each key.
fn each(
    keys: &[Bytes],
    operation: fn() -> KeyOperation,
    render: fn(Replies) -> Reply,
) -> PlanResult {
    let operations = keys.iter().map(|key| Ok((id(key)?, operation())));
    Plan::from_keys(operations.collect::<Result<_, RedisError>>()?, render)
}

const fn value() -> KeyOperation {
    KeyOperation::Read(KeyQuery::Value)
}

pub(super) fn get(_: &Client, arguments: &[Bytes]) -> PlanResult {
    one(&arguments[1], value(), first)
}

pub(super) fn mget(_: &Client, arguments: &[Bytes]) -> PlanResult {
    each(&arguments[1..], value, |replies| {
        let values = replies.map(|reply| match reply {
            KeyReply::WrongType => Reply::Nothing,
            reply => to_reply(reply),
        });
        Reply::Array(values.collect())
    })
}

pub(super) fn exists(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = || KeyOperation::Read(KeyQuery::Type);
    each(&arguments[1..], query, count)
}

pub(super) fn del(_: &Client, arguments: &[Bytes]) -> PlanResult {
    each(&arguments[1..], || KeyOperation::Delete, count)
}

pub(super) fn getdel(_: &Client, arguments: &[Bytes]) -> PlanResult {
    two(&arguments[1], [value(), KeyOperation::Delete], first)
}

pub(super) fn strlen(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyOperation::Read(KeyQuery::Length);
    one(&arguments[1], query, |replies| match first(replies) {
        Reply::Nothing => Reply::Integer(0),
        length => length,
    })
}

pub(super) fn append(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let operation = KeyOperation::Append(arguments[2].clone());
    one(&arguments[1], operation, first)
}

/// `INCR key` and `INCRBY key number`.
pub(super) fn incr(_: &Client, arguments: &[Bytes]) -> PlanResult {
    one(&arguments[1], KeyOperation::Add(amount(arguments)?), first)
}

/// `DECR key` and `DECRBY key number`.
pub(super) fn decr(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let by = amount(arguments)?.checked_neg();
    let by = by.ok_or(RedisError::new("ERR decrement would overflow"))?;
    one(&arguments[1], KeyOperation::Add(by), first)
}

fn amount(arguments: &[Bytes]) -> Result<i64, RedisError> {
    let amount = arguments.get(2).map_or(Some(1), |by| integer(by));
    amount.ok_or(RedisError::NO_INTEGER)
}

pub(super) fn type_of(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyOperation::Read(KeyQuery::Type);
    one(&arguments[1], query, |replies| match first(replies) {
        Reply::Nothing => Reply::Status("none"),
        name => name,
    })
}

pub(super) fn mset(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let pairs = arguments[1..].chunks_exact(2);
    if !pairs.remainder().is_empty() {
        return Err(wrong_arguments("mset"));
    }
    let set = |pair: &[Bytes]| Ok((id(&pair[0])?, KeyOperation::set(&pair[1], None, None)?));
    let operations: Result<_, RedisError> = pairs.map(set).collect();
    Plan::from_keys(operations?, first)
}

/// `SET key value [NX | XX] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`.
pub(super) fn set(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let (key, bytes) = (&arguments[1], &arguments[2]);
    let (mut exists, mut returns_old, mut keeps_limit) = (None, false, false);
    let mut limit = None;
    let mut options = &arguments[3..];
    while let [option, rest @ ..] = options {
        let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
        let has_limit = keeps_limit || limit.is_some();
        options = rest;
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
    if exists == Some(false) && limit.is_some() {
        return Err(NO_LOCK);
    }
    let expires_ms = limit.map(|(unit, amount)| unit.limit(amount, client.now_ms(), "set"));
    let operation = if keeps_limit {
        let bytes = bytes.clone();
        KeyOperation::Replace { bytes, exists }
    } else {
        KeyOperation::set(bytes, expires_ms.transpose()?, exists)?
    };
    if returns_old {
        two(key, [value(), operation], first)
    } else {
        one(key, operation, first)
    }
}

/// `SETEX key seconds value`, and `PSETEX` with milliseconds.
pub(super) fn setex(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let (name, unit) = if arguments[0].eq_ignore_ascii_case(b"setex") {
        ("setex", Unit::Seconds)
    } else {
        ("psetex", Unit::Milliseconds)
    };
    let expires_ms = unit.limit(&arguments[2], client.now_ms(), name)?;
    let operation = KeyOperation::set(&arguments[3], Some(expires_ms), None)?;
    one(&arguments[1], operation, first)
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`.
pub(super) fn getex(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let expire = match &arguments[2..] {
        [] => return one(&arguments[1], value(), first),
        [option] if option.eq_ignore_ascii_case(b"persist") => PERSIST,
        [unit, amount] => {
            let unit = Unit::read(unit).ok_or(RedisError::SYNTAX)?;
            let expires_ms = unit.limit(amount, client.now_ms(), "getex")?;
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
pub(super) fn expire(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let name = arguments[0].to_ascii_lowercase();
    let (name, unit) = match name.as_slice() {
        b"expire" => ("expire", Unit::Seconds),
        b"pexpire" => ("pexpire", Unit::Milliseconds),
        b"expireat" => ("expireat", Unit::AtSecond),
        _ => ("pexpireat", Unit::AtMillisecond),
    };
    let expires_ms = unit.time(&arguments[2], client.now_ms(), name)?;
    let only_if = match &arguments[3..] {
        [] => ExpiryCondition::Always,
        [option] => match option.to_ascii_lowercase().as_slice() {
            b"nx" => ExpiryCondition::Never,
            b"xx" => ExpiryCondition::Expires,
            b"gt" => ExpiryCondition::Later,
            b"lt" => ExpiryCondition::Earlier,
            _ => {
                let option = String::from_utf8_lossy(option);
                return Err(format!("ERR Unsupported option {option}").into());
            }
        },
        _ => return Err(RedisError::new("ERR only one option is supported")),
    };
    let operation = KeyOperation::Expire {
        expires_ms: Some(expires_ms),
        only_if,
    };
    one(&arguments[1], operation, count)
}

const PERSIST: KeyOperation = KeyOperation::Expire {
    expires_ms: None,
    only_if: ExpiryCondition::Expires,
};

pub(super) fn persist(_: &Client, arguments: &[Bytes]) -> PlanResult {
    one(&arguments[1], PERSIST, count)
}

pub(super) fn ttl(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyOperation::Read(KeyQuery::Ttl);
    one(&arguments[1], query, |replies| match left(replies) {
        Reply::Integer(ms @ 0..) => Reply::Integer((ms + 500) / 1_000),
        other => other,
    })
}

pub(super) fn pttl(_: &Client, arguments: &[Bytes]) -> PlanResult {
    one(&arguments[1], KeyOperation::Read(KeyQuery::Ttl), left)
}

/// How a command says when a key expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Seconds,
    Milliseconds,
    AtSecond,
    AtMillisecond,
}

impl Unit {
    fn read(option: &[u8]) -> Option<Self> {
        match option.to_ascii_lowercase().as_slice() {
            b"ex" => Some(Self::Seconds),
            b"px" => Some(Self::Milliseconds),
            b"exat" => Some(Self::AtSecond),
            b"pxat" => Some(Self::AtMillisecond),
            _ => None,
        }
    }

    /// Returns the time that `amount` means, in milliseconds since 1970. It may be in the past.
    fn time(self, amount: &[u8], now_ms: u64, command: &str) -> Result<u64, RedisError> {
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
        time.filter(|time| *time <= latest)
            .ok_or_else(|| invalid_time(command))
    }

    /// The same for a new value, which must not begin with a TTL of zero or less.
    fn limit(self, amount: &[u8], now_ms: u64, command: &str) -> Result<u64, RedisError> {
        match integer(amount) {
            Some(..=0) => Err(invalid_time(command)),
            _ => self.time(amount, now_ms, command),
        }
    }
}

fn invalid_time(command: &str) -> RedisError {
    format!("ERR invalid expire time in '{command}' command").into()
}

/// The reply with the first result.
pub(super) fn first(mut replies: Replies) -> Reply {
    replies.next().map_or(Reply::Nothing, to_reply)
}

/// The reply with the number of keys that were there.
fn count(replies: Replies) -> Reply {
    Reply::count(replies.filter(|reply| *reply != KeyReply::Nothing).count())
}

/// The reply with the number of items.
pub(super) fn count_of(items: impl Iterator) -> Reply {
    Reply::count(items.count())
}

/// The reply with the time that is left in milliseconds: -1 if the key never expires, -2 if there
/// is none.
fn left(mut replies: Replies) -> Reply {
    match replies.next() {
        Some(KeyReply::Ttl(Some(ms))) => Reply::count(ms),
        Some(KeyReply::Ttl(None)) => Reply::Integer(-1),
        _ => Reply::Integer(-2),
    }
}

pub(super) fn to_reply(reply: KeyReply) -> Reply {
    match reply {
        KeyReply::Nothing => Reply::Nothing,
        KeyReply::Done => Reply::OK,
        KeyReply::Value(value) => Reply::Bytes(value.into()),
        KeyReply::Number(number) => Reply::Integer(number),
        KeyReply::Values(values) => {
            let to_reply = |value: Option<Vec<u8>>| {
                value.map_or(Reply::Nothing, |value| Reply::Bytes(value.into()))
            };
            Reply::Array(values.into_iter().map(to_reply).collect())
        }
        KeyReply::Fields(fields) => {
            let to_reply =
                |(name, value): (String, Vec<u8>)| (name.into(), Reply::Bytes(value.into()));
            Reply::Map(fields.into_iter().map(to_reply).collect())
        }
        KeyReply::AreMembers(are) => {
            let to_reply = |is_in: bool| Reply::Integer(is_in.into());
            Reply::Array(are.into_iter().map(to_reply).collect())
        }
        KeyReply::WrongType => Reply::Error(WRONG_TYPE),
        KeyReply::NotAdded(AddError::OutOfRange) => Reply::Error(OVERFLOW),
        KeyReply::NotAdded(_) => Reply::Error(RedisError::NO_INTEGER),
        KeyReply::Ttl(left) => left.map_or(Reply::Nothing, Reply::count),
        KeyReply::Type(KeyType::String) => Reply::Status("string"),
        KeyReply::Type(KeyType::Hash) => Reply::Status("hash"),
        KeyReply::Type(KeyType::Set) => Reply::Status("set"),
    }
}
