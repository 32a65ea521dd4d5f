//! The replica's half of a write in a cluster with a layout.
//!
//! A change of an entity with references may read other entities, in other partitions. The
//! writer thread must not wait for other nodes. So such a write is undone if it misses a row, and
//! runs again in the next commit, after the row is fetched. Changes to other entities go back to
//! the coordinator as *follow-ups*.
//!
//! An unreachable partition counts as empty. So the write of a contact succeeds, but may create a
//! second group with the same name.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    mem,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use derive_more::Constructor;
use grapevine_access::{Account, CommandTimer};
use grapevine_cluster::calls::{Call, Endpoint, Handler};
use grapevine_data::{
    Caller, Command, CommitContext, DataView, EditSource, EncodedReply, EncodedWrite, Features,
    Full, OtherPartitions, Reader, Reply, ServiceError, UsedShares, Write, WriteList, WriteReceipt,
    cbor::{self, Cbor},
    run_all, try_map,
};
use grapevine_model::{Condition, EntityId, FeatureName, PartitionSet};
use grapevine_requests::{
    LocalNode, Preparation, Quotas, Routes, ServiceCall, check_shares_in, retry_edits,
    writes_to_confirm,
};
use grapevine_store::{BatchWriter, RequiredWrites, Rows, Snapshot, StoreError, WriteMode};
use grapevine_util::mutex::lock;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout, timeout_at};

use crate::{
    ReadServer, Router,
    origin::{Origin, require_active},
    rows::cluster_rows::ClusterRows,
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
    pub(super) shares: UsedShares,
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

impl Handler<WriteCall> for WriteServer {
    async fn handle(&self, call: WriteCall) -> Result<<WriteCall as Call>::Response, ServiceError> {
        let caller = call.options.origin.caller(&self.reads.clients);
        let account = caller.account.clone();
        let work = pin!(async {
            let writes = try_map(call.writes.0, |write| write.decode(&self.local.features))?;
            let response = self.run(call.options, caller, writes).await?;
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

/// Makes the writes of coordinators, including that of this node.
#[derive(Constructor)]
pub struct WriteServer {
    local: Arc<LocalNode>,
    pub(crate) reads: Arc<ReadServer>,
    router: Arc<Router>,
    preparation: Arc<Preparation>,
    quotas: Arc<Quotas>,
}

impl WriteServer {
    /// Lets other coordinators read and write on this node.
    pub fn register_calls(self: &Arc<Self>, endpoint: &mut Endpoint) {
        self.reads.register_calls(endpoint);
        self.reads
            .calls
            .register::<WriteCall>(endpoint, self.clone());
    }

    /// Runs `writes` on this node.
    pub(super) async fn run(
        &self,
        mut options: WriteOptions,
        mut caller: Caller,
        writes: Vec<Write>,
    ) -> Result<WriteResponse, ServiceError> {
        caller.shares = mem::take(&mut options.shares);
        let partitions: PartitionSet = writes.iter().map(|write| write.id.partition()).collect();
        self.wait_for_client(&caller, partitions, &options.needs, &writes)
            .await?;
        if options.is_read {
            return self.read(&options, caller, partitions, writes);
        }
        // Another replica may accept the writes.
        if self.local.store.disk_fault() == Some(Condition::DiskFailed) {
            return Err(ServiceError::NotReplica("its disk fails".to_owned()));
        }
        let writing = self.local.begin_writing();
        let _writing = writing.map_err(|error| ServiceError::NotReplica(error.to_string()))?;
        self.router.forwarded_writes.inc_by(writes.len() as u64);
        let writes = self.prepare_forwarded(&caller, writes).await?;
        let mut context = self.preparation.context(&caller)?;
        context.request.quotas = self.quotas.request_quotas(&caller, &writes).await?;
        let writes: Vec<Write> = writes.into_iter().flatten().collect();
        context.request.now_ms = options.origin.now_ms;
        context.request.region = options.origin.region.as_deref().map(Arc::from);
        let mut remote = None;
        if writes.iter().any(has_references) {
            let rows = ClusterRows::new(self.reads.clone(), self.router.clone(), options.needs)
                .for_writes(options.routes);
            for command in writes.iter().filter_map(|write| write.command.feature()) {
                command.read_ahead(&rows);
            }
            let access = Arc::new(RemoteAccess {
                rows,
                features: self.local.features.clone(),
                follow_ups: Mutex::default(),
            });
            context.request.others = Some(access.clone());
            remote = Some(access);
        }
        let mut response = self
            .commit_forwarded(&caller, writes, context, remote)
            .await?;
        if options.is_tracked {
            response.vectors =
                writes_to_confirm(&self.local, &self.local.store.snapshot(), partitions);
        }
        Ok(response)
    }

    /// Waits for the writes that the client has seen: those of its session, and for a while those
    /// of its versions. The client can invent them, so its shares may end meanwhile.
    async fn wait_for_client(
        &self,
        caller: &Caller,
        partitions: PartitionSet,
        needs: &RequiredWrites,
        writes: &[Write],
    ) -> Result<(), ServiceError> {
        let needs = needs.within(partitions);
        let lacking =
            |snapshot: &Snapshot| writes.iter().map(|write| write.lacking(snapshot)).sum();
        let must_check = !caller.shares.folders.is_empty() && {
            let snapshot = self.local.store.snapshot();
            needs.lacking(&snapshot) > 0 || lacking(&snapshot) > 0
        };
        self.reads
            .wait_for_required(caller, partitions, &needs)
            .await?;
        let _not_here = self.reads.sessions.wait_until(caller, lacking).await;
        if !must_check {
            return Ok(());
        }
        let no_needs = RequiredWrites::default();
        let rows = ClusterRows::new(self.reads.clone(), self.router.clone(), no_needs);
        match Box::pin(check_shares_in(&DataView::Cluster(Arc::new(rows)), caller)).await {
            Err(error)
                if writes
                    .iter()
                    .flat_map(Write::parts)
                    .any(Write::is_client_edit) =>
            {
                Err(retry_edits(&error))
            }
            result => result,
        }
    }

    fn read(
        &self,
        options: &WriteOptions,
        caller: Caller,
        partitions: PartitionSet,
        writes: Vec<Write>,
    ) -> Result<WriteResponse, ServiceError> {
        let snapshot = self.local.store.snapshot();
        snapshot.require(partitions)?;
        let reader = Reader {
            view: DataView::Local(snapshot),
            caller,
            now_ms: options.origin.now_ms,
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

    /// Does what depends on the data of this replica, before the commit.
    async fn prepare_forwarded(
        &self,
        caller: &Caller,
        writes: Vec<Write>,
    ) -> Result<WriteList, ServiceError> {
        let mut writes: WriteList = writes.into_iter().map(Ok).collect();
        self.preparation.order(caller, &mut writes).await?;
        let mut own_by_entity = BTreeMap::new();
        for write in writes.iter_mut().flatten().flat_map(Write::parts_mut) {
            if let Command::Offline(command) = &mut write.command {
                // The edits of one entity share the list of their writes. A hint has seen no other.
                if let EditSource::Client(_) = command.source {
                    let own = own_by_entity.entry(write.id.clone());
                    command.own = Arc::clone(own.or_insert_with(|| Arc::clone(&command.own)));
                } else {
                    // The node with the hint may not have heard of the revocation yet.
                    require_active(&self.local.store, caller)?;
                }
                // The horizon of the coordinator may be older.
                let horizon = self.local.checkpoints.horizon()?;
                command.note_horizon(&horizon);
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
                if let Some(remote) = remote.as_ref().filter(|remote| remote.rows.missed() > 0) {
                    remote.rows.fetch_missed().await?;
                }
                let writes = mem::take(&mut pending);
                let context = context.clone();
                let remote = remote.clone();
                let account = caller.account.clone();
                let commit = self
                    .local
                    .store
                    .write_batch(WriteMode::Queued, move |batch| {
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
                            ServiceError::Unavailable(format!(
                                "{}: {detail}",
                                self.local.cluster.node().name
                            ))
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
    let missed = || remote.map_or(0, |remote| remote.rows.missed());
    let result = run_all(
        writes,
        batch,
        usize::MAX,
        account,
        |position, write, batch, read_bytes| {
            let missed_before = missed();
            // The command has read a missed row as absent, so its result must not be stored.
            let check_rows = || {
                if missed() != missed_before {
                    return Err(StoreError::Overloaded.into());
                }
                Ok(())
            };
            let Some(remote) = remote.filter(|_| has_references(&write)) else {
                follow_ups.push(Some(Vec::new()));
                return write.run(context, batch, read_bytes, Some(&check_rows));
            };
            let retry = write.clone();
            if !deferred_ids.contains(&retry.id) {
                let outcome = write.run(context, batch, read_bytes, Some(&check_rows));
                let more = mem::take(&mut *lock(&remote.follow_ups));
                if missed() == missed_before {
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
