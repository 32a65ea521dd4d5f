//! Hot keys: keys that one commit changes several times, such as a counter of visits.
//!
//! The first command on a key runs as usual. Further ones of the same kind become one write, for
//! example of their sum. That write is made before any other kind of command runs, and before the
//! commit ends.
//!
//! Law: every reply, and the data after the commit, are as if each command had made its own write.

use grapevine_model::EntityId;
use grapevine_store::BatchWriter;

use super::shared_count::SharedCount;
use crate::{
    Command, CommandWriter, CommitContext, CommitResult, Outcome, Preconditions, Reply,
    ServiceError, Write, WriteReceipt,
};

/// The maximum number of keys. Their writes may count for the limits of another request, so they
/// must be few.
const MAX_KEYS: usize = 64;

/// The index of a request in the commit, and of a command in the request.
type CommandIndex = (usize, usize);

/// The result of a shared write.
type Receipts = Result<Vec<WriteReceipt>, ServiceError>;

/// The keys that were changed since the last command that cannot share a write.
#[derive(Default)]
pub struct HotKeys<'a> {
    keys: Vec<HotKey<'a>>,
    /// The outcome of each shared write, with its commands.
    outcomes: Vec<(Receipts, Vec<CommandIndex>)>,
}

struct HotKey<'a> {
    id: EntityId,
    /// The context of the first command.
    context: &'a CommitContext,
    last_reply: Reply,
    pending: PendingWrite,
    commands: Vec<CommandIndex>,
}

/// The write that has the effect of all commands on a key but the first.
enum PendingWrite {
    Count(SharedCount),
    Feature(Option<Command>),
}

impl<'a> HotKeys<'a> {
    /// Runs a command, or adds it to the write of its key.
    pub fn run(
        &mut self,
        index: CommandIndex,
        write: Write,
        context: &'a CommitContext,
        batch: &mut BatchWriter<'_, '_>,
        read_bytes: &mut usize,
    ) -> Outcome {
        if !write.can_share() {
            self.write_all(batch, read_bytes);
            return write.run(context, batch, read_bytes, None);
        }
        let partition = write.id.partition();
        let has_id = |key: &&mut HotKey<'_>| key.id.partition() == partition && key.id == write.id;
        if let Some(key) = self.keys.iter_mut().find(has_id) {
            let collections = |context: &'a CommitContext| {
                context.request.scope().key_collections(write.id.key())
            };
            if collections(key.context).eq(collections(context))
                && let Some(reply) = key.share(&write.command, context, batch)
            {
                key.last_reply = reply.clone();
                key.commands.push(index);
                return Ok((reply, Vec::new()));
            }
            self.write_all(batch, read_bytes);
        } else if self.keys.len() == MAX_KEYS {
            self.write_all(batch, read_bytes);
        }
        let id = write.id.clone();
        let pending = if write.command.feature().is_some() {
            PendingWrite::Feature(None)
        } else {
            PendingWrite::Count(SharedCount::default())
        };
        let (reply, receipts) = write.run(context, batch, read_bytes, None)?;
        self.keys.push(HotKey {
            id,
            context,
            last_reply: reply.clone(),
            pending,
            commands: Vec::new(),
        });
        Ok((reply, receipts))
    }

    /// Makes the writes that are left. Gives each command the receipts of its shared write, or the
    /// error.
    pub fn finish(mut self, batch: &mut BatchWriter<'_, '_>, results: &mut [CommitResult]) {
        self.write_all(batch, &mut 0);
        for (shared, commands) in self.outcomes {
            for (request, index) in commands {
                match (&shared, &mut results[request].replies[index]) {
                    (Ok(shared), Ok((_, receipts))) => receipts.clone_from(shared),
                    (Ok(_), Err(_)) => {}
                    (Err(error), outcome) => *outcome = Err(error.clone()),
                }
            }
        }
    }

    fn write_all(&mut self, batch: &mut BatchWriter<'_, '_>, read_bytes: &mut usize) {
        for key in self.keys.drain(..).filter(|key| !key.commands.is_empty()) {
            let outcome = match key.pending {
                PendingWrite::Count(count) => {
                    count.write(&key.id, &key.context.request, batch, read_bytes)
                }
                PendingWrite::Feature(None) => continue,
                PendingWrite::Feature(Some(command)) => {
                    match Write::new(key.id, command).run(key.context, batch, read_bytes, None) {
                        Ok((Reply::Feature(reply), _)) if !reply.confirms_shared_write() => {
                            Err(ServiceError::conflict(None, "the value cannot be changed"))
                        }
                        outcome => outcome.map(|(_, receipts)| receipts),
                    }
                }
            };
            self.outcomes.push((outcome, key.commands));
        }
    }
}

impl HotKey<'_> {
    /// Adds a command to the pending write, and returns its reply; `None` if it must run alone.
    fn share(
        &mut self,
        command: &Command,
        context: &CommitContext,
        batch: &mut BatchWriter<'_, '_>,
    ) -> Option<Reply> {
        // A quota must refuse only the command that exceeds it.
        let has_quotas = context.request.quotas.is_some() || self.context.request.quotas.is_some();
        match (&mut self.pending, command) {
            (PendingWrite::Count(count), Command::Counter(command)) => {
                let mut writer = CommandWriter::new(batch.reborrow(), &context.request, None);
                count.add(&self.id, command, &self.last_reply, &mut writer)
            }
            (PendingWrite::Feature(pending), Command::Feature(command)) if !has_quotas => {
                let earlier = pending.as_ref().and_then(Command::feature);
                let (both, reply) = command.share(earlier, &self.last_reply)?;
                *pending = Some(Command::Feature(both));
                Some(reply)
            }
            _ => None,
        }
    }
}

impl Write {
    /// Returns true if the write changes one key, without a condition, in a way that adds up.
    #[must_use]
    pub fn can_share(&self) -> bool {
        let adds_up = match &self.command {
            Command::Counter(command) => command.plain_count().is_some(),
            Command::Feature(command) => command.can_share(),
            _ => false,
        };
        adds_up && self.preconditions == Preconditions::default()
    }
}
