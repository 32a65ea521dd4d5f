//! `MULTI` and `EXEC`: commands that take effect together, in one durable commit.
//!
//! There is no `WATCH`, because another node may change a key at any time without this node knowing.

use bytes::Bytes;

use super::{
    answer::{Answer, RedisError},
    client::Client,
    table::Place,
};
use crate::server::{OutOfRequestMemory, Reservation};

/// The maximum number of commands in a transaction.
const MAX_COMMANDS: usize = 10_000;
/// What an argument takes in memory beside its bytes.
const ARGUMENT_BYTES: usize = 64;

const NO_WATCH: RedisError = RedisError::new(
    "ERR WATCH is not supported: another node can change the key at the same time, and both changes are kept. Use a database with consensus for transactions that depend on what they read",
);
const NO_SCRIPTS: RedisError = RedisError::new(
    "ERR scripts are not supported: their result could not be merged with that of another node",
);

/// The commands since `MULTI`.
#[derive(Debug)]
pub(super) struct Transaction {
    commands: Vec<(Place, Vec<Bytes>)>,
    bytes: usize,
    /// The memory of the commands. `None` if a command was refused, so that none runs.
    memory: Option<Reservation>,
}

impl Transaction {
    /// Adds a command. Its arguments are copied, so that they keep no larger memory.
    pub(super) fn queue(
        &mut self,
        place: Place,
        arguments: &[Bytes],
        max_bytes: usize,
    ) -> Result<Answer, RedisError> {
        let Some(memory) = &self.memory else {
            // It will not run.
            return Ok(Answer::Status("QUEUED"));
        };
        let bytes = arguments.iter().map(|it| ARGUMENT_BYTES + it.len());
        let bytes = bytes.sum::<usize>();
        let has_memory = memory.try_take(u32::try_from(bytes).unwrap_or(u32::MAX));
        self.bytes += bytes;
        if self.commands.len() == MAX_COMMANDS || self.bytes > max_bytes {
            self.fail();
            return Err(RedisError::new("ERR the transaction is too large"));
        }
        if !has_memory {
            self.fail();
            return Err(format!("ERR {OutOfRequestMemory}").into());
        }
        let arguments = arguments.iter().map(|it| Bytes::copy_from_slice(it));
        self.commands.push((place, arguments.collect()));
        Ok(Answer::Status("QUEUED"))
    }

    /// Notes that a command was refused.
    pub(super) fn fail(&mut self) {
        (self.commands, self.bytes, self.memory) = (Vec::new(), 0, None);
    }

    /// Returns the approximate memory of the commands.
    pub(super) const fn held_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the commands, if none was refused. Their memory is free again when this is dropped.
    pub(super) fn finish(&mut self) -> Result<Vec<(Place, Vec<Bytes>)>, RedisError> {
        if self.memory.is_none() {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            return Err(RedisError::new(text));
        }
        Ok(std::mem::take(&mut self.commands))
    }
}

pub(super) fn multi(client: &mut Client, _arguments: &[Bytes]) -> Result<Answer, RedisError> {
    if client.transaction.is_some() {
        return Err(RedisError::new("ERR MULTI calls can not be nested"));
    }
    client.transaction = Some(Transaction {
        commands: Vec::new(),
        bytes: 0,
        memory: Some(client.shared.memory.reservation(client.is_public())),
    });
    Ok(Answer::OK)
}

pub(super) fn discard(client: &mut Client, _arguments: &[Bytes]) -> Result<Answer, RedisError> {
    let transaction = client.transaction.take();
    transaction.map_or_else(
        || Err(RedisError::new("ERR DISCARD without MULTI")),
        |_| Ok(Answer::OK),
    )
}

pub(super) fn watch(client: &mut Client, _arguments: &[Bytes]) -> Result<Answer, RedisError> {
    if client.transaction.is_some() {
        return Err(RedisError::new("ERR WATCH inside MULTI is not allowed"));
    }
    Err(NO_WATCH)
}

/// `UNWATCH` has nothing to undo. Clients send it when they clean up.
pub(super) fn unwatch(_: &mut Client, _arguments: &[Bytes]) -> Result<Answer, RedisError> {
    Ok(Answer::OK)
}

pub(super) fn script(_: &mut Client, _arguments: &[Bytes]) -> Result<Answer, RedisError> {
    Err(NO_SCRIPTS)
}
