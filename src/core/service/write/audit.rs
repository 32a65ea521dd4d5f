//! The entries of the audit log for the writes of one commit.

use grapevine_model::{EditOutcome, Role};

use super::{CommitResult, Reply, Write};
use crate::{Caller, ServiceError, audit::AuditEntry};

/// Begins the entries of the audit log for each write.
pub(super) fn begin_audit(
    caller: &Caller,
    writes: &[Result<Write, ServiceError>],
) -> Vec<Vec<AuditEntry>> {
    if !caller.is_audited(Role::Write) && !writes.iter().flatten().any(Write::is_purge) {
        return Vec::new();
    }
    let begin = |write: &Result<Write, _>| {
        write
            .as_ref()
            .map_or_else(|_| Vec::new(), |write| write.audited(caller))
    };
    writes.iter().map(begin).collect()
}

/// Ends the entries of the writes that were tried, and drops the others.
pub(super) fn end_audit(audited: Vec<Vec<AuditEntry>>, result: &CommitResult) {
    let mut audited = audited.into_iter();
    for (reply, begun) in result.replies.iter().zip(audited.by_ref()) {
        // A repeated post returns the first message, which has another id.
        let posted = reply.as_ref().ok();
        let posted = posted.and_then(|(reply, _)| reply.message_id());
        let mut parts = reply.iter().flat_map(|(reply, _)| reply.parts());
        for one in begun {
            match (&posted, parts.next()) {
                (_, Some(Reply::Merged { outcome, .. })) => {
                    one.end_with(matches!(
                        outcome,
                        EditOutcome::Applied(_) | EditOutcome::AlreadyThere
                    ));
                }
                (Some(id), _) => one.with_entity(id).end(reply),
                (None, _) => one.end(reply),
            }
        }
    }
    audited.flatten().for_each(AuditEntry::forget);
}
