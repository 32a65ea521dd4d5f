//! The writes of one request, as the writer runs them.

use std::collections::BTreeMap;

use grapevine_store::{BatchWriter, StoreError};
use serde::{Deserialize, Serialize};

use super::{
    Reply, Write,
    offline::EditDots,
    writer::{Context, MAX_READ_BYTES, Writer, check_holder},
};
use crate::{ServiceError, WriteReceipt};

/// The approximate size limit for all replies of a batch. Once it is reached, the remaining writes
/// are refused before they run, because even a small write may return a large entity.
const MAX_REPLY_BYTES: usize = 8 * 1_024 * 1_024;

/// The reply to a write, with the writes that a node must have to show the result.
pub(super) type Outcome = Result<(Reply, Vec<WriteReceipt>), ServiceError>;

/// Passes the writes to `run` in order, until the commit is full or they have read `max_bytes`.
/// `run` also gets the index of the write, and adds the size of the entities that it reads to its
/// last argument.
pub(super) fn run_all(
    writes: Vec<Result<Write, ServiceError>>,
    batch: &mut BatchWriter<'_, '_>,
    max_bytes: usize,
    mut run: impl FnMut(usize, Write, &mut BatchWriter<'_, '_>, &mut usize) -> Outcome,
) -> CommitResult {
    let (mut bytes, mut read_bytes) = (0_usize, 0);
    let mut replies = Vec::with_capacity(writes.len());
    let mut writes = writes.into_iter();
    let mut full = None;
    while full.is_none()
        && let Some(write) = writes.next()
    {
        let outcome = write.and_then(|write| run(replies.len(), write, batch, &mut read_bytes));
        bytes = bytes.saturating_add(outcome.as_ref().map_or(0, |(reply, _)| reply.bytes()));
        let is_unfinished = matches!(outcome, Ok((Reply::Unfinished(_), _)));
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
    }
}

impl Write {
    /// Makes this write as a whole, or changes nothing.
    pub(super) fn run(
        self,
        context: &Context,
        batch: &mut BatchWriter<'_, '_>,
        read_bytes: &mut usize,
    ) -> Outcome {
        let fence = self.preconditions.lease.clone();
        if let Some(fence) = &fence {
            check_holder(fence, batch)?;
        }
        let missed = || context.others.as_ref().map(|others| others.rows.missed());
        let (missed_before, undo) = (missed(), self.command.edit_dots(context));
        batch.atomically(|batch| {
            let mut writer = Writer {
                batch,
                context,
                fence,
                written: Vec::new(),
                read_bytes: 0,
                cleared_members: 0,
                large_sets: BTreeMap::new(),
                not_found: None,
                arrivals: Vec::new(),
            };
            let reply = self.command.run(&self.id, &self.preconditions, &mut writer);
            let reply = reply.and_then(|reply| {
                for arrival in std::mem::take(&mut writer.arrivals) {
                    arrival.complete(&mut writer)?;
                }
                Ok(reply)
            });
            *read_bytes += writer.read_bytes;
            if missed() != missed_before {
                // The replica fetches the rows, and runs the write again.
                undo.into_iter().for_each(EditDots::restore);
                return Err(StoreError::Overloaded.into());
            }
            // With `not_found`, the write stays although the client gets an error.
            reply.map(|reply| writer.not_found.map_or(Ok((reply, writer.written)), Err))
        })?
    }
}

/// The result of a commit.
pub(crate) struct CommitResult {
    /// The replies.
    pub(crate) replies: Vec<Outcome>,
    /// The writes that were not tried.
    pub(crate) rest: Vec<Result<Write, ServiceError>>,
    /// The reason why they were not tried.
    pub(super) full: Option<Full>,
    /// The approximate size of the replies and of the entities that were read.
    pub(super) bytes: usize,
}

/// The reason why a commit takes no more writes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Full {
    /// The replies are too large.
    Replies,
    /// The entities that were read are too large.
    Reads,
    /// The changed rows are too large.
    Batch,
}

impl Full {
    /// Returns the error of a write that was not tried.
    pub(super) fn error(self) -> ServiceError {
        let detail = match self {
            Self::Replies => format!(
                "not tried, because the replies before it have {MAX_REPLY_BYTES} bytes; send it in another request"
            ),
            Self::Reads => "not tried, because the writes before it changed entities that are too large together; send it in another request".to_owned(),
            Self::Batch => return StoreError::Overloaded.into(),
        };
        ServiceError::too_large(None, detail)
    }
}
