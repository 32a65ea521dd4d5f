//! Transactions: writes that take effect together, or not at all.

use super::{Command, Reply, Write, Writer, keys::check_returned, sets::MAX_CLEARED_MEMBERS};
use crate::{Caller, Preconditions, Service, ServiceError};

impl Service {
    /// Makes `writes` in one durable commit, with nothing in between, and returns their replies. If
    /// one of them fails, none takes effect. With a layout, they must be in one partition.
    pub async fn write_transaction(
        &self,
        caller: &Caller,
        writes: Vec<Write>,
    ) -> Result<Vec<Reply>, ServiceError> {
        let Some(first) = writes.first() else {
            return Ok(Vec::new());
        };
        let write = Write {
            id: first.id.clone(),
            command: Command::Transaction(writes),
            preconditions: Preconditions::default(),
        };
        let (mut replies, _) = self.write_some(caller, vec![Ok(write)]).await?;
        match replies.pop().transpose()? {
            Some(Reply::Transaction(replies)) => Ok(replies),
            Some(_) | None => Err(ServiceError::internal("a transaction has another reply")),
        }
    }
}

pub(super) fn run(
    commands: Vec<Write>,
    writer: &mut Writer<'_, '_, '_, '_>,
) -> Result<Reply, ServiceError> {
    let (mut replies, mut bytes) = (Vec::with_capacity(commands.len()), 0);
    for write in commands {
        if !replies.is_empty() && writer.batch.check_space().is_err() {
            let detail = "the transaction changes too much data for one commit";
            return Err(ServiceError::too_large(None, detail));
        }
        writer.cleared_members = 0;
        writer.large_sets.clear();
        let deletes = matches!(&write.command, Command::Keys(command) if command.deletes());
        let reply = match write.command {
            Command::Keys(command) => Reply::Keys(command.run_once(writer)?),
            command => command.run(&write.id, &write.preconditions, writer)?,
        };
        // A large set that has expired can wait for its clean-up. But a deletion must cancel it, or
        // a renewal on another node would bring it back.
        if writer.large_sets.values().any(|size| deletes || *size > 0) {
            let detail = format!(
                "a command in a transaction can delete sets of at most {MAX_CLEARED_MEMBERS} \
                 members together; delete them outside of the transaction"
            );
            return Err(ServiceError::too_large(None, detail));
        }
        bytes += reply.bytes();
        check_returned(bytes)?;
        replies.push(reply);
    }
    Ok(Reply::Transaction(replies))
}
