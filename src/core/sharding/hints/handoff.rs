//! Accepts writes as hints, and shows them to the operator.

use std::{sync::Arc, time::Duration};

use derive_more::Constructor;
use grapevine_api::{Hint, Hinted, WriteConcern};
use grapevine_crdt::raw::Timestamp;
use grapevine_data::{
    Caller, Clients, Outcome, Page, PageRequest, Reply, ServiceError, Write, WriteTracker, cbor,
    to_api,
};
use grapevine_model::{PartitionSet, Role, rfc3339};
use grapevine_requests::LocalNode;
use grapevine_util::future::BoxFuture;
use tokio::time::{Instant, sleep_until, timeout_at};
use uuid::Uuid;

use super::{
    file::StoredHint,
    hint::{HintId, HintedWrite},
};
use crate::{Forwarder, Hints, Router};

/// The index of each write in its request, with its hint or the reason why it cannot be one.
type HintCandidates = Vec<(usize, Result<HintedWrite, &'static str>)>;

/// Keeps the writes for which no replica can be reached, and delivers them later.
#[derive(Constructor)]
pub struct Handoff {
    pub(super) local: Arc<LocalNode>,
    pub(super) clients: Arc<Clients>,
    pub(super) router: Arc<Router>,
    pub(super) forwarder: Arc<Forwarder>,
    /// The stored hints.
    pub hints: Hints,
}

impl Handoff {
    /// Returns the writes that may become hints, each with its index. Call it before they are
    /// forwarded.
    pub(crate) fn prepare_hints(
        &self,
        caller: &Caller,
        writes: &[Result<Write, ServiceError>],
    ) -> HintCandidates {
        if caller.tracker().map(WriteTracker::concern) != Some(WriteConcern::Any) {
            return Vec::new();
        }
        let origin = self.forwarder.origin(caller);
        let hinted = writes.iter().enumerate().filter_map(|(index, write)| {
            let write = write.as_ref().ok()?;
            Some((index, HintedWrite::from_write(write, &origin)))
        });
        hinted.collect()
    }

    /// Stores those of the `candidates` that no replica has run, and replaces their outcomes.
    pub(crate) async fn store_hints(
        &self,
        caller: &Caller,
        candidates: HintCandidates,
        outcomes: &mut [Outcome],
    ) {
        let mut prepared = Vec::new();
        for (index, hint) in candidates {
            // After a timeout, a replica may have the write (invariant 27).
            if let Some(Err(ServiceError::NoReplica(detail))) = outcomes.get_mut(index) {
                match hint {
                    Ok(hint) => prepared.push((index, hint)),
                    Err(reason) => {
                        detail.extend(["; this write cannot wait as a hint, because ", reason]);
                    }
                }
            }
        }
        if prepared.is_empty() {
            return;
        }
        let ids = Box::pin(self.insert_hints(caller, &prepared)).await;
        for (position, (index, write)) in prepared.iter().enumerate() {
            let id = ids.as_ref().map_err(Clone::clone);
            let id = id.and_then(|ids| ids[position].ok_or_else(no_space));
            let audited = caller.audit().begin(Role::Write, "hint");
            audited.with_entity(&write.target).end(&id);
            outcomes[*index] = id.map(|id| {
                let reply = Reply::Hinted(Hinted {
                    hint: id.0.to_string(),
                    key: write.target.display_key().to_owned(),
                });
                (reply, Vec::new())
            });
        }
    }

    async fn insert_hints(
        &self,
        caller: &Caller,
        writes: &[(usize, HintedWrite)],
    ) -> Result<Vec<Option<HintId>>, ServiceError> {
        let max_bytes = self.hints.max_bytes;
        if max_bytes == 0 {
            return Err(no_space());
        }
        let encoded = writes
            .iter()
            .map(|(_, write)| Ok((write.target.clone(), cbor::to_vec(write)?)));
        let encoded = encoded.collect::<Result<Vec<_>, ServiceError>>()?;
        let user = caller
            .grant()
            .filter(|_| caller.is_user())
            .map(|grant| grant.id());
        let began = Instant::now();
        let clock_ms = self.logical_now_ms();
        let insert = self
            .hints
            .with_file(move |file| file.insert(&encoded, user, clock_ms, max_bytes));
        let ids = insert.await?;
        let stored = ids.iter().flatten().count() as u64;
        self.hints.stored.inc_by(stored);
        // The client's next write must be later than its hint. The wait keeps many hints from
        // moving the clock faster than time.
        if let Some(next_ms) = ids.iter().flatten().map(|id| id.unix_ms() + 1).max() {
            let ahead = Duration::from_millis(next_ms - clock_ms);
            sleep_until(began + ahead).await;
            self.local.store.observe(Timestamp::from_unix_ms(next_ms));
        }
        Ok(ids)
    }

    /// Returns the millisecond of the hybrid logical clock.
    pub(super) fn logical_now_ms(&self) -> u64 {
        self.local.store.clock().unix_ms().max(self.local.now_ms())
    }

    /// Lists the hints of this node, the oldest first.
    pub fn list<'a>(
        &'a self,
        caller: &'a Caller,
        request: PageRequest,
    ) -> BoxFuture<'a, Result<Page, ServiceError>> {
        Box::pin(async move {
            caller.rights().require(Role::Admin)?;
            let after = request.after.as_deref().map(Uuid::parse_str).transpose();
            let after = after
                .map_err(|_| ServiceError::foreign_cursor())?
                .map(HintId);
            let Some((_, newest)) = self.hints.totals.borrow().range else {
                return Ok(Page::default());
            };
            let read = self
                .hints
                .with_file(move |file| file.read(after, PartitionSet::ALL));
            let mut hints = read.await?;
            hints.truncate(request.limit);
            let last = hints.last().map(|hint| hint.id).filter(|id| *id < newest);
            let items = hints.into_iter().map(|hint| to_api::json(&describe(hint)));
            Ok(Page {
                items: items.collect::<Result<_, _>>()?,
                next: last.map(|id| id.0.to_string()),
            })
        })
    }

    /// Drops a hint. Its write is lost, unless a replica has received it already.
    pub async fn drop_hint(&self, caller: &Caller, id: Uuid) -> Result<(), ServiceError> {
        caller.rights().require(Role::Admin)?;
        let audited = caller.audit().begin(Role::Admin, "hints drop");
        let dropped = async {
            let delete = self
                .hints
                .with_file(move |file| file.update(&[HintId(id)], &[]));
            if self.hints.is_empty() || delete.await? == 0 {
                let detail = "this node has no hint with this id".to_owned();
                return Err(ServiceError::NotFound(detail));
            }
            self.hints.dropped.inc();
            Ok(())
        };
        audited.record(dropped.await)
    }

    /// Waits until this node has no hints, at most until `deadline`.
    pub async fn wait_for_hints(&self, deadline: Instant) -> Result<(), ServiceError> {
        let mut totals = self.hints.totals.subscribe();
        let delivered = totals.wait_for(|totals| totals.range.is_none());
        if timeout_at(deadline, delivered).await.is_ok() {
            return Ok(());
        }
        let detail = "this node has hints that no replica has accepted; `grapevine cluster hints` \
                      lists them";
        Err(ServiceError::NotConverged(detail.to_owned()))
    }
}

fn no_space() -> ServiceError {
    let detail = "no replica can be reached, and this node has no space for another hint; see the \
                  setting `hints_max_mib`. One key can get 1,000 hints a second";
    ServiceError::NoSpace(detail.to_owned())
}

fn describe(hint: StoredHint<HintedWrite>) -> Hint {
    let write = hint.write.as_ref();
    let text = |part: fn(&HintedWrite) -> String| write.map_or_default(part);
    Hint {
        id: hint.id.0.to_string(),
        collection: text(|write| write.target.collection().to_string()),
        key: text(|write| write.target.display_key().to_owned()),
        op: text(|write| write.operation().to_owned()),
        token: write
            .and_then(|write| write.origin.token_id())
            .map(|id| id.to_string()),
        partition: hint.partition.get(),
        at: rfc3339(Timestamp::from_unix_ms(hint.id.unix_ms())),
        bytes: hint.bytes,
        refusal: hint.refusal,
    }
}
