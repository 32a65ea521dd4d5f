//! Commands on sets.

use bytes::Bytes;
use grapevine_model::set::SetKey;
use grapevine_service::{KeyOperation, KeyQuery, ServiceError};

use super::{
    client::Client,
    keys::{PlanResult, first, one, text},
    reply::{RedisError, Reply},
};

pub(super) fn set_key(key: &[u8]) -> Result<SetKey, RedisError> {
    let set = SetKey::new(text(key)?);
    set.map_err(|error| ServiceError::from(error).into())
}

pub(super) fn sadd(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let members = arguments[2..].to_vec();
    let operation = KeyOperation::add_members(set_key(&arguments[1])?, members)?;
    one(&arguments[1], operation, first)
}

pub(super) fn srem(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let members = arguments[2..].to_vec();
    let operation = KeyOperation::RemoveMembers(set_key(&arguments[1])?, members);
    one(&arguments[1], operation, first)
}

pub(super) fn smismember(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyQuery::AreMembers(set_key(&arguments[1])?, arguments[2..].to_vec());
    one(&arguments[1], KeyOperation::Read(query), first)
}

pub(super) fn sismember(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyQuery::AreMembers(set_key(&arguments[1])?, arguments[2..].to_vec());
    one(
        &arguments[1],
        KeyOperation::Read(query),
        |replies| match first(replies) {
            Reply::Array(are) => are.into_iter().next().unwrap_or(Reply::Integer(0)),
            other => other,
        },
    )
}

pub(super) fn scard(_: &Client, arguments: &[Bytes]) -> PlanResult {
    let query = KeyQuery::MemberCount(set_key(&arguments[1])?);
    one(&arguments[1], KeyOperation::Read(query), first)
}
