//! Transactions of offline edits (in the API: `group`). A node stores one whole, in one commit, or
//! not at all.
//!
//! Each edit merges by its own rules, and has its own protection against repeats. So a transaction
//! leaves no record, and replication knows nothing of it. Schemas and quotas judge the result of
//! the whole transaction, so one edit can correct another.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use grapevine_model::{EditOutcome, OfflineEdit, file};
use serde_json::Value;

use crate::{Command, CommandWriter, Reply, ServiceError, Write};

/// The maximum size in bytes of later edits in the results of one call. Further ones are left out,
/// because even a small edit may lose to a large value.
pub const MAX_LATER_BYTES: usize = 8 * 1_024 * 1_024;
/// The approximate size limit for the changes of a transaction. A row counts each time that it
/// changes.
const MAX_TRANSACTION_BYTES: usize = 64 * 1_024 * 1_024;
/// Each edit adds this to the CPU time of a user's command, so a full transaction fits on a slow
/// node. Edits of one key take longest, because each reads the markers of the earlier ones.
/// `.ci/nightly groups` tests the limit of an optimized build.
const TIME_PER_EDIT: Duration = Duration::from_millis(if cfg!(debug_assertions) { 20 } else { 2 });
/// The result of each edit repeats the reason, which can quote the request.
const MAX_REASON_CHARS: usize = 300;

/// Returns true if the JSON of an edit names a transaction.
fn is_in_transaction(edit: &Value) -> bool {
    !edit["group"].is_null()
}

/// Returns the indexes of each transaction, and of each edit without a transaction.
#[must_use]
pub fn unit_ranges(given: &[Value]) -> Vec<Range<usize>> {
    let mut end = 0;
    given
        .chunk_by(|one, next| is_in_transaction(one) && one["group"] == next["group"])
        .map(|unit| {
            end += unit.len();
            end - unit.len()..end
        })
        .collect()
}

/// Refuses all edits of each transaction that has a refused edit, or that breaks a rule for
/// transactions.
pub fn refuse_invalid_transactions(given: &[Value], edits: &mut [ParsedEdit]) {
    let mut transactions = BTreeMap::<_, Vec<_>>::new();
    for range in unit_ranges(given) {
        let first = &given[range.start];
        if is_in_transaction(first) {
            let name = first["group"].as_str();
            transactions.entry(name).or_default().push(range);
        }
    }
    for (name, ranges) in transactions {
        let reason = match (name, &ranges[..]) {
            (None, _) => Some("group must be a string".to_owned()),
            (_, [range]) => first_refusal(&edits[range.clone()]),
            _ => Some("the edits of a group must follow each other".to_owned()),
        };
        if let Some(reason) = reason {
            for index in ranges.into_iter().flatten() {
                edits[index] = Err(reason.clone());
            }
        }
    }
}

fn first_refusal(transaction: &[ParsedEdit]) -> Option<String> {
    transaction
        .iter()
        .enumerate()
        .find_map(|(index, edit)| match edit {
            Ok(parts) => {
                let is_file = parts.iter().any(|(edit, _)| file::is_part(&edit.target));
                is_file.then(|| transaction_reason(index, "a group cannot have parts of files"))
            }
            Err(reason) => Some(transaction_reason(index, reason)),
        })
}

fn transaction_reason(index: usize, reason: &str) -> String {
    format!(
        "edit {} of the group: {reason:.MAX_REASON_CHARS$}",
        index + 1
    )
}

/// Passes each edit of a transaction to `run`. After an error, the caller must undo all of them.
pub(crate) fn run_edit_transaction(
    parts: Vec<Write>,
    writer: &mut CommandWriter<'_, '_>,
    run: &dyn Fn(Write, &mut CommandWriter<'_, '_>) -> Result<Reply, ServiceError>,
) -> Result<Reply, ServiceError> {
    let refuse = |outcome| Err(ServiceError::EditTransactionRefused(Box::new(outcome)));
    let max_commit_bytes = writer.batch.commit_bytes() + MAX_TRANSACTION_BYTES;
    let mut replies = Vec::with_capacity(parts.len());
    let mut later_bytes = 0;
    writer.is_in_transaction = true;
    let mut ids = BTreeSet::new();
    let mut invalid = BTreeMap::new();
    for part in parts {
        // An edit of a set has one part for each member.
        if let Command::Offline(command) = &part.command {
            ids.insert(command.edit.id);
        }
        let index = ids.len().saturating_sub(1);
        if writer.batch.commit_bytes() > max_commit_bytes {
            let detail = "the group changes too much data for one commit; split it";
            return Err(ServiceError::too_large(None, detail));
        }
        writer.check_time()?;
        writer.timer.extend(TIME_PER_EDIT);
        let id = part.id.clone();
        let mut reply = run(part, writer).map_err(|error| with_index(error, index))?;
        if !writer.deferred_errors.is_empty() {
            let (_, errors) = invalid.entry(id).or_insert((index, BTreeSet::new()));
            errors.append(&mut writer.deferred_errors);
        }
        if let Reply::Merged { outcome, .. } = &mut reply {
            let later: &mut [_] = match outcome {
                EditOutcome::Rejected(reason) => {
                    return refuse(EditOutcome::Rejected(transaction_reason(index, reason)));
                }
                EditOutcome::TooOld => return refuse(EditOutcome::TooOld),
                EditOutcome::Behind => return refuse(EditOutcome::Behind),
                EditOutcome::Applied(later) | EditOutcome::Hidden(later) => later,
                EditOutcome::Lost(later) => std::slice::from_mut(later),
                EditOutcome::AlreadyThere | EditOutcome::Gone => &mut [],
            };
            // The response will leave these values out.
            if later_bytes >= MAX_LATER_BYTES {
                for winner in later {
                    winner.value = Value::Null;
                }
            }
        }
        later_bytes += reply.bytes();
        replies.push(reply);
    }
    for (id, (index, errors)) in invalid {
        let entity = writer.entity(&id)?;
        let judge = writer.context.judge(&id)?;
        judge
            .check_corrected(&entity, errors)
            .map_err(|error| with_index(error, index))?;
    }
    Ok(Reply::Transaction(replies))
}

/// Says in the refusal of a schema which edit of the transaction has caused it.
fn with_index(mut error: ServiceError, index: usize) -> ServiceError {
    if let ServiceError::SchemaViolation { detail, .. } = &mut error {
        *detail = transaction_reason(index, detail);
    }
    error
}

/// The parts of an edit with their JSON, or the reason why it is rejected.
pub type ParsedEdit = Result<Vec<(OfflineEdit, Value)>, String>;
