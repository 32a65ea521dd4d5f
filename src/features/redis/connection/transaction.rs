//! `MULTI` and `EXEC`: commands that take effect together, in one durable commit.

use bytes::Bytes;
use grapevine_server::{OutOfRequestMemory, Reservation};
use grapevine_service::access::SharePermit;

use super::pipeline::CommandIndex;
use crate::protocol::reply::{RedisError, Reply};

/// The maximum number of commands in a transaction.
const MAX_COMMANDS: usize = 10_000;
/// The memory that an argument takes beside its bytes.
const ARGUMENT_BYTES: usize = 64;

/// The commands since `MULTI`.
#[derive(Debug)]
pub(crate) struct Transaction {
    commands: Vec<(CommandIndex, Vec<Bytes>)>,
    bytes: usize,
    /// The memory of the commands. `None` if a command was refused, so that none runs.
    memory: Option<(Reservation, SharePermit)>,
}

impl Transaction {
    pub(crate) const fn new(memory: Reservation, share: SharePermit) -> Self {
        Self {
            commands: Vec::new(),
            bytes: 0,
            memory: Some((memory, share)),
        }
    }

    /// Adds a command. Its arguments are copied, so that they keep no larger memory.
    pub(crate) fn queue(
        &mut self,
        index: CommandIndex,
        arguments: &[Bytes],
        max_bytes: usize,
    ) -> Result<Reply, RedisError> {
        let Some((memory, share)) = &mut self.memory else {
            // It will not run.
            return Ok(Reply::Status("QUEUED"));
        };
        let bytes = arguments
            .iter()
            .map(|argument| ARGUMENT_BYTES + argument.len());
        let bytes = bytes.sum::<usize>();
        let has_memory = memory.try_take(u32::try_from(bytes).unwrap_or(u32::MAX));
        self.bytes += bytes;
        if self.commands.len() == MAX_COMMANDS || self.bytes > max_bytes {
            self.fail();
            return Err(RedisError::new("ERR the transaction is too large"));
        }
        if let Err(error) = share.resize(self.bytes) {
            self.fail();
            return Err(format!("ERR {error}").into());
        }
        if !has_memory {
            self.fail();
            return Err(format!("ERR {OutOfRequestMemory}").into());
        }
        let arguments = arguments
            .iter()
            .map(|argument| Bytes::copy_from_slice(argument));
        self.commands.push((index, arguments.collect()));
        Ok(Reply::Status("QUEUED"))
    }

    /// Notes that a command was refused.
    pub(crate) fn fail(&mut self) {
        self.commands = Vec::new();
        self.bytes = 0;
        self.memory = None;
    }

    /// Returns the approximate memory of the commands.
    pub(crate) const fn buffered_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the commands, if none was refused. Their memory is free again when this is dropped.
    pub(crate) fn finish(&mut self) -> Result<Vec<(CommandIndex, Vec<Bytes>)>, RedisError> {
        if self.memory.is_none() {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            return Err(RedisError::new(text));
        }
        Ok(std::mem::take(&mut self.commands))
    }
}
