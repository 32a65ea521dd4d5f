//! Records the writes of one commit in the audit log.
//!
//! An entry begins before the commit, which consumes its write, and ends with the outcome. A write
//! with several parts, such as a transaction, can have several entries.

use grapevine_data::{AuditEntry, Caller, CommitResult, Outcome, Reply, ServiceError, Write};
use grapevine_model::{EditOutcome, Role};

/// Returns the entries of each write, in the order of `writes`. A refused write has none.
pub(super) fn begin_audit(
    caller: &Caller,
    writes: &[Result<Write, ServiceError>],
) -> Vec<Vec<AuditEntry>> {
    if !caller.audit().records(Role::Write) && !writes.iter().flatten().any(Write::is_purge) {
        return Vec::new();
    }
    let entries = writes.iter().map(|write| match write {
        Ok(write) => write.audited(caller),
        Err(_) => Vec::new(),
    });
    entries.collect()
}

/// Ends the entries of [`begin_audit`] with the outcomes of their writes.
pub(super) fn end_audit(entries_by_write: Vec<Vec<AuditEntry>>, result: &CommitResult) {
    for (index, entries) in entries_by_write.into_iter().enumerate() {
        match result.replies.get(index) {
            Some(outcome) => end_entries(entries, outcome),
            // The write did not fit into this commit. The next commit begins new entries for it.
            None => entries.into_iter().for_each(AuditEntry::forget),
        }
    }
}

fn end_entries(entries: Vec<AuditEntry>, outcome: &Outcome) {
    let reply = outcome.as_ref().ok().map(|(reply, _)| reply);
    let message_id = reply.and_then(Reply::message_id);
    let mut parts = reply.into_iter().flat_map(Reply::parts);
    for entry in entries {
        if let Some(Reply::Hinted(_)) = reply {
            // The hint has an entry of its own.
            entry.end_with(false);
        } else if let Some(Reply::Merged { outcome, .. }) = parts.next() {
            // An offline edit that was not applied has a reply too, and no error.
            entry.end_with(matches!(
                outcome,
                EditOutcome::Applied(_) | EditOutcome::AlreadyThere
            ));
        } else if let Some(id) = &message_id {
            // A repeated post returns the first message, which has another id.
            entry.with_entity(id).end(outcome);
        } else {
            entry.end(outcome);
        }
    }
}
