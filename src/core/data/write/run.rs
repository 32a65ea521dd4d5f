//! Runs the writes of one request on the writer thread.

use std::{fmt::Debug, time::Duration};

use grapevine_access::Account;
use grapevine_crdt::raw::Timestamp;
use grapevine_model::EntityId;
use grapevine_store::{BatchWriter, StoreError};
use serde::{Deserialize, Serialize};

use super::{fences::check_holder, writer::MAX_READ_BYTES};
use crate::{
    Command, CommandWriter, CounterCommand, Features, OfflineCommand, Preconditions, PreparedEdit,
    Reader, Receipts, Replies, Reply, RequestContext, RequestQuotas, ServiceError, Write,
    WriteReceipt, check_reply_size,
    collections::sets::commands::refuse_large_sets,
    idempotency::keyed_request::reserve_key,
    offline::{command::EditDots, transaction::run_edit_transaction},
    quota::check::MemberChange,
};

/// The approximate size limit for all replies of a batch. Once it is reached, the remaining writes
/// are refused before they run, because even a small write may return a large entity.
pub const MAX_REPLY_BYTES: usize = 8 * 1_024 * 1_024;

/// An estimate of the work that follows a write, for each byte of its rows and its reply: the log,
/// the flush, the pushes and the response. Many clients share that work, so it cannot be measured.
const COST_PER_BYTE: Duration = Duration::from_nanos(10);

/// The reply to a write, with the writes that a node must have to show the result.
pub type Outcome = Result<(Reply, Vec<WriteReceipt>), ServiceError>;

/// The input with which the writer thread runs the writes of one request.
#[derive(Clone, Debug)]
pub struct CommitContext {
    /// The time, the rights and the limits that all writes of the request share.
    pub request: RequestContext,
    /// The features of this node.
    pub features: Features,
}

/// Passes the writes to `run` in order, until the commit is full or they have read `max_bytes`.
/// `run` also gets the index of the write, and adds the size of the entities that it reads to its
/// last argument. With an `account`, it also stops when the turn of that user is over.
pub fn run_all(
    writes: Vec<Result<Write, ServiceError>>,
    batch: &mut BatchWriter<'_, '_>,
    max_bytes: usize,
    account: Option<&Account>,
    mut run: impl FnMut(usize, Write, &mut BatchWriter<'_, '_>, &mut usize) -> Outcome,
) -> CommitResult {
    let mut bytes = 0_usize;
    let mut read_bytes = 0;
    let mut replies = Vec::with_capacity(writes.len());
    let mut writes = writes.into_iter();
    let mut full = None;
    let turn = account.map(|account| account.writer.begin());
    while full.is_none() && !writes.as_slice().is_empty() {
        if turn.as_ref().is_some_and(|is_over| is_over()) {
            full = Some(Full::Turn);
            break;
        }
        let write = writes.next().expect("a write is left");
        let bytes_before = batch.commit_bytes() + bytes;
        let work = || {
            let outcome = write.and_then(|write| run(replies.len(), write, batch, &mut read_bytes));
            bytes += outcome.as_ref().map_or(0, |(reply, _)| reply.bytes());
            outcome
        };
        let outcome = if let Some(account) = account {
            let outcome = account.writer.measure(work);
            let growth = (batch.commit_bytes() + bytes).saturating_sub(bytes_before);
            account
                .writer
                .charge(COST_PER_BYTE * u32::try_from(growth).unwrap_or(u32::MAX));
            outcome
        } else {
            work()
        };
        let is_unfinished =
            matches!(&outcome, Ok((Reply::Feature(reply), _)) if reply.is_unfinished());
        replies.push(outcome);
        full = if is_unfinished {
            Some(Full::Batch)
        } else if bytes >= MAX_REPLY_BYTES {
            Some(Full::Replies)
        } else if read_bytes >= max_bytes.min(MAX_READ_BYTES) {
            Some(Full::Reads)
        } else {
            batch.check_space().err().map(|_| Full::Batch)
        };
    }
    CommitResult {
        replies,
        rest: writes.collect(),
        full,
        bytes: bytes.saturating_add(read_bytes),
        reply_bytes: bytes,
        clock: None,
    }
}

impl Write {
    /// Runs a command that only reads. Adds the size of the entities that it reads, and of its
    /// reply, to `bytes`.
    pub fn read(&self, reader: &Reader, bytes: &mut usize) -> Result<Reply, ServiceError> {
        let reply = match &self.command {
            Command::Counter(CounterCommand::Read) => Reply::Counter(reader.counter(&self.id)?),
            Command::Counter(CounterCommand::ReadCorrected) => {
                Reply::Counter(reader.corrected_counter(&self.id)?)
            }
            Command::Feature(command) => command.read(reader, bytes)?,
            _ => return Err(ServiceError::internal("this command is not a read")),
        };
        *bytes += reply.bytes();
        Ok(reply)
    }

    /// Returns true if [`Self::read`] may read many rows, so that it needs a thread that may block.
    #[must_use]
    pub const fn is_long_read(&self) -> bool {
        matches!(
            self.command,
            Command::Counter(CounterCommand::ReadCorrected)
        )
    }

    /// Makes this write as a whole, or changes nothing.
    ///
    /// `check` runs after the command, and before the quotas judge its result. An error of `check`
    /// undoes the write, and replaces the reply or the error of the command.
    pub fn run(
        self,
        CommitContext { request, features }: &CommitContext,
        batch: &mut BatchWriter<'_, '_>,
        read_bytes: &mut usize,
        check: Option<&dyn Fn() -> Result<(), ServiceError>>,
    ) -> Outcome {
        let fence = self.preconditions.lease.clone();
        if let Some(fence) = &fence {
            check_holder(fence, batch.rows())?;
        }
        let undo: Vec<_> = self
            .offline_edits()
            .map(OfflineCommand::edit_dots)
            .collect();
        let edit_target = self.is_client_edit().then_some(&self.id);
        let is_transaction = matches!(self.command, Command::Transaction(_));
        let guards = request
            .quotas
            .as_ref()
            .map(|_| RequestQuotas::guards_in(&request.folders, &self));
        let guards = guards.unwrap_or_default();
        let outcome: Outcome = batch.atomically(|batch| {
            let mut writer = CommandWriter::new(batch.reborrow(), request, fence);
            let before = writer.read_guards(&guards)?;
            let reply = run_command(
                self.command,
                &self.id,
                &self.preconditions,
                features,
                &mut writer,
            );
            *read_bytes += writer.read_bytes;
            if let Some(check) = check {
                check()?;
            }
            let mut reply = reply?;
            let after = writer.read_guards(&guards)?;
            let members = MemberChange::new(&before, &after, is_transaction, request.now_ms);
            writer.check_quotas(edit_target, members)?;
            if writer.is_replay {
                reply = Reply::Replayed(Box::new(reply));
            }
            Ok((reply, writer.written))
        });
        if outcome.is_err() {
            undo.into_iter().for_each(EditDots::restore);
        }
        outcome
    }
}

fn run_command(
    command: Command,
    id: &EntityId,
    preconditions: &Preconditions,
    features: &Features,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    match command {
        Command::Kv(command) => command.run(id, preconditions, writer),
        Command::Counter(command) => command.run(id, preconditions, writer),
        Command::Topic(command) => command.run(id, preconditions, writer),
        Command::Map(command) => {
            let judge = writer.context.judge(id)?;
            command.run(id, preconditions, &judge, writer)
        }
        Command::Set(command) => command.run(preconditions, writer),
        Command::Feature(command) => command.run(id, preconditions, writer),
        Command::Offline(mut command) => run_offline(&mut command, id, features, writer),
        Command::Recover(command) => command.run(id, features, writer).map(Reply::Recovered),
        Command::LoadMetadata(data) => data.load(id, features, writer).map(|()| Reply::Done),
        Command::Unbind(epoch) => writer.unbind(id, epoch).map(|()| Reply::Deleted),
        Command::Purge => {
            features.require_type(id.collection())?.purge(id, writer)?;
            Ok(Reply::Deleted)
        }
        Command::ReserveKey(key) => reserve_key(id, key, writer),
        Command::Transaction(parts) if parts.iter().any(Write::is_client_edit) => {
            run_edit_transaction(parts, writer, &|part, writer| {
                run_command(
                    part.command,
                    &part.id,
                    &part.preconditions,
                    features,
                    writer,
                )
            })
        }
        Command::Transaction(parts) => run_transaction(parts, features, writer),
    }
}

fn run_offline(
    command: &mut OfflineCommand,
    id: &EntityId,
    features: &Features,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    if let Some(too_old) = command.too_old() {
        return Ok(too_old);
    }
    let mut index_rows = None;
    match command.prepared.take() {
        Some(PreparedEdit::Update(entity)) => writer.batch.offer(entity),
        Some(PreparedEdit::Creation(rows)) => {
            index_rows = writer.batch.entity(id)?.is_empty().then_some(rows);
        }
        None => {}
    }
    writer.cancel_duplicates(id)?;
    writer.batch.set_index_rows(id, index_rows);
    let result = match features.collection(id.collection()) {
        Some(rules) => rules.merge_offline(command, id, writer),
        None => command.run(id, writer),
    };
    writer.batch.set_index_rows(id, None);
    result
}

fn run_transaction(
    parts: Vec<Write>,
    features: &Features,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    let mut replies = Vec::with_capacity(parts.len());
    let mut bytes = 0;
    writer.is_in_transaction = true;
    for write in parts {
        if !replies.is_empty() && writer.batch.check_space().is_err() {
            let detail = "the transaction changes too much data for one commit";
            return Err(ServiceError::too_large(None, detail));
        }
        writer.check_time()?;
        writer.cleared_members = 0;
        writer.large_sets.clear();
        let reply = run_command(
            write.command,
            &write.id,
            &write.preconditions,
            features,
            writer,
        )?;
        refuse_large_sets(false, writer)?;
        bytes += reply.bytes();
        check_reply_size(bytes)?;
        replies.push(reply);
    }
    Ok(Reply::Transaction(replies))
}

/// The result of a commit.
#[derive(Debug, Default)]
pub struct CommitResult {
    /// The outcomes of the writes that were tried.
    pub replies: Vec<Outcome>,
    /// The writes that were not tried.
    pub rest: Vec<Result<Write, ServiceError>>,
    /// The reason why they were not tried.
    pub full: Option<Full>,
    /// The approximate size of the replies and of the entities that were read, in bytes.
    pub bytes: usize,
    /// The part of `bytes` that the replies have.
    pub reply_bytes: usize,
    /// The logical time after the commit, if a later write of the session can become a hint. A
    /// hint has no dot, so only this time orders it after the commit.
    pub clock: Option<Timestamp>,
}

impl CommitResult {
    /// Takes the replies, and adds to `written` what the next session token must name.
    pub fn take_replies(&mut self, written: &mut Receipts) -> Replies {
        written.clock = written.clock.max(self.clock);
        for receipt in self
            .replies
            .iter()
            .flatten()
            .flat_map(|(_, receipts)| receipts)
        {
            written.add(receipt);
        }
        self.replies
            .drain(..)
            .map(|outcome| outcome.map(|(reply, _)| reply))
            .collect()
    }
}

impl FromIterator<Outcome> for CommitResult {
    fn from_iter<I: IntoIterator<Item = Outcome>>(outcomes: I) -> Self {
        Self {
            replies: outcomes.into_iter().collect(),
            ..Self::default()
        }
    }
}

/// The reason why a commit takes no more writes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Full {
    /// The replies are too large.
    Replies,
    /// The entities that were read are too large.
    Reads,
    /// The changed rows are too large.
    Batch,
    /// The turn of the user is over. The other writes run in its next turn.
    Turn,
}

impl Full {
    /// Returns the error of a write that was not tried.
    #[must_use]
    pub fn error(self) -> ServiceError {
        let detail = match self {
            Self::Replies => format!(
                "not tried, because the replies before it have {MAX_REPLY_BYTES} bytes; send it in another request"
            ),
            Self::Reads => "not tried, because the writes before it changed entities that are too large together; send it in another request".to_owned(),
            Self::Batch | Self::Turn => return StoreError::Overloaded.into(),
        };
        ServiceError::too_large(None, detail)
    }
}
