//! The replica's half of a write in a cluster with a layout.
//!
//! A change of an entity with references may read other entities, in other partitions. The
//! writer thread must not wait for other nodes. So such a write is undone if it misses a row, and
//! runs again in the next commit, after the row is fetched. Changes to other entities go back to
//! the coordinator as *follow-ups*.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_crdt::raw::Rank;
use grapevine_model::{Condition, EntityId, FeatureName, PartitionSet};
use grapevine_store::{BatchWriter, CommitThread, Rows, Snapshot};
use grapevine_util::mutex::lock;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout, timeout_at};

use super::{ClusterRows, Origin, sessions::wait_for_required};
use crate::{
    Call, Caller, Command, CommitContext, DataView, EditSource, Features, Handler, OtherPartitions,
    Reader, Reply, RequiredWrites, Service, ServiceCall, ServiceError, Write, WriteReceipt,
    access::{Account, CommandTimer},
    calls::Routes,
    cbor::{self, Cbor},
    run_all,
    write::concern::writes_to_confirm,
    write::{EncodedReply, EncodedWrite, Full, try_map},
};

/// After this time, a call waits for no further turn of its user, and the coordinator sends the
/// other writes again. A call that timed out would make this node look dead to all clients.
const MAX_TURNS_TIME: Duration = Duration::from_millis(500);
/// The maximum number of commits for one call, without those that end a user's turn.
const MAX_COMMITS: usize = 32;
/// A response to reads ends after the reply with which it reaches this size, with the entities that
/// were read.
const MAX_READ_BYTES: usize = 1_024 * 1_024;

/// Runs writes in one commit, or commands that only read on one snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteCall {
    pub(super) options: WriteOptions,
    pub(super) writes: Cbor<Vec<EncodedWrite>>,
}

/// The settings that all writes of a call share.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WriteOptions {
    pub(super) origin: Origin,
    pub(super) needs: RequiredWrites,
    /// The replicas from which changes of entities with references read other partitions.
    pub(super) routes: Routes,
    pub(super) is_read: bool,
    /// True if the response must have the version vectors, for a write concern.
    pub(super) is_tracked: bool,
}

/// The outcome of a write, and its follow-ups.
type WriteResult<R = Reply, W = Write> = (Result<(R, Vec<WriteReceipt>), ServiceError>, Vec<W>);

/// The results of a [`WriteCall`], with replies of the type `R` and follow-ups of the type `W`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteResponse<R = Reply, W = Write> {
    /// One entry for each write; `None` if it was not tried.
    pub(super) results: Vec<Option<WriteResult<R, W>>>,
    /// The reason why some writes were not tried.
    pub(super) full: Option<Full>,
    /// The version vectors of the partitions after the writes, if the call asks for them.
    pub(super) vectors: RequiredWrites,
}

impl<R, W> WriteResponse<R, W> {
    /// Encodes or decodes each reply and each follow-up.
    pub(super) fn convert<R2, W2>(
        self,
        convert_reply: impl Fn(R) -> Result<R2, ServiceError>,
        convert_write: impl Fn(W) -> Result<W2, ServiceError>,
    ) -> Result<WriteResponse<R2, W2>, ServiceError> {
        let convert = |(outcome, follow_ups): WriteResult<R, W>| {
            let outcome = match outcome {
                Ok((reply, receipts)) => Ok((convert_reply(reply)?, receipts)),
                Err(error) => Err(error),
            };
            Ok((outcome, try_map(follow_ups, &convert_write)?))
        };
        Ok(WriteResponse {
            results: try_map(self.results, |result| result.map(convert).transpose())?,
            full: self.full,
            vectors: self.vectors,
        })
    }
}

/// The rows that the writes of a call read from other nodes, and their follow-ups.
#[derive(Debug)]
struct RemoteAccess {
    rows: ClusterRows,
    features: Features,
    follow_ups: Mutex<Vec<Write>>,
}

impl OtherPartitions for RemoteAccess {
    fn rows(&self) -> &dyn Rows {
        &self.rows
    }

    fn missed(&self) -> usize {
        self.rows.missed()
    }

    fn require(&self, id: &EntityId) -> Result<(), ServiceError> {
        self.rows.require(id)
    }

    fn follow_up(
        &self,
        id: &EntityId,
        feature: FeatureName,
        command: &dyn erased_serde::Serialize,
    ) -> Result<(), ServiceError> {
        let command = self
            .features
            .decode_command(feature, &cbor::to_vec(command)?)?;
        lock(&self.follow_ups).push(Write::new(id.clone(), command));
        Ok(())
    }
}

/// Returns true if `write` may read and change entities in other partitions.
pub(super) fn has_references(write: &Write) -> bool {
    let mut parts = write.parts().iter();
    parts.any(|part| part.id.collection().rules().has_references)
}

impl Call for WriteCall {
    const NAME: &'static str = "write";
    type Response = Cbor<WriteResponse<EncodedReply, EncodedWrite>>;
    type Error = ServiceError;
}

impl ServiceCall for WriteCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        vec![&mut self.options.needs]
    }
}

impl Handler<WriteCall> for Service {
    async fn handle(&self, call: WriteCall) -> Result<<WriteCall as Call>::Response, ServiceError> {
        let caller = self.forwarded_caller(&call.options.origin);
        let account = caller.account();
        let work = pin!(async {
            let writes = try_map(call.writes.0, |write| write.decode(&self.features))?;
            let response = call.options.run(self, caller, writes).await?;
            response
                .convert(EncodedReply::new, EncodedWrite::new)
                .map(Cbor)
        });
        let Some(account) = account else {
            return work.await;
        };
        if timeout(MAX_TURNS_TIME, account.handlers.rest())
            .await
            .is_err()
        {
            return Ok(Cbor(WriteResponse {
                results: Vec::new(),
                full: Some(Full::Turn),
                vectors: RequiredWrites::default(),
            }));
        }
        account.handlers.measure_polls(work).await
    }
}

impl WriteOptions {
    /// Runs `writes` on this node.
    pub(super) async fn run(
        self,
        service: &Service,
        caller: Caller,
        writes: Vec<Write>,
    ) -> Result<WriteResponse, ServiceError> {
        let partitions: PartitionSet = writes.iter().map(|write| write.id.partition()).collect();
        let needs = self.needs.within(partitions);
        wait_for_required(service, &caller, partitions, &needs).await?;
        if self.is_read {
            return self.read(service, caller, partitions, writes);
        }
        // Another replica may accept the writes.
        if service.store.disk_fault() == Some(Condition::DiskFailed) {
            return Err(ServiceError::NotReplica("its disk fails".to_owned()));
        }
        let writing = service.local.begin_writing();
        let _writing = writing.map_err(|error| ServiceError::NotReplica(error.to_string()))?;
        let counts = &service.router.counts;
        counts.forwarded_writes.inc_by(writes.len() as u64);
        let writes = service.prepare_forwarded(&caller, writes).await?;
        let mut context = service.context(&caller)?;
        let prefixes = service.quotas.quota_prefixes(&caller, writes.iter())?;
        context.request.quotas = service.quotas.request_quotas(prefixes).await?;
        context.request.now_ms = self.origin.now_ms;
        context.request.region = self.origin.region.as_deref().map(Arc::from);
        let mut remote = None;
        if writes.iter().any(has_references) {
            let shared = service.shared().ok_or_else(ServiceError::closing)?;
            let rows = ClusterRows::for_writes(shared, self.needs, self.routes);
            for command in writes.iter().filter_map(|write| write.command.feature()) {
                command.read_ahead(&rows);
            }
            let access = Arc::new(RemoteAccess {
                rows,
                features: service.features.clone(),
                follow_ups: Mutex::default(),
            });
            context.request.others = Some(access.clone());
            remote = Some(access);
        }
        let mut response = service
            .commit_forwarded(&caller, writes, context, remote)
            .await?;
        if self.is_tracked {
            response.vectors =
                writes_to_confirm(&service.local, &service.store.snapshot(), partitions);
        }
        Ok(response)
    }

    fn read(
        self,
        service: &Service,
        caller: Caller,
        partitions: PartitionSet,
        writes: Vec<Write>,
    ) -> Result<WriteResponse, ServiceError> {
        let snapshot = service.store.snapshot();
        snapshot.require(partitions)?;
        let reader = Reader {
            view: DataView::Local(snapshot),
            caller,
            now_ms: self.origin.now_ms,
        };
        let mut results = Vec::new();
        let mut bytes = 0;
        let mut timer = CommandTimer::default();
        for write in writes {
            if bytes >= MAX_READ_BYTES || timer.is_over(reader.caller.scope()) {
                break;
            }
            let reply = write.read(&reader, &mut bytes);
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
    /// Does what depends on the data of this replica, before the commit.
    async fn prepare_forwarded(
        &self,
        caller: &Caller,
        writes: Vec<Write>,
    ) -> Result<Vec<Write>, ServiceError> {
        let lacking =
            |snapshot: &Snapshot| writes.iter().map(|write| write.lacking(snapshot)).sum();
        let _not_here = self.sessions.wait_until(caller, lacking).await;
        let writes: Vec<_> = writes.into_iter().map(Ok).collect();
        self.prepare_fenced(caller, &writes).await?;
        let mut writes: Vec<Write> = writes.into_iter().flatten().collect();
        let mut own_by_entity = BTreeMap::new();
        for write in &mut writes {
            self.posts.renew_message_id(write)?;
        }
        for write in writes.iter_mut().flat_map(Write::parts_mut) {
            if let Command::Offline(command) = &mut write.command {
                // The edits of one entity share the list of their writes. A hint has seen no other.
                if let EditSource::Client(_) = command.source {
                    let own = own_by_entity.entry(write.id.clone());
                    command.own = Arc::clone(own.or_insert_with(|| Arc::clone(&command.own)));
                } else {
                    // The node with the hint may not have heard of the revocation yet.
                    self.tokens.require_active(caller)?;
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
        caller: &Caller,
        writes: Vec<Write>,
        context: CommitContext,
        remote: Option<Arc<RemoteAccess>>,
    ) -> Result<WriteResponse, ServiceError> {
        let mut response = WriteResponse {
            results: writes.iter().map(|_| None).collect(),
            full: None,
            vectors: RequiredWrites::default(),
        };
        let mut pending: Vec<_> = writes.into_iter().enumerate().collect();
        let deadline = Instant::now() + MAX_TURNS_TIME;
        let mut commits = 0;
        let mut reply_bytes = 0;
        while commits < MAX_COMMITS {
            let mut turn = None;
            if let Some(account) = &caller.account {
                if reply_bytes < MAX_READ_BYTES && Instant::now() < deadline {
                    turn = timeout_at(deadline, account.writer.acquire()).await.ok();
                }
                if turn.is_none() {
                    response.full = response.full.or(Some(Full::Turn));
                    break;
                }
            }
            let indexes: Vec<usize> = pending.iter().map(|(index, _)| *index).collect();
            let committed = async {
                if let Some(remote) = remote.as_ref().filter(|remote| remote.missed() > 0) {
                    remote.rows.fetch_missed().await?;
                }
                let writes = mem::take(&mut pending);
                let context = context.clone();
                let remote = remote.clone();
                let account = caller.account();
                let commit = self
                    .store
                    .write_batch_on(CommitThread::Writer, move |batch| {
                        commit(
                            writes,
                            &context,
                            remote.as_deref(),
                            account.as_deref(),
                            batch,
                        )
                    });
                Ok::<_, ServiceError>(commit.await?)
            };
            let pass = match committed.await {
                Ok(pass) => pass,
                Err(error) => {
                    // An error for a single write would say that nothing was written.
                    let error = match error {
                        ServiceError::NoSpace(detail) | ServiceError::Unavailable(detail) => {
                            ServiceError::Unavailable(format!("{}: {detail}", self.node().name))
                        }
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
            drop(turn);
            reply_bytes += pass.reply_bytes;
            if !matches!(pass.full, Some(Full::Turn)) {
                commits += 1;
                response.full = response.full.or(pass.full);
            }
            pending = pass.deferred;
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
    /// The writes that missed rows of other nodes, later writes to their entities, and those that
    /// wait for the next turn.
    deferred: Vec<(usize, Write)>,
    reply_bytes: usize,
    full: Option<Full>,
}

fn commit(
    writes: Vec<(usize, Write)>,
    context: &CommitContext,
    remote: Option<&RemoteAccess>,
    account: Option<&Account>,
    batch: &mut BatchWriter<'_, '_>,
) -> Pass {
    let (indexes, writes): (Vec<usize>, _) = writes
        .into_iter()
        .map(|(at, write)| (at, Ok(write)))
        .unzip();
    let mut deferred = Vec::new();
    let mut deferred_ids = BTreeSet::new();
    let mut follow_ups = Vec::new();
    let result = run_all(
        writes,
        batch,
        usize::MAX,
        account,
        |position, write, batch, read_bytes| {
            let Some(remote) = remote.filter(|_| has_references(&write)) else {
                follow_ups.push(Some(Vec::new()));
                return write.run(context, batch, read_bytes);
            };
            let missed = remote.missed();
            let retry = write.clone();
            if !deferred_ids.contains(&retry.id) {
                let outcome = write.run(context, batch, read_bytes);
                let more = mem::take(&mut *lock(&remote.follow_ups));
                if remote.missed() == missed {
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
    if matches!(result.full, Some(Full::Turn)) {
        let rest = indexes[result.replies.len()..].iter().copied();
        deferred.extend(rest.zip(result.rest.into_iter().flatten()));
    }
    let results = indexes.iter().zip(result.replies).zip(follow_ups);
    let results = results.filter_map(|((index, outcome), more)| Some((*index, (outcome, more?))));
    Pass {
        results: results.collect(),
        deferred,
        reply_bytes: result.reply_bytes,
        full: result.full,
    }
}
