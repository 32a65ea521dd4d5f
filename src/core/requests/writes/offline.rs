//! Merges the edits that clients made offline. Each edit merges as if a replica had made it at the
//! time of the edit, based on what the client had read.
//!
//! The edits are commands. They run in their order, in as many commits as they need.

pub(crate) mod queue;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use derive_more::Constructor;
use grapevine_api::{MergeResult, MergeResults};
use grapevine_crdt::raw::{Dot, Timestamp};
use grapevine_data::{
    Caller, Command, EditSource, Features, MAX_LATER_BYTES, OfflineCommand, ParsedEdit, Receipts,
    Reply, ServiceError, VersionSigner, Write, read_parts, refuse_invalid_transactions, to_api,
    unit_ranges, with_user_ids,
};
use grapevine_model::{
    Collection, EditOutcome, EntityVersion, Frontier, Horizon, OfflineEdit, PartitionSet, Role,
};
use grapevine_store::Snapshot;
use serde_json::Value;
use uuid::Uuid;

use super::offline::queue::{EditTarget, UnitQueue};
use crate::{
    LocalNode, PendingWrites, Session, Sessions, Writes,
    reads::shares::{UnreadGuard, check_shares, retry_edits},
};

/// How much two nodes, or two requests of a client, may differ in the time of an edit, in
/// milliseconds.
const MAX_AGE_ERROR_MS: u64 = 60 * 60 * 1_000;

/// The time in which this node recognizes a repeated offline edit. It accepts the edits that were
/// first sent within that time, however long ago they were made.
pub struct OfflineWindow {
    now_ms: u64,
    max_age_ms: u64,
    /// If deletions take too much space, they are forgotten earlier. The markers of edits of the
    /// same age are then forgotten too.
    horizon: Arc<Horizon>,
}

impl OfflineWindow {
    /// Returns the range of this moment.
    pub fn now(local: &LocalNode) -> Result<Self, ServiceError> {
        Ok(Self {
            now_ms: local.now_ms(),
            max_age_ms: local.checkpoints.position_ttl_ms(),
            horizon: local.checkpoints.horizon()?,
        })
    }

    /// Returns the write of an edit that was made at `time`; `None` if `first_sent` is too
    /// long ago.
    pub fn write(
        &self,
        edit: OfflineEdit,
        source: EditSource,
        time: Timestamp,
        first_sent: Timestamp,
        own: Arc<Mutex<BTreeSet<Dot>>>,
    ) -> Option<Write> {
        let last_ms = first_sent.unix_ms() + self.max_age_ms;
        let id = edit.target.clone();
        let mut command = Box::new(OfflineCommand {
            edit,
            source,
            requested_time: time,
            first_sent,
            forgotten: Frontier::default(),
            until: Timestamp::from_unix_ms(last_ms + MAX_AGE_ERROR_MS),
            own,
            prepared: None,
        });
        command.note_horizon(&self.horizon);
        (self.now_ms <= last_ms).then(|| Write::new(id, Command::Offline(command)))
    }
}

fn sign_versions(target: &EditTarget, result: &mut MergeResult, signer: &VersionSigner) {
    // The version of the result can repeat the numbers that the client has sent.
    if let Some(version) = result
        .version
        .as_mut()
        .filter(|_| target.is_version_trusted)
    {
        signer.sign(&target.id, version);
    }
    // In a map, the value of a later edit is JSON that a client has written.
    if target.id.collection() == Collection::Kv {
        for winner in result.later.iter_mut().flatten() {
            signer.sign_json(&target.id, &mut winner.value);
        }
    }
}

/// Merges the requests of offline clients.
#[derive(Constructor)]
pub struct OfflineEdits {
    local: Arc<LocalNode>,
    sessions: Arc<Sessions>,
    writes: Arc<Writes>,
    signer: VersionSigner,
}

impl OfflineEdits {
    /// Merges the edits of an offline client, whose clock is `ahead_ms` ahead of ours. Returns
    /// their results, and the new session token. The edits in the folders of `unread` must wait.
    pub async fn merge(
        &self,
        caller: &Caller,
        session: Session,
        ahead_ms: i64,
        given: &[Value],
        unread: &[UnreadGuard],
    ) -> Result<(MergeResults, String), ServiceError> {
        caller.rights().require(Role::Write)?;
        // The client would drop a rejected edit, although another node can merge it.
        let names = given.iter().filter_map(|edit| edit["collection"].as_str());
        for collection in names.filter_map(Collection::from_user_name) {
            self.local.features.require(collection)?;
        }
        let now_ms = self.local.now_ms();
        let (mut results, edits) = read_edits(&self.local.features, caller, given);
        defer_unread(unread, given, &mut results);
        let partitions = edits.iter().map(|(_, edit, _)| edit.target.partition());
        let partitions: PartitionSet = partitions.collect();
        let pending = self
            .writes
            .begin_empty(caller, &session, partitions)
            .await?;

        let mut awaited: Vec<&OfflineEdit> = edits.iter().map(|(_, edit, _)| edit).collect();
        awaited.retain(|edit| !has_read_unclaimed(edit, &self.local.store.snapshot()));
        let missing =
            |snapshot: &Snapshot| awaited.iter().map(|edit| lacking(edit, snapshot)).sum();
        pending.replicas.wait_for_versions(caller, &missing).await;
        check_shares(pending.replicas, caller)
            .await
            .map_err(|error| retry_edits(&error))?;
        let window = OfflineWindow::now(&self.local)?;
        let mut queue = UnitQueue::default();
        let mut own = BTreeMap::new();
        let mut edits = edits.into_iter().peekable();
        for range in unit_ranges(given) {
            let mut targets = Vec::new();
            let mut parts = Vec::new();
            while let Some((index, mut edit, json)) =
                edits.next_if(|(index, ..)| range.contains(index))
            {
                let id = edit.target.clone();
                edit.is_version_trusted = json["version"]
                    .as_str()
                    .is_none_or(|version| self.signer.verify(&id, version));
                let time = edit.adjusted_time(ahead_ms, now_ms);
                let first_sent = edit.first_sent_time(ahead_ms, now_ms);
                let source = EditSource::Client(json);
                // A count replaces nothing, and a till can send many for one counter.
                let own = match id.collection() {
                    Collection::Counters => Arc::default(),
                    _ => Arc::clone(own.entry(id.clone()).or_default()),
                };
                targets.push(EditTarget {
                    index,
                    id,
                    is_version_trusted: edit.is_version_trusted,
                });
                parts.extend(window.write(edit, source, time, first_sent, own));
            }
            if parts.len() < targets.len() {
                for target in targets {
                    let entry = caller.audit().begin(Role::Write, "merge");
                    entry.with_entity(&target.id).end_with(false);
                    set_status(&mut results[target.index], EditOutcome::TooOld);
                }
            } else if parts.len() > 1 {
                let id = parts[0].id.clone();
                queue.push(targets, Write::new(id, Command::Transaction(parts)));
            } else if let Some(write) = parts.pop() {
                queue.push(targets, write);
            }
        }

        let written = self.commit_units(queue, pending, &mut results).await?;
        let now = to_api::time(now_ms);
        let token = self.sessions.token_after(caller, session, written).await?;
        Ok((MergeResults { now, results }, token))
    }

    /// Runs all units of `queue`, and completes their `results`.
    async fn commit_units(
        &self,
        mut queue: UnitQueue,
        mut pending: PendingWrites<'_>,
        results: &mut [MergeResult],
    ) -> Result<Receipts, ServiceError> {
        let mut written = Receipts::default();
        let mut later_bytes = 0;
        while let Some((units, writes)) = queue.next_round() {
            let mut units = units.into_iter();
            pending.refill(writes).await?;
            while !pending.is_empty() {
                for reply in pending.commit().await?.take_replies(&mut written) {
                    let targets = units.next().expect("each write has its targets");
                    queue.note_reply(&targets, &reply);
                    let replies = match reply {
                        Ok(Reply::Transaction(replies)) => replies,
                        Ok(reply) => vec![reply],
                        Err(error) => {
                            for target in targets {
                                set_refusal(&mut results[target.index], error.clone())?;
                            }
                            continue;
                        }
                    };
                    for (target, reply) in targets.iter().zip(replies) {
                        set_reply(&mut results[target.index], reply, &mut later_bytes);
                        sign_versions(target, &mut results[target.index], &self.signer);
                    }
                }
            }
        }
        Ok(written)
    }
}

/// Completes the result of an edit that is not stored. Returns `error` if it ends the request.
fn set_refusal(result: &mut MergeResult, error: ServiceError) -> Result<(), ServiceError> {
    match error {
        ServiceError::EditTransactionRefused(outcome) => set_status(result, *outcome),
        ServiceError::Conflict { .. }
        | ServiceError::TooLarge { .. }
        | ServiceError::LeaseNotHeld { .. } => {
            result.too_large = matches!(error, ServiceError::TooLarge { .. });
            set_status(result, EditOutcome::Rejected(error.to_string()));
        }
        ServiceError::SchemaViolation { detail, errors } => {
            set_status(result, EditOutcome::Rejected(detail));
            result.errors = errors;
        }
        ServiceError::CrossPartition => {
            let why = "in a sharded cluster, the keys of a group need one hash tag, as in \
                       teams/{red}/orders/1";
            set_status(result, EditOutcome::Rejected(why.to_owned()));
        }
        ServiceError::QuotaExceeded { detail, .. } => {
            "over_quota".clone_into(&mut result.status);
            result.why = Some(detail);
        }
        error => return Err(error),
    }
    Ok(())
}

/// Returns a result for each edit, and the edits that `caller` may make, with their indices and
/// their JSON. The results of these have no status yet.
fn read_edits(
    features: &Features,
    caller: &Caller,
    given: &[Value],
) -> (Vec<MergeResult>, Vec<(usize, OfflineEdit, Value)>) {
    let mut ids = BTreeSet::new();
    let read = |json: &Value| {
        let parts =
            read_parts(features, with_user_ids(caller, json)).map_err(|error| error.to_string())?;
        let rights = caller.rights();
        if parts
            .iter()
            .any(|(edit, _)| rights.check_for(Role::Write, &edit.target).is_err())
        {
            return Err("the token does not allow this edit".to_owned());
        }
        // Each counter remembers its own ids, and `grapevine load` has one id for all counters.
        let (edit, _) = &parts[0];
        let is_count = edit.target.collection() == Collection::Counters;
        if !ids.insert((edit.id, is_count.then(|| edit.target.clone()))) {
            return Err("another edit of this request has the same id".to_owned());
        }
        Ok(parts)
    };
    let mut candidates: Vec<ParsedEdit> = given.iter().map(read).collect();
    refuse_invalid_transactions(given, &mut candidates);
    let mut results = vec![MergeResult::default(); given.len()];
    let mut edits = Vec::new();
    for (index, (candidate, result)) in candidates.into_iter().zip(&mut results).enumerate() {
        let given_id = &given[index]["id"];
        match candidate {
            Ok(parts) => {
                let (edit, _) = &parts[0];
                let id = given_id.as_str().and_then(|id| Uuid::try_parse(id).ok());
                result.id = id.unwrap_or(edit.id).to_string().into();
                result.key = Some(edit.target.display_key().to_owned());
                edits.extend(parts.into_iter().map(|(edit, json)| (index, edit, json)));
            }
            Err(why) => {
                result.id = given_id.clone();
                set_status(result, EditOutcome::Rejected(why));
            }
        }
    }
    (results, edits)
}

/// Without its guard, an edit looks forbidden, and so does its group. But that is no denial.
fn defer_unread(unread: &[UnreadGuard], given: &[Value], results: &mut [MergeResult]) {
    for range in unit_ranges(given) {
        let mut keys = given[range.clone()]
            .iter()
            .filter_map(|edit| edit["key"].as_str());
        let found = keys.find_map(|key| unread.iter().find(|(folder, _)| key.starts_with(folder)));
        let Some((_, error)) = found else {
            continue;
        };
        for result in results[range]
            .iter_mut()
            .filter(|result| result.why.is_some())
        {
            set_status(result, EditOutcome::Behind);
            result.why = Some(error.to_string());
        }
    }
}

/// Returns true if the entity has the writes that the client had read, although the vector lacks
/// some. Behind a backlog of files, their claim can take hours.
fn has_read_unclaimed(edit: &OfflineEdit, snapshot: &Snapshot) -> bool {
    let partition = snapshot.state().partition(edit.target.partition());
    if partition.unclaimed == 0 || lacking(edit, snapshot) == 0 {
        return false;
    }
    let Ok(Some(entity)) = snapshot.entity(&edit.target) else {
        return false;
    };
    !edit.lacks_read_writes(&entity, &partition.vector)
}

/// Counts the writes that the client had read before `edit` and that this node does not have yet.
fn lacking(edit: &OfflineEdit, snapshot: &Snapshot) -> u64 {
    let partition = snapshot.state().partition(edit.target.partition());
    edit.version.lacking(&partition.vector)
}

/// Completes the result of an edit. `later_bytes` is the size of the later edits in the results so
/// far.
fn set_reply(result: &mut MergeResult, reply: Reply, later_bytes: &mut usize) {
    let has_space = *later_bytes < MAX_LATER_BYTES;
    *later_bytes += reply.bytes();
    if let Reply::Merged {
        outcome, version, ..
    } = reply
    {
        if !outcome.later().is_empty() {
            let later = outcome.later().iter().map(to_api::winning_edit);
            result.later = has_space.then(|| later.collect());
            result.leaves_out_later = (!has_space).then_some(true);
        }
        result.version = (version != EntityVersion::default()).then(|| version.to_text());
        set_status(result, outcome);
    }
}

/// Sets the status that the API has for `outcome`.
fn set_status(result: &mut MergeResult, outcome: EditOutcome) {
    let status = match outcome {
        EditOutcome::Applied(_) => "applied",
        EditOutcome::Hidden(_) => {
            result.deleted = true;
            "applied"
        }
        EditOutcome::Lost(_) => "lost",
        EditOutcome::AlreadyThere => "already_there",
        EditOutcome::Behind => "behind",
        EditOutcome::Gone => "gone",
        EditOutcome::TooOld => "too_old",
        EditOutcome::Rejected(why) => {
            result.why = Some(why);
            "rejected"
        }
    };
    status.clone_into(&mut result.status);
}
