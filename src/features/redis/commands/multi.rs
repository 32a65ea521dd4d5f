//! The commands that begin and discard a transaction.
//!
//! There is no `WATCH`, because another node may change a key at any time.

use bytes::Bytes;
use grapevine_service::access::LimitKind;

use crate::{
    connection::{client::Client, transaction::Transaction},
    protocol::reply::{RedisError, Reply},
};

const NO_WATCH: RedisError = RedisError::refusal(
    "ERR WATCH is not supported: another node can change the key at the same time, and both changes are kept. Use a database with consensus for transactions that depend on what they read",
);

pub(crate) fn multi(client: &mut Client, _arguments: &[Bytes]) -> Result<Reply, RedisError> {
    if client.transaction.is_some() {
        return Err(RedisError::new("ERR MULTI calls can not be nested"));
    }
    let memory = client.service.memory.reservation(client.caller().is_err());
    let share = client.share(LimitKind::RequestMemory);
    client.transaction = Some(Transaction::new(memory, share));
    Ok(Reply::OK)
}

pub(crate) fn discard(client: &mut Client, _arguments: &[Bytes]) -> Result<Reply, RedisError> {
    let transaction = client.transaction.take();
    transaction.ok_or(RedisError::new("ERR DISCARD without MULTI"))?;
    Ok(Reply::OK)
}

pub(crate) fn watch(client: &mut Client, _arguments: &[Bytes]) -> Result<Reply, RedisError> {
    if client.transaction.is_some() {
        return Err(RedisError::new("ERR WATCH inside MULTI is not allowed"));
    }
    Err(NO_WATCH)
}

/// `UNWATCH` has nothing to undo. Clients send it when they clean up.
pub(crate) fn unwatch(_: &mut Client, _arguments: &[Bytes]) -> Result<Reply, RedisError> {
    Ok(Reply::OK)
}
