//! Records the reads of commands on keys in the audit log.
//!
//! The same `GET` runs on a snapshot if it comes alone, and in a commit if it comes with a write,
//! as in `MULTI` or `GETDEL`. With a layout, both happen on another node. So the entries are made
//! from the commands and their replies, on the node of the client.

use grapevine_model::{Collection, Role};
use grapevine_service::{Caller, Replies, Reply, ServiceError, Write};

use super::{KeyOperation, KeyReply, KeysCommand, KeysReply, command::id_in};

/// Commands that are about to run. Running consumes them, so this has copies.
pub(crate) struct ReadAudit(Vec<Option<Write>>);

impl ReadAudit {
    /// Returns `None` if the log does not record reads.
    #[inline]
    pub(crate) fn begin<'a>(
        caller: &Caller,
        writes: impl IntoIterator<Item = &'a Result<Write, ServiceError>>,
    ) -> Option<Self> {
        let copy = |write: &Result<Write, ServiceError>| write.as_ref().ok().cloned();
        let copies = || Self(writes.into_iter().map(copy).collect());
        caller.audit().records(Role::Read).then(copies)
    }

    /// Logs what `replies` show. They belong to the first commands; the others run later.
    pub(crate) fn end(self, caller: &Caller, replies: &Replies) {
        for (write, reply) in self.0.iter().zip(replies) {
            if let (Some(write), Ok(reply)) = (write, reply) {
                for (write, reply) in write.parts().iter().zip(reply.parts()) {
                    log_reads(caller, write, reply);
                }
            }
        }
    }
}

fn log_reads(caller: &Caller, write: &Write, reply: &Reply) {
    let (Some(KeysCommand(operations)), Some(KeysReply::Keys(results))) =
        (write.command.as_feature(), reply.as_feature())
    else {
        return;
    };
    for ((id, operation), result) in operations.iter().zip(results) {
        // A write has an entry for its own key already. But `COPY` also reads its source.
        let own_key = matches!(operation, KeyOperation::Read(_)).then_some(id);
        for id in own_key.into_iter().chain(operation.other_keys()) {
            let stored = id_in(id, operation.collection(Collection::Kv));
            let audited = caller.audit().begin_read("keys get");
            let audited = audited.with_entity(stored.as_ref().unwrap_or(id));
            audited.end_read(count_items(result));
        }
    }
}

fn count_items(result: &KeyReply) -> usize {
    match result {
        KeyReply::Nothing | KeyReply::WrongType | KeyReply::NotAdded(_) => 0,
        KeyReply::Values(values) => values.iter().flatten().count(),
        KeyReply::Members(members) => members.len(),
        KeyReply::Fields(fields) => fields.len(),
        KeyReply::Done
        | KeyReply::Value(_)
        | KeyReply::Number(_)
        | KeyReply::AreMembers(_)
        | KeyReply::Ttl(_)
        | KeyReply::Deadline(_)
        | KeyReply::Type(_) => 1,
    }
}
