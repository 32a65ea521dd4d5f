//! Hot keys: keys that one commit sets or counts several times, such as a counter of visits.
//!
//! The first command on a key runs as usual. Further ones of the same kind become one write: of the
//! last value, or of the sum. That write is made before any other kind of command runs, and before
//! the commit ends.
//!
//! Law: every reply, and the data after the commit, are as if each command had made its own write.

use std::{any::Any, collections::BTreeMap, sync::Arc};

use grapevine_model::{EntityId, kv::EncodedValue};
use grapevine_store::BatchWriter;

use grapevine_service::{Command, CommitContext, Outcome, ServiceError, Write};

use super::{KeyOperation, KeyReply, KeysCommand, KeysReply};

/// A longer value is written at once, so that it counts for the size of its commit.
const MAX_VALUE_BYTES: usize = 4 * 1_024;

/// The maximum number of keys. Their writes may count for the limits of another request, so they
/// must be few.
const MAX_KEYS: usize = 64;

/// The index of a request in the commit, and of a command in the request.
type CommandIndex = (usize, usize);

/// The keys that were set or counted since the last other command.
#[derive(Default)]
pub(super) struct HotKeys {
    keys: BTreeMap<EntityId, HotKey>,
    /// The commands whose shared write failed.
    failed: Vec<(CommandIndex, ServiceError)>,
}

struct HotKey {
    /// The context of the first command.
    context: CommitContext,
    unwritten: Unwritten,
    /// The commands that wait for the write.
    commands: Vec<CommandIndex>,
}

enum Unwritten {
    /// The last encoded value.
    Value(EncodedValue),
    /// The sum of the counts, and the number after them.
    Counts { sum: i64, number: i64 },
}

impl HotKeys {
    /// Runs a command, or adds it to the write of its key.
    pub(super) fn run(
        &mut self,
        index: CommandIndex,
        mut write: Write,
        context: &CommitContext,
        batch: &mut BatchWriter<'_, '_>,
        read_bytes: &mut usize,
    ) -> Outcome {
        let Some((id, operation)) = sets_or_counts(&mut write) else {
            self.write_all(batch, read_bytes);
            return write.run(context, batch, read_bytes);
        };
        if let Some(key) = self.keys.get_mut(id) {
            if key.context.request.only == context.request.only
                && let Some(reply) = key.unwritten.add(operation)
            {
                key.commands.push(index);
                return Ok((KeysReply::Keys(vec![reply]).into(), Vec::new()));
            }
            self.write_all(batch, read_bytes);
        } else if self.keys.len() == MAX_KEYS {
            self.write_all(batch, read_bytes);
        }
        let id = id.clone();
        let outcome = write.run(context, batch, read_bytes);
        let unwritten = match only_reply(&outcome) {
            Some(KeyReply::Done) => Unwritten::Value(EncodedValue::default()),
            Some(&KeyReply::Number(number)) => Unwritten::Counts { sum: 0, number },
            Some(_) | None => return outcome,
        };
        let key = HotKey {
            context: context.clone(),
            unwritten,
            commands: Vec::new(),
        };
        self.keys.insert(id, key);
        outcome
    }

    /// Makes the writes that are left. Returns the commands that failed although [`Self::run`]
    /// returned a reply.
    pub(super) fn finish(
        mut self,
        batch: &mut BatchWriter<'_, '_>,
    ) -> Vec<(CommandIndex, ServiceError)> {
        self.write_all(batch, &mut 0);
        self.failed
    }

    fn write_all(&mut self, batch: &mut BatchWriter<'_, '_>, read_bytes: &mut usize) {
        let keys = core::mem::take(&mut self.keys).into_iter();
        for (id, key) in keys.filter(|(_, key)| !key.commands.is_empty()) {
            let operation = match key.unwritten {
                Unwritten::Value(encoded) => KeyOperation::Set {
                    encoded,
                    exists: None,
                },
                Unwritten::Counts { sum, .. } => KeyOperation::Add(sum),
            };
            let write = Write::new(id.clone(), KeysCommand(vec![(id, operation)]));
            let outcome = write.run(&key.context, batch, read_bytes);
            if !matches!(
                only_reply(&outcome),
                Some(KeyReply::Done | KeyReply::Number(_))
            ) {
                let error = outcome.err().unwrap_or_else(|| {
                    ServiceError::conflict(None, "the number cannot be changed")
                });
                self.failed
                    .extend(key.commands.into_iter().map(|index| (index, error.clone())));
            }
        }
    }
}

impl Unwritten {
    /// Adds an operation, and returns its reply; `None` if it is of the other kind, or if a number
    /// would overflow.
    fn add(&mut self, operation: &mut KeyOperation) -> Option<KeyReply> {
        match (self, operation) {
            (Self::Value(last), KeyOperation::Set { encoded, .. }) => {
                *last = core::mem::take(encoded);
                Some(KeyReply::Done)
            }
            (Self::Counts { sum, number }, KeyOperation::Add(by)) => {
                (*sum, *number) = (sum.checked_add(*by)?, number.checked_add(*by)?);
                Some(KeyReply::Number(*number))
            }
            (Self::Value(_) | Self::Counts { .. }, _) => None,
        }
    }
}

/// Returns the key and the operation, if `write` only sets or counts one key, without a condition.
fn sets_or_counts(write: &mut Write) -> Option<(&EntityId, &mut KeyOperation)> {
    let Command::Feature(command) = &mut write.command else {
        return None;
    };
    let KeysCommand(operations) = (Arc::get_mut(command)? as &mut dyn Any).downcast_mut()?;
    let [(id, operation)] = &mut operations[..] else {
        return None;
    };
    let is_plain = matches!(operation, KeyOperation::Add(_))
        || matches!(operation, KeyOperation::Set { encoded, exists: None } if encoded.size() <= MAX_VALUE_BYTES);
    (is_plain && write.preconditions.lease.is_none()).then_some((id, operation))
}

fn only_reply(outcome: &Outcome) -> Option<&KeyReply> {
    let (reply, _) = outcome.as_ref().ok()?;
    match reply.as_feature()? {
        KeysReply::Keys(replies) => replies.first(),
        KeysReply::Unfinished(_) => None,
    }
}
