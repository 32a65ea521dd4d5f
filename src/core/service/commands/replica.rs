//! The replica's half of a write in a cluster with a layout.
//!
//! A change of a contact may read groups and other contacts, which are in other partitions. The
//! writer thread must not wait for other nodes. So such a write is undone if it misses a row, and
//! runs again in the next commit, after the row is fetched. Changes to other entities go back to
//! the coordinator as *follow-ups*.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, Mutex, PoisonError},
};

use grapevine_config::AuditLog;
use grapevine_contacts::{IndexList, Region};
use grapevine_crdt::Rank;
use grapevine_model::{Collection, Grant, GrantId, PartitionSet};
use grapevine_store::{BatchWriter, Snapshot};
use serde::{Deserialize, Serialize};

use super::{
    Command, ContactCommand, EditSource, Reply, Write,
    request::{Full, Outcome, run_all},
    writer::Context,
};
use crate::{
    Caller, Reader, Service, ServiceError,
    access::Principal,
    search::read_first_rows,
    sharding::{Call, CallKind, ClusterRows, DataView, RequiredWrites, Routes},
};

/// The maximum number of commits for one call.
const MAX_COMMITS: usize = 32;
/// A response to reads ends after the reply with which it reaches this size, with the entities that
/// were read.
const MAX_READ_BYTES: usize = 1_024 * 1_024;

/// The client of a forwarded request, and the settings of its coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The access token with its id.
    grant: Option<(String, Grant)>,
    now_ms: u64,
    region: Option<String>,
}

/// Runs writes in one commit, or commands that only read on one snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteCall {
    pub(super) origin: Origin,
    pub(super) needs: RequiredWrites,
    /// The replicas from which changes of contacts read other partitions.
    pub(super) routes: Routes,
    pub(super) is_read: bool,
    /// True if the response must have the version vectors, for a write concern.
    pub(super) is_tracked: bool,
    pub(super) writes: Vec<Write>,
}

/// The outcome of a write, and its follow-ups.
type WriteResult = (Outcome, Vec<Write>);

/// The results of a [`WriteCall`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteResponse {
    /// One entry for each write; `None` if it was not tried.
    pub(super) results: Vec<Option<WriteResult>>,
    /// The reason why some writes were not tried.
    pub(super) full: Option<Full>,
    /// The version vectors of the partitions after the writes, if the call asks for them.
    pub(super) vectors: RequiredWrites,
}

/// The access of the writer thread to the partitions of other nodes.
#[derive(Debug)]
pub(super) struct OtherPartitions {
    pub(super) rows: ClusterRows,
    follow_ups: Mutex<Vec<Write>>,
}

impl OtherPartitions {
    pub(super) fn push(&self, write: Write) {
        let follow_ups = self.follow_ups.lock();
        follow_ups
            .unwrap_or_else(PoisonError::into_inner)
            .push(write);
    }

    fn take(&self) -> Vec<Write> {
        mem::take(
            &mut self
                .follow_ups
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }
}

impl Call for WriteCall {
    const KIND: CallKind = CallKind::Write;
    type Response = WriteResponse;

    async fn run(self, service: &Service) -> Result<WriteResponse, ServiceError> {
        let caller = service.forwarded_caller(&self.origin);
        let partitions: PartitionSet = self.writes.iter().map(|it| it.id.partition()).collect();
        let needs = self.needs.within(partitions);
        service.wait_for_needs(partitions, &needs).await?;
        if self.is_read {
            return self.read(service, caller, partitions);
        }
        // Another replica may accept the writes.
        let writing = service.begin_writing();
        let _writing = writing.map_err(|error| ServiceError::NotReplica(error.to_string()))?;
        service
            .router
            .counts
            .forwarded_writes
            .add(self.writes.len());
        let writes = service.prepare_forwarded(&caller, self.writes).await?;
        let mut context = Context {
            now_ms: self.origin.now_ms,
            region: self.origin.region.as_deref().and_then(Region::from_name),
            ..service.context(&caller)
        };
        if writes
            .iter()
            .any(|it| it.id.collection() == Collection::Contacts)
        {
            let shared = service.shared().ok_or_else(ServiceError::closing)?;
            let rows = ClusterRows::for_writes(shared, self.needs, self.routes);
            for write in &writes {
                read_ahead(write, &rows);
            }
            let follow_ups = Mutex::default();
            context.others = Some(Arc::new(OtherPartitions { rows, follow_ups }));
        }
        let mut response = service.commit_forwarded(writes, context).await?;
        if self.is_tracked {
            response.vectors = RequiredWrites::from_snapshot(&service.store.snapshot(), partitions);
        }
        Ok(response)
    }
}

impl WriteCall {
    fn read(
        self,
        service: &Service,
        caller: Caller,
        partitions: PartitionSet,
    ) -> Result<WriteResponse, ServiceError> {
        let snapshot = service.store.snapshot();
        snapshot.require(partitions)?;
        let reader = Reader {
            view: DataView::Local(snapshot),
            caller,
            now_ms: self.origin.now_ms,
        };
        let (mut results, mut bytes) = (Vec::new(), 0);
        for write in self.writes {
            if bytes >= MAX_READ_BYTES {
                break;
            }
            let reply = reader.run_read(&write, &mut bytes);
            results.push(Some((reply.map(|reply| (reply, Vec::new())), Vec::new())));
        }
        Ok(WriteResponse {
            results,
            full: None,
            vectors: RequiredWrites::default(),
        })
    }
}

impl Service {
    pub(crate) fn origin(&self, caller: &Caller) -> Origin {
        let grant = caller.grant();
        Origin {
            grant: grant.map(|grant| (grant.id().to_string(), Grant::clone(grant))),
            now_ms: self.clock.unix_ms(),
            region: self.region.map(|region| region.to_string()),
        }
    }

    /// Returns the client of a forwarded request. Its coordinator writes the audit log.
    pub(crate) fn forwarded_caller(&self, origin: &Origin) -> Caller {
        let mut caller = self.admit_owner();
        caller.audit = AuditLog::Off;
        if let Some((id, grant)) = origin.grant.clone() {
            let id = GrantId::parse(&id).unwrap_or_default();
            caller.principal = Principal::By(Arc::new(grant.with_id(id)));
        }
        caller
    }

    /// Does what depends on the data of this replica, before the commit.
    async fn prepare_forwarded(
        &self,
        caller: &Caller,
        writes: Vec<Write>,
    ) -> Result<Vec<Write>, ServiceError> {
        let lacking = |snapshot: &Snapshot| writes.iter().map(|it| it.lacking(snapshot)).sum();
        let _not_here = self.wait_until(caller, lacking).await;
        let writes: Vec<_> = writes.into_iter().map(Ok).collect();
        self.wait_for_earlier_holders(caller, &writes).await?;
        let mut writes: Vec<Write> = writes.into_iter().flatten().collect();
        let mut own_by_entity = BTreeMap::new();
        for write in &mut writes {
            self.renew_message_id(write)?;
            if let Command::Offline(command) = &mut write.command {
                // The edits of one entity share the list of their writes. A hint has seen no other.
                if let EditSource::Client(_) = command.source {
                    let own = own_by_entity.entry(write.id.clone());
                    command.own = Arc::clone(own.or_insert_with(|| Arc::clone(&command.own)));
                }
                // The horizon of the coordinator may be older.
                let forgotten = Rank::at(self.checkpoints.horizon()?.time);
                command.forgotten = command.forgotten.max(forgotten);
            }
        }
        Ok(writes)
    }

    async fn commit_forwarded(
        &self,
        writes: Vec<Write>,
        context: Context,
    ) -> Result<WriteResponse, ServiceError> {
        let mut response = WriteResponse {
            results: writes.iter().map(|_| None).collect(),
            full: None,
            vectors: RequiredWrites::default(),
        };
        self.prefetch(writes.iter());
        let mut pending: Vec<_> = writes.into_iter().enumerate().collect();
        for _ in 0..MAX_COMMITS {
            let indexes: Vec<usize> = pending.iter().map(|(index, _)| *index).collect();
            let committed = async {
                if let Some(others) = context.others.as_ref().filter(|it| it.rows.missed() > 0) {
                    others.rows.fetch_missed().await?;
                }
                let (writes, context) = (mem::take(&mut pending), context.clone());
                let commit = self
                    .store
                    .write_batch(move |it| commit(writes, &context, it));
                Ok::<_, ServiceError>(commit.await?)
            };
            let pass = match committed.await {
                Ok(pass) => pass,
                Err(error) => {
                    // An error for a single write would say that nothing was written.
                    let error = match error {
                        ServiceError::NoSpace(detail) => ServiceError::Unavailable(detail),
                        error => error,
                    };
                    for index in indexes {
                        response.results[index] = Some((Err(error.clone()), Vec::new()));
                    }
                    break;
                }
            };
            for (index, result) in pass.results {
                response.results[index] = Some(result);
            }
            (response.full, pending) = (response.full.or(pass.full), pass.deferred);
            if pending.is_empty() {
                break;
            }
        }
        Ok(response)
    }
}

/// The result of one commit. Each write has its index in the call.
struct Pass {
    results: Vec<(usize, WriteResult)>,
    /// The writes that missed rows of other nodes, and later writes to their entities.
    deferred: Vec<(usize, Write)>,
    full: Option<Full>,
}

fn commit(writes: Vec<(usize, Write)>, context: &Context, batch: &mut BatchWriter<'_, '_>) -> Pass {
    let (indexes, writes): (Vec<usize>, _) =
        writes.into_iter().map(|(at, it)| (at, Ok(it))).unzip();
    let (mut deferred, mut deferred_ids) = (Vec::new(), BTreeSet::new());
    let mut follow_ups = Vec::new();
    let result = run_all(
        writes,
        batch,
        usize::MAX,
        |position, write, batch, read_bytes| {
            let is_contact = write.id.collection() == Collection::Contacts;
            let Some(others) = context.others.as_ref().filter(|_| is_contact) else {
                follow_ups.push(Some(Vec::new()));
                return write.run(context, batch, read_bytes);
            };
            let (missed, retry) = (others.rows.missed(), write.clone());
            if !deferred_ids.contains(&retry.id) {
                let outcome = write.run(context, batch, read_bytes);
                let more = others.take();
                if others.rows.missed() == missed {
                    follow_ups.push(Some(if outcome.is_ok() { more } else { Vec::new() }));
                    return outcome;
                }
            }
            deferred_ids.insert(retry.id.clone());
            deferred.push((indexes[position], retry));
            follow_ups.push(None);
            Ok((Reply::Deleted, Vec::new()))
        },
    );
    let results = indexes.iter().zip(result.replies).zip(follow_ups);
    let results = results.filter_map(|((index, outcome), more)| Some((*index, (outcome, more?))));
    Pass {
        results: results.collect(),
        deferred,
        full: result.full,
    }
}

/// Notes rows that `write` will read for sure, so that it need not run twice.
fn read_ahead(write: &Write, rows: &ClusterRows) {
    if let Command::Contact(ContactCommand::Create { .. } | ContactCommand::Import(_)) =
        &write.command
    {
        let _speculative = read_first_rows(rows, IndexList::AwaitedMembers);
    }
}
