//! Commands on sets.

use bytes::Bytes;
use grapevine_model::set::SetKey;
use grapevine_service::ServiceError;

use super::keys::{PlanResult, first, id, one, only_item, read, text};
use crate::{
    connection::{client::Client, pipeline::Plan},
    keyspace::{KeyOperation, KeyQuery, SetOperation},
    protocol::{
        decoder::integer,
        reply::{RedisError, Reply},
    },
};

pub(crate) fn set_key(key: &[u8]) -> Result<SetKey, RedisError> {
    let set = SetKey::new(text(key)?);
    set.map_err(|error| ServiceError::from(error).into())
}

pub(crate) fn sadd(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let members = arguments[2..].to_vec();
    let operation = KeyOperation::add_members(set_key(&arguments[1])?, members)?;
    one(&arguments[1], operation, first)
}

pub(crate) fn srem(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let members = arguments[2..].to_vec();
    let operation = KeyOperation::RemoveMembers(set_key(&arguments[1])?, members);
    one(&arguments[1], operation, first)
}

pub(crate) fn smismember(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyQuery::AreMembers(arguments[2..].to_vec());
    read(&arguments[1], query, first)
}

pub(crate) fn sismember(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyOperation::Read(KeyQuery::AreMembers(arguments[2..].to_vec()));
    one(&arguments[1], query, |replies| only_item(first(replies)))
}

pub(crate) fn scard(_: &Client, arguments: &[Bytes]) -> PlanResult {
    read(&arguments[1], KeyQuery::MemberCount, first)
}

/// `SINTER`, `SUNION` and `SDIFF`, also with `STORE`; and `SMEMBERS` in a transaction.
pub(crate) fn combine(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let name = arguments[0].to_ascii_lowercase();
    let operation = match name.as_slice() {
        b"sinter" | b"sinterstore" => SetOperation::Intersection,
        b"sdiff" | b"sdiffstore" => SetOperation::Difference,
        _ => SetOperation::Union,
    };
    let others = arguments[2..].iter().map(|key| id(key));
    let others = others.collect::<Result<_, _>>()?;
    let operation = if name.ends_with(b"store") {
        KeyOperation::StoreCombined(operation, others)
    } else {
        KeyOperation::Read(KeyQuery::Combined(operation, others))
    };
    one(&arguments[1], operation, first)
}

/// `SMOVE source target member`.
pub(crate) fn smove(client: &Client, arguments: &[Bytes]) -> PlanResult {
    let source = &arguments[1];
    let target = &arguments[2];
    let member = &arguments[3];
    if source == target {
        return sismember(client, &arguments[1..]);
    }
    let add = KeyOperation::CopyMember(id(source)?, member.clone());
    let remove = KeyOperation::RemoveMembers(set_key(source)?, vec![member.clone()]);
    Plan::from_keys(vec![(id(target)?, add), (id(source)?, remove)], first)
}

/// Reads the count of `SRANDMEMBER` or `HRANDFIELD`.
pub(crate) fn random_count(count: &[u8]) -> Result<i64, RedisError> {
    match integer(count).ok_or(RedisError::NO_INTEGER)? {
        i64::MIN => {
            let max = i64::MAX;
            Err(format!("ERR value is out of range, value must between -{max} and {max}").into())
        }
        count => Ok(count),
    }
}

/// `SRANDMEMBER key [count]`.
pub(crate) fn srandmember(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = |count| KeyOperation::Read(KeyQuery::RandomMembers(count));
    match &arguments[1..] {
        [key] => one(key, query(1), |replies| only_item(first(replies))),
        [key, count] => one(key, query(random_count(count)?), |replies| {
            match first(replies) {
                Reply::Set(members) => Reply::Array(members),
                other => other,
            }
        }),
        _ => Err(RedisError::SYNTAX),
    }
}

/// `SPOP key [count]`.
pub(crate) fn spop(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let pop = |count| set_key(&arguments[1]).map(|set| KeyOperation::PopMembers(set, count));
    match &arguments[1..] {
        [key] => one(key, pop(1)?, |replies| only_item(first(replies))),
        [key, count] => {
            let count = integer(count).and_then(|count| u64::try_from(count).ok());
            let negative = RedisError::new("ERR value is out of range, must be positive");
            one(key, pop(count.ok_or(negative)?)?, first)
        }
        _ => Err(RedisError::SYNTAX),
    }
}
