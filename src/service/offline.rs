//! Merges the edits that clients made offline. Each edit merges as if a replica had made it at the time of the edit,
//! based on what the client had read.
//!
//! Edits of one entity are merged one after another, in their order. Edits of different entities share
//! commits.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use grapevine_crdt::{Dot, Rank, Timestamp};
use serde_json::Value;
use tokio::task::JoinSet;

use super::{
    Caller, Checkpoints, Service, ServiceError, Session, Writes, Written, fencing, tracked,
};
use crate::{
    api::{MergeResult, MergeResults},
    contacts::Region,
    model::{EntityId, EntityVersion, Fate, Meeting, OfflineEdit, PartitionId, Role, rfc3339},
    store::{Edit, Snapshot, State, Store, StoreError, WriteError},
};

/// How many entities are edited at once: enough to share a commit, and few enough to leave time for other
/// requests.
const ENTITIES_AT_ONCE: usize = 256;
/// How much two nodes, or two requests of a client, may differ in the time of an edit, in milliseconds.
const MAX_AGE_ERROR_MS: u64 = 60 * 60 * 1_000;
/// The maximum size in bytes of later edits in the results of one call. Further ones are left out, because even a small
/// edit may lose to a large value.
const MAX_LATER_BYTES: usize = 8 * 1_024 * 1_024;

/// The time at which a client sends its edits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientTime {
    /// The time of the client's clock minus that of this node's clock, in milliseconds.
    pub ahead_ms: i64,
    /// The time of this node's clock, in milliseconds since 1970-01-01T00:00:00Z.
    pub now_ms: u64,
}

/// An edit with its index in the request.
pub type PlacedEdit = (usize, OfflineEdit);

/// The result of an edit.
#[derive(Debug)]
pub struct MergedEdit {
    /// The index of the edit in the request.
    pub place: usize,
    /// The edit.
    pub edit: OfflineEdit,
    /// What happened to the edit.
    pub fate: Fate,
    /// True if later edits won but are left out of the result, because there are too many of them.
    pub leaves_out_later: bool,
    /// The new version of the entity, for the client's next edit.
    pub version: EntityVersion,
    /// The writes that a node must hold to show the edit.
    pub written: Option<Written>,
}

/// Merges the edits of offline clients.
#[derive(Clone)]
pub struct OfflineEdits {
    /// The store that gets the edits.
    pub store: Store,
    /// The checkpoints. They decide how long a repeated edit is recognized.
    pub checkpoints: Arc<Checkpoints>,
    /// The region whose format is assumed for phone numbers without a country code.
    pub region: Option<Region>,
    /// A short digest of the client's access token: see [`RequestKey`](grapevine_crdt::RequestKey).
    pub writer: [u8; 2],
}

impl Service {
    /// Merges the edits of an offline client, whose clock shows `client_now_ms`. Returns their results, and the new
    /// session token.
    pub async fn merge_offline(
        &self,
        caller: &Caller,
        session: Session,
        client_now_ms: i64,
        given: &[Value],
    ) -> Result<(MergeResults, String), ServiceError> {
        caller.require(Role::Write)?;
        let _writing = self.begin_writing()?;
        let now_ms = self.clock.unix_ms();
        let mut results = vec![MergeResult::default(); given.len()];
        let (mut edits, mut ids) = (Vec::new(), BTreeSet::new());
        for (place, json) in given.iter().enumerate() {
            let refused = match OfflineEdit::from_json(json) {
                Ok(edit) if caller.check(&edit.target).is_err() => {
                    "the token does not allow this edit".to_owned()
                }
                Ok(edit) if ids.insert(edit.id) => {
                    edits.push((place, edit));
                    continue;
                }
                Ok(_) => "another edit of this request has the same id".to_owned(),
                Err(why) => why,
            };
            results[place] = MergeResult {
                id: json.get("id").cloned().unwrap_or_default(),
                ..outcome(Fate::Rejected(refused))
            };
        }
        // The versions that the client had read may still be on their way to this node. If they do not arrive, the
        // client's own edit may be shown as a conflict.
        let lacking = |snapshot: &Snapshot| OfflineEdits::lacking(&edits, snapshot.state());
        let _not_here = self.wait_until(caller, lacking).await;
        let partitions = edits.iter().map(|(_, edit)| edit.target.partition());
        let partitions: BTreeSet<PartitionId> = partitions.collect();
        self.wait_for_writes(caller, &session, &partitions, partitions.len())
            .await?;
        let offline_edits = OfflineEdits {
            store: self.store.clone(),
            checkpoints: Arc::clone(&self.checkpoints),
            region: self.region,
            writer: caller.writer(),
        };
        let client = ClientTime {
            ahead_ms: client_now_ms.saturating_sub_unsigned(now_ms),
            now_ms,
        };
        let mut written = Writes::default();
        for merged in offline_edits.merge(edits, client).await? {
            let audited = caller.begin(Role::Write, "merge").of(&merged.edit.target);
            audited.end_with(matches!(merged.fate, Fate::Applied(_) | Fate::AlreadyThere));
            let version = merged.version;
            results[merged.place] = MergeResult {
                id: merged.edit.id.to_string().into(),
                key: Some(merged.edit.target.shown_key().to_owned()),
                leaves_out_later: merged.leaves_out_later.then_some(true),
                version: (version != EntityVersion::default()).then(|| version.to_text()),
                ..outcome(merged.fate)
            };
            merged.written.into_iter().for_each(|one| written.add(one));
        }
        let now = rfc3339(Timestamp::from_unix_ms(now_ms));
        let token = self.token_after(session, written);
        Ok((MergeResults { now, results }, token))
    }
}

/// Returns a result with the status that the API has for `fate`.
fn outcome(fate: Fate) -> MergeResult {
    let (status, later, why) = match fate {
        Fate::Applied(later) => ("applied", later, None),
        Fate::Lost(later) => ("lost", vec![later], None),
        Fate::AlreadyThere => ("already_there", Vec::new(), None),
        Fate::Gone => ("gone", Vec::new(), None),
        Fate::TooOld => ("too_old", Vec::new(), None),
        Fate::Rejected(why) => ("rejected", Vec::new(), Some(why)),
    };
    MergeResult {
        status: status.to_owned(),
        later: (!later.is_empty()).then_some(later),
        why,
        ..MergeResult::default()
    }
}

impl OfflineEdits {
    /// Counts the writes that the clients had read before these edits and that this node does not hold yet.
    #[must_use]
    pub fn lacking(edits: &[PlacedEdit], state: &State) -> u64 {
        let lacking = edits.iter().map(|(_, edit)| {
            let partition = state.partition(edit.target.partition());
            edit.version.lacking(&partition.vector)
        });
        lacking.fold(0, u64::saturating_add)
    }

    /// Merges the edits. Returns the results in no particular order.
    pub async fn merge(
        &self,
        edits: Vec<PlacedEdit>,
        client: ClientTime,
    ) -> Result<Vec<MergedEdit>, StoreError> {
        let mut by_entity: BTreeMap<EntityId, Vec<PlacedEdit>> = BTreeMap::new();
        for placed in edits {
            let of_entity = by_entity.entry(placed.1.target.clone());
            of_entity.or_default().push(placed);
        }
        let forgotten = Rank::at(self.checkpoints.horizon()?.time);
        let (mut merged, mut under_way) = (Vec::new(), JoinSet::new());
        let later_bytes = Arc::new(AtomicUsize::new(0));
        let mut entities = by_entity.into_values();
        loop {
            while under_way.len() < ENTITIES_AT_ONCE
                && let Some(edits) = entities.next()
            {
                let asked = (client, forgotten, Arc::clone(&later_bytes));
                under_way.spawn(self.clone().merge_in_turn(edits, asked));
            }
            let Some(ended) = under_way.join_next().await else {
                return Ok(merged);
            };
            merged.extend(ended.unwrap_or(Err(StoreError::Closed))?);
        }
    }

    async fn merge_in_turn(
        self,
        edits: Vec<PlacedEdit>,
        (client, forgotten, later_bytes): (ClientTime, Rank, Arc<AtomicUsize>),
    ) -> Result<Vec<MergedEdit>, StoreError> {
        let (mut merged, mut own) = (Vec::new(), BTreeSet::new());
        for (place, edit) in edits {
            let asked = (client, forgotten, own.clone());
            let (mut fate, version, written) = self.merge_one(&edit, asked).await?;
            let leaves_out_later = leave_out(&mut fate, &later_bytes);
            let dot = written.as_ref().and_then(Written::dot);
            own.extend(dot);
            merged.push(MergedEdit {
                place,
                edit,
                fate,
                leaves_out_later,
                version,
                written,
            });
        }
        Ok(merged)
    }

    async fn merge_one(
        &self,
        edit: &OfflineEdit,
        (client, forgotten, mut own): (ClientTime, Rank, BTreeSet<Dot>),
    ) -> Result<(Fate, EntityVersion, Option<Written>), StoreError> {
        let wanted = edit.made_at(client.ahead_ms, client.now_ms);
        let age_ms = client.now_ms.saturating_sub(wanted.unix_ms());
        // If deletions take too much space, they are forgotten earlier. The traces of edits of the same age are then
        // forgotten too.
        let may_be_forgotten = Rank::at(wanted) <= forgotten;
        if may_be_forgotten || age_ms > self.checkpoints.good_for_ms() {
            return Ok((Fate::TooOld, EntityVersion::default(), None));
        }
        let until = wanted.unix_ms() + self.checkpoints.good_for_ms() + MAX_AGE_ERROR_MS;
        let (id, edit) = (edit.target.clone(), edit.clone());
        let (region, writer) = (self.region, self.writer);
        let decide = move |context: Edit<'_>| {
            if let Err(error) = fencing::check(None, context.entity) {
                let fate = Fate::Rejected(error.to_string());
                return Ok((Vec::new(), (fate, EntityVersion::default())));
            }
            let (cells, fate) = edit.bring(Meeting {
                entity: context.entity,
                frontier: context.frontier,
                dot: context.dot,
                time: context.time,
                own: &own,
                forgotten,
                wanted,
                region,
                writer,
                until: Timestamp::from_unix_ms(until),
            });
            let mut after = context.entity.clone();
            for cell in &cells {
                after.merge_cell(cell.clone());
            }
            own.insert(context.dot);
            let version = edit.version_after(&after, &own);
            Ok::<_, std::convert::Infallible>((cells, (fate, version)))
        };
        match self.store.write(id.clone(), tracked(id, decide)).await {
            Ok(((fate, version), written)) => Ok((fate, version, Some(written))),
            Err(WriteError::Rejected(never)) => match never {},
            Err(WriteError::Store(error @ StoreError::EntityTooLarge { .. })) => {
                let fate = Fate::Rejected(error.to_string());
                Ok((fate, EntityVersion::default(), None))
            }
            Err(WriteError::Store(error)) => Err(error),
        }
    }
}

/// Removes the later edits from `fate` if the results already have enough of them. Returns true if it removed
/// any.
fn leave_out(fate: &mut Fate, later_bytes: &AtomicUsize) -> bool {
    let Fate::Applied(later) = fate else {
        return false;
    };
    let bytes = later.iter().map(|later| later.value.to_string().len());
    let is_too_much = later_bytes.fetch_add(bytes.sum(), Ordering::Relaxed) >= MAX_LATER_BYTES;
    let leaves_out = is_too_much && !later.is_empty();
    if leaves_out {
        later.clear();
    }
    leaves_out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        clock::{SystemClock, WallClock as _},
        service::Remembering,
        store::StoreOptions,
    };

    #[tokio::test]
    async fn an_edit_whose_trace_may_be_forgotten_is_too_old() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let clock = Arc::new(SystemClock);
        let store = Store::open(StoreOptions::new(directory.path()), clock.clone());
        let store = store.expect("the directory is not in use");
        let no_room = Remembering {
            max_bytes: 0,
            ..Remembering::default()
        };
        let edits = OfflineEdits {
            checkpoints: Arc::new(Checkpoints::new(store.clone(), clock, no_room)),
            store: store.clone(),
            region: None,
            writer: [0; 2],
        };
        let now_ms = SystemClock.unix_ms();
        let edit = OfflineEdit::from_json(&json!({
            "id": "01990000-0000-7000-8000-000000000000", "at": now_ms, "collection": "kv",
            "key": "a", "op": "put", "text": "1",
        }));
        let edit = edit.expect("the edit is valid");
        let client = ClientTime {
            ahead_ms: 0,
            now_ms,
        };
        let mut fates = Vec::new();
        for round in 0..3 {
            if round == 2 {
                let kept = edits.checkpoints.publish().await;
                kept.expect("the checkpoint is written");
                let raised = edits.checkpoints.tidy(|_| true).await;
                raised.expect("the horizon is written");
            }
            let merged = edits.merge(vec![(0, edit.clone())], client).await;
            fates.extend(
                merged
                    .expect("the edit is merged")
                    .into_iter()
                    .map(|it| it.fate),
            );
        }
        let applied = Fate::Applied(Vec::new());
        assert_eq!(fates, [applied, Fate::AlreadyThere, Fate::TooOld]);
        store.close().await;
    }
}
