//! Joins the counts of one counter in a batch, if they have idempotency keys. So the counter
//! records one key of the batch, and not one for each count.

use std::collections::BTreeMap;

use grapevine_model::{Direction, EntityId};

use super::{Command, CounterCommand, Replies, Reply, Write};
use crate::{Caller, ServiceError};

/// A count that was added to an earlier one.
pub(super) struct CoalescedCount {
    /// Its index in the batch.
    index: usize,
    /// The index of the write that it is a part of.
    write: usize,
    /// The amount that it adds to the counter.
    change: i128,
}

/// Authorizes the writes, and joins each count with the write before it to the same counter, if
/// that is such a count too.
///
/// If `caller` may not make one of the joined counts, all are refused. Otherwise a retry with other
/// rights would record another key, and count again.
pub(super) fn authorize_and_join(
    batch: Vec<Result<Write, ServiceError>>,
    caller: &Caller,
) -> (Vec<Result<Write, ServiceError>>, Vec<CoalescedCount>) {
    let has_several = batch.len() > 1;
    let mut writes: Vec<Result<Write, ServiceError>> = Vec::with_capacity(batch.len());
    let mut last: BTreeMap<EntityId, usize> = BTreeMap::new();
    let (mut joined, mut refused) = (Vec::new(), Vec::new());
    for (index, next) in batch.into_iter().enumerate() {
        if let Ok(next) = &next {
            let refusal = next.authorize(caller).err();
            if let Some(&write) = last.get(&next.id)
                && let Ok(before) = &mut writes[write]
                && let Some(change) = join(before, next)
            {
                joined.push(CoalescedCount {
                    index,
                    write,
                    change,
                });
                refused.extend(refusal.map(|error| (write, error)));
                continue;
            }
            refused.extend(refusal.map(|error| (writes.len(), error)));
            if has_several && matches!(next.command, Command::Counter(_)) {
                last.insert(next.id.clone(), writes.len());
            }
        }
        writes.push(next);
    }
    for (write, error) in refused {
        writes[write] = Err(error);
    }
    (writes, joined)
}

/// Adds the count `next` to the count `write`, and returns what it adds to the counter; `None` if
/// they cannot be joined.
fn join(write: &mut Write, next: &Write) -> Option<i128> {
    let (
        Command::Counter(CounterCommand::Count {
            direction,
            by,
            key: Some(_),
        }),
        Command::Counter(CounterCommand::Count {
            direction: other,
            by: more,
            key: Some(_),
        }),
    ) = (&mut write.command, &next.command)
    else {
        return None;
    };
    if direction != other || !write.preconditions.is_empty() || !next.preconditions.is_empty() {
        return None;
    }
    *by = by.checked_add(*more)?;
    Some(match direction {
        Direction::Increment => i128::from(*more),
        Direction::Decrement => -i128::from(*more),
    })
}

/// Adds the replies to the `joined` counts. Each reply shows the counter without the counts after
/// it.
pub(super) fn reply_to_all(mut replies: Replies, joined: &[CoalescedCount]) -> Replies {
    let mut added = Vec::with_capacity(joined.len());
    for count in joined.iter().rev() {
        added.push((count.index, replies[count.write].clone()));
        if let Ok(Reply::Counter(counter)) = &mut replies[count.write] {
            counter.value -= count.change;
        }
    }
    for (index, reply) in added.into_iter().rev() {
        replies.insert(index, reply);
    }
    replies
}
