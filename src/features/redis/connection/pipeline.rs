//! Commands that have arrived together. They are answered in order, and share one read or one
//! durable commit.

use std::{collections::VecDeque, mem, vec};

use grapevine_model::EntityId;
use grapevine_service::{Caller, Reply as ServiceReply, ServiceError, Write, WriteTracker};

use crate::{
    keyspace::{KeyOperation, KeyReply, KeysCommand, KeysReply, ReadAudit},
    protocol::reply::{RedisError, Reply},
    service::RedisService,
};

/// Once the data and the replies of a read have this size, the replies are sent, and other clients
/// get their turn.
const MAX_READ_BYTES: usize = 1_024 * 1_024;

/// The index of a command in the table of all commands.
pub(crate) type CommandIndex = usize;

/// The request of a command to the service, and the format of its reply.
pub(crate) struct Plan {
    write: Write,
    is_read: bool,
    reply: PendingReply,
}

/// The results for the keys of a command.
pub(crate) type Replies = vec::IntoIter<KeyReply>;
/// Turns them into its reply.
pub(crate) type Render = fn(Replies) -> Reply;

impl Plan {
    /// The plan of a command on keys.
    pub(crate) fn from_keys(
        operations: Vec<(EntityId, KeyOperation)>,
        render: Render,
    ) -> Result<Self, RedisError> {
        let (id, _) = operations.first().ok_or(RedisError::SYNTAX)?;
        let id = id.clone();
        let command = KeysCommand(operations);
        Ok(Self {
            is_read: command.is_read(),
            write: Write::new(id, command),
            reply: PendingReply::Keys(render),
        })
    }

    /// The plan of another write, which has the reply `reply`.
    pub(crate) const fn from_write(write: Write, reply: Reply) -> Self {
        Self {
            write,
            is_read: false,
            reply: PendingReply::Fixed(reply),
        }
    }
}

/// The reply to a command, with the index of the command in the table.
pub(crate) type IndexedReply = (Option<CommandIndex>, Reply);

/// The reply to a command, or how it is made of the result.
enum PendingReply {
    Ready(Reply),
    /// It is made of the results for the keys.
    Keys(Render),
    /// It is this, if the write succeeds.
    Fixed(Reply),
}

/// The results of some commands, in order.
type Results = Vec<Result<ServiceReply, ServiceError>>;

/// Commands that were not answered yet.
#[derive(Default)]
pub(crate) struct Pipeline {
    steps: VecDeque<(Option<CommandIndex>, PendingReply)>,
    /// The requests of the waiting steps to the service, in the same order.
    writes: VecDeque<Result<Write, ServiceError>>,
    /// Whether any of it changes data.
    has_changes: bool,
    /// True if the last read reached [`MAX_READ_BYTES`], or left commands for the next one.
    has_read_much: bool,
}

impl Pipeline {
    pub(crate) fn len(&self) -> usize {
        self.steps.len()
    }

    /// Adds a command that needs nothing of the service.
    pub(crate) fn push_reply(&mut self, index: Option<CommandIndex>, reply: Reply) {
        self.steps.push_back((index, PendingReply::Ready(reply)));
    }

    /// Adds a command, or the error of its arguments.
    pub(crate) fn push_result(&mut self, index: CommandIndex, plan: Result<Plan, RedisError>) {
        match plan {
            Ok(plan) => {
                self.has_changes |= !plan.is_read;
                self.writes.push_back(Ok(plan.write));
                self.steps.push_back((Some(index), plan.reply));
            }
            Err(error) => self.push_reply(Some(index), Reply::Error(error)),
        }
    }

    /// Runs all commands as one transaction. If one of them is refused, none takes effect.
    pub(crate) async fn run_transaction(
        mut self,
        service: &RedisService,
        caller: &Caller,
    ) -> Result<Vec<IndexedReply>, RedisError> {
        for (_, step) in &self.steps {
            if let PendingReply::Ready(Reply::Error(error)) = step
                && error.is_refusal
            {
                return Err(error.aborted());
            }
        }
        service
            .router
            .check_transaction(self.writes.iter().flatten())?;
        let results = if self.has_changes {
            let are_reads = self.are_reads();
            let writes = mem::take(&mut self.writes);
            let writes = writes.into_iter().flatten().collect();
            let replies = service.write_transaction(caller, writes).await;
            let replies = replies.map_err(transaction_error)?;
            let mut results = replies.into_iter().map(Ok).collect();
            confirm(service, caller, &mut results, &are_reads).await;
            results
        } else if self.writes.is_empty() {
            Vec::new()
        } else {
            let results = self.read(service, caller).await?;
            if let Some(Err(error)) = results.iter().find(|result| result.is_err()) {
                return Err(transaction_error(error.clone()));
            }
            results
        };
        let mut replies = Vec::with_capacity(self.steps.len());
        for result in results {
            self.complete_next(&mut replies, result.map_err(RedisError::from));
        }
        let full = "ERR not tried, because the commands before it read too much";
        self.refuse(&mut replies, &RedisError::refusal(full));
        Ok(replies)
    }

    fn are_reads(&self) -> Vec<bool> {
        self.writes.iter().map(is_read).collect()
    }

    /// Runs as many commands as fit in one read or one commit, and returns their replies. The
    /// others stay.
    pub(crate) async fn run_some(
        &mut self,
        service: &RedisService,
        caller: Result<&Caller, RedisError>,
    ) -> Vec<IndexedReply> {
        let mut replies = Vec::with_capacity(self.steps.len());
        if !self.writes.is_empty() {
            let results = match caller {
                Ok(caller) if self.has_changes => self.commit(service, caller).await,
                Ok(caller) => self.read(service, caller).await,
                Err(error) => Err(error),
            };
            match results {
                Ok(results) => {
                    for result in results {
                        self.complete_next(&mut replies, result.map_err(RedisError::from));
                    }
                }
                Err(error) => self.refuse(&mut replies, &error),
            }
        }
        if self.writes.is_empty() {
            self.drain_ready(&mut replies);
            self.has_changes = false;
        }
        replies
    }

    /// Gives other clients their turn after a large read. Send its replies first: until then, no
    /// limit counts their memory.
    pub(crate) async fn give_way(&mut self) {
        if mem::take(&mut self.has_read_much) {
            tokio::task::yield_now().await;
        }
    }

    /// Replies to all commands that wait with an error.
    fn refuse(&mut self, replies: &mut Vec<IndexedReply>, error: &RedisError) {
        self.writes.clear();
        self.has_changes = false;
        while !self.steps.is_empty() {
            self.complete_next(replies, Err(error.clone()));
        }
    }

    async fn commit(
        &mut self,
        service: &RedisService,
        caller: &Caller,
    ) -> Result<Results, RedisError> {
        let needs_confirmation = caller
            .tracker()
            .is_some_and(WriteTracker::needs_confirmation);
        let are_reads = needs_confirmation.then(|| self.are_reads());
        let writes = mem::take(&mut self.writes);
        let (mut results, rest) = service.commit(caller, writes.into()).await?;
        self.writes = rest.into();
        if let Some(are_reads) = are_reads {
            confirm(service, caller, &mut results, &are_reads).await;
        }
        Ok(results)
    }

    async fn read(
        &mut self,
        service: &RedisService,
        caller: &Caller,
    ) -> Result<Results, RedisError> {
        let audit = ReadAudit::begin(caller, &self.writes);
        let reading = service
            .reads
            .run_reads(caller, &mut self.writes, MAX_READ_BYTES);
        let (results, bytes) = reading.await?;
        if let Some(audit) = audit {
            audit.end(caller, &results);
        }
        self.has_read_much = bytes >= MAX_READ_BYTES || !self.writes.is_empty();
        Ok(results)
    }

    /// Replies to the first command that waits, and those before it.
    fn complete_next(
        &mut self,
        replies: &mut Vec<IndexedReply>,
        result: Result<ServiceReply, RedisError>,
    ) {
        self.drain_ready(replies);
        if let Some((index, pending)) = self.steps.pop_front() {
            let reply = match (result, pending) {
                (Err(error), _) => Reply::Error(error),
                (Ok(reply), PendingReply::Keys(render)) => match reply.into_feature() {
                    Some(KeysReply::Keys(results)) => render(results.into_iter()),
                    Some(KeysReply::Unfinished(_)) | None => Reply::Nothing,
                },
                (Ok(_), PendingReply::Fixed(reply) | PendingReply::Ready(reply)) => reply,
            };
            replies.push((index, reply));
        }
    }

    /// Replies to the first commands, up to one that waits.
    fn drain_ready(&mut self, replies: &mut Vec<IndexedReply>) {
        while matches!(self.steps.front(), Some((_, PendingReply::Ready(_)))) {
            if let Some((index, PendingReply::Ready(reply))) = self.steps.pop_front() {
                replies.push((index, reply));
            }
        }
    }
}

/// Waits for the write concern. If too few replicas confirm, the writes among `results` get that
/// error.
async fn confirm(
    service: &RedisService,
    caller: &Caller,
    results: &mut Results,
    are_reads: &[bool],
) {
    if let Err(error) = service.confirmations.confirm(caller).await {
        for (result, is_read) in results.iter_mut().zip(are_reads) {
            if !is_read && result.is_ok() {
                *result = Err(error.clone());
            }
        }
    }
}

/// Returns the reply to an `EXEC` that failed. `EXECABORT` says that nothing was changed.
fn transaction_error(error: ServiceError) -> RedisError {
    let may_have_run = matches!(
        error,
        ServiceError::Timeout(_) | ServiceError::Unavailable(_) | ServiceError::Internal(_)
    );
    let error = RedisError::from(error);
    if may_have_run { error } else { error.aborted() }
}

fn is_read(write: &Result<Write, ServiceError>) -> bool {
    let command = write
        .as_ref()
        .ok()
        .and_then(|write| write.command.as_feature());
    command.is_some_and(KeysCommand::is_read)
}
