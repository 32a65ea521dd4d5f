//! The coordinator's half of a write in a cluster with a layout: sends each write to one replica of
//! its partition.
//!
//! Invariant 27: a write that may have reached a replica is sent to no other. Only reads are
//! repeated. The writes of one partition run in their order.

use std::{collections::BTreeMap, mem, sync::Arc};

use derive_more::Constructor;
use futures_util::future::{BoxFuture, join_all};
use grapevine_data::{
    Caller, Command, EncodedWrite, FeatureCommand, Full, Outcome, Reply, ServiceError, Write,
    WriteReceipt, cbor::Cbor, try_map,
};
use grapevine_model::PartitionSet;
use grapevine_requests::{LocalNode, Routes, ServiceCallError};
use grapevine_store::RequiredWrites;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    Router, WriteServer,
    attempts::Attempts,
    origin::Origin,
    write_server::{WriteCall, WriteOptions, WriteResponse, has_references},
};

/// The approximate size limit for the replies of all replicas to one request. Further writes are
/// refused before they run.
const MAX_GATHERED_BYTES: usize = 64 * 1_024 * 1_024;

/// The number of commits that a replica makes for a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Commits {
    /// None, because the commands only read. Those that do not fit in a response are not tried,
    /// except the first of the request.
    None,
    /// One. The writes that do not fit are refused.
    One,
    /// As many as the writes need.
    Many,
}

/// A write of a request, or the part of it that is in one partition.
struct Part {
    /// The index of the write in the request.
    index: usize,
    /// If the command was split: the whole command, and the positions of this part in it.
    whole: Option<(Arc<dyn FeatureCommand>, Vec<usize>)>,
    write: Write,
    /// The reason why the last replica did not run it.
    refusal: Option<ServiceError>,
}

/// The state of one request.
struct Forwarding<'a> {
    forwarder: &'a Forwarder,
    caller: &'a Caller,
    needs: &'a RequiredWrites,
    commits: Commits,
    attempts: Attempts<'a>,
    /// The parts that have not run, in their order.
    pending: Vec<Part>,
    /// The parts that have ended; without an outcome if they were not tried.
    ended: Vec<(Part, Option<Outcome>)>,
    /// The further writes that the replicas ask for, each with the index of its cause.
    follow_ups: Vec<(usize, Write)>,
    reply_bytes: usize,
}

/// Sends writes to their replicas.
#[derive(Constructor)]
pub struct Forwarder {
    local: Arc<LocalNode>,
    router: Arc<Router>,
    server: Arc<WriteServer>,
    /// The region of this node, by which a replica reads the values.
    region: Option<Arc<str>>,
}

impl Forwarder {
    /// Returns `caller` in the form that a replica gets.
    pub(crate) fn origin(&self, caller: &Caller) -> Origin {
        Origin::new(caller, self.region.as_deref())
    }

    /// Runs authorized writes on their replicas. Returns their outcomes in the same order. Only
    /// with [`Commits::None`] can an outcome be missing.
    pub(crate) fn forward<'a>(
        &'a self,
        caller: &'a Caller,
        needs: &'a RequiredWrites,
        writes: Vec<Result<Write, ServiceError>>,
        commits: Commits,
    ) -> BoxFuture<'a, Vec<Option<Outcome>>> {
        Box::pin(async move {
            let mut outcomes = Vec::with_capacity(writes.len());
            let mut pending = Vec::with_capacity(writes.len());
            for (index, write) in writes.into_iter().enumerate() {
                let added = write.and_then(|write| {
                    // A replica that cannot decode one write refuses all writes of the call.
                    if let Some(feature) = write.required_feature() {
                        self.router.require_on_owners(feature)?;
                    }
                    split(index, write, &mut pending)
                });
                outcomes.push(added.err().map(Err));
            }
            let mut forwarding = Forwarding {
                forwarder: self,
                caller,
                needs,
                commits,
                attempts: Attempts::new(&self.router),
                pending,
                ended: Vec::new(),
                follow_ups: Vec::new(),
                reply_bytes: 0,
            };
            while !forwarding.pending.is_empty() {
                // Each round encodes the pending writes again.
                if let Some(account) = &caller.account {
                    account.handlers.rest().await;
                }
                forwarding.round().await;
            }
            let follow_ups = forwarding.follow_ups;
            gather(forwarding.ended, &mut outcomes);
            if !follow_ups.is_empty() {
                self.follow_up(caller, needs, follow_ups, &mut outcomes)
                    .await;
            }
            outcomes
        })
    }

    /// Makes the writes to other partitions that complete some writes of a request.
    async fn follow_up(
        &self,
        caller: &Caller,
        needs: &RequiredWrites,
        follow_ups: Vec<(usize, Write)>,
        outcomes: &mut [Option<Outcome>],
    ) {
        let writes = follow_ups
            .iter()
            .map(|(_, write)| Ok(write.clone()))
            .collect();
        let results = self.forward(caller, needs, writes, Commits::Many).await;
        for ((index, Write { command, .. }), result) in follow_ups.into_iter().zip(results) {
            match (&mut outcomes[index], result) {
                (Some(Ok((_, receipts))), Some(Ok((_, more)))) => receipts.extend(more),
                (outcome, Some(Err(error))) => {
                    if let Some(error) = command
                        .feature()
                        .and_then(|command| command.follow_up_failed(error))
                    {
                        *outcome = Some(Err(error));
                    }
                }
                _ => {}
            }
        }
    }
}

impl Forwarding<'_> {
    /// Sends the pending parts to their replicas, in one call to each.
    async fn round(&mut self) {
        let partitions = self.pending.iter().map(|part| part.write.id.partition());
        let (routes, _) = self.attempts.plan(partitions.collect()).await;
        let mut by_store: BTreeMap<Uuid, Vec<Part>> = BTreeMap::new();
        for mut part in mem::take(&mut self.pending) {
            let partition = part.write.id.partition();
            if self.reply_bytes >= MAX_GATHERED_BYTES {
                let detail =
                    "not tried, because the replies before it are too large; send it again";
                let error = ServiceError::Overloaded(detail.to_owned());
                self.ended.push((part, Some(Err(error))));
            } else if let Some((store, _)) = routes
                .iter()
                .find(|(_, partitions)| partitions.contains(partition))
            {
                by_store.entry(*store).or_default().push(part);
            } else {
                let error = part.refusal.take();
                let error = error.unwrap_or_else(|| self.forwarder.router.no_replica(partition));
                self.ended.push((part, Some(Err(error))));
            }
        }
        let this = &*self;
        let calls = by_store.into_iter().map(|(store, parts)| async move {
            let started = Instant::now();
            let response = this.call(store, &parts).await;
            (store, parts, response, started.elapsed())
        });
        for (store, parts, response, took) in join_all(calls).await {
            let failure = match response {
                Ok(response) => {
                    self.receive(store, parts, response);
                    continue;
                }
                Err(failure) => failure,
            };
            let partitions = parts.iter().map(|part| part.write.id.partition()).collect();
            let may_repeat = match &failure {
                ServiceCallError::NotRun(_) => true,
                ServiceCallError::NoResponse(_) => self.commits == Commits::None,
                ServiceCallError::Failed(_) => false,
            };
            if !matches!(failure, ServiceCallError::Failed(_)) {
                self.attempts.failed(store, partitions, took);
            }
            if may_repeat {
                self.pending.extend(parts);
            } else {
                let error = ServiceError::from(failure);
                let failed = parts
                    .into_iter()
                    .map(|part| (part, Some(Err(error.clone()))));
                self.ended.extend(failed);
            }
        }
        self.pending.sort_by_key(|part| part.index);
    }

    async fn call(&self, store: Uuid, parts: &[Part]) -> Result<WriteResponse, ServiceCallError> {
        let writes: Vec<Write> = parts.iter().map(|part| part.write.clone()).collect();
        let partitions = writes.iter().flat_map(Write::partitions).collect();
        let routes = if writes.iter().any(has_references) {
            self.attempts.choose(PartitionSet::USER).0
        } else {
            Routes::new()
        };
        let Forwarder { local, server, .. } = self.forwarder;
        let options = WriteOptions {
            origin: self.forwarder.origin(self.caller),
            shares: self.caller.shares.clone(),
            needs: self.needs.within(partitions),
            routes,
            is_read: self.commits == Commits::None,
            is_tracked: self.caller.tracker().is_some(),
        };
        if store == local.store_id() {
            let caller = options.origin.caller(&server.reads.clients);
            return Ok(server.run(options, caller, writes).await?);
        }
        let writes = Cbor(try_map(writes, EncodedWrite::new)?);
        let call = WriteCall { options, writes };
        let calls = &server.reads.calls;
        let Cbor(response) = calls.call_member(store, call, calls.timeout).await?;
        let features = &local.features;
        response
            .convert(
                |reply| reply.decode(features),
                |write| write.decode(features),
            )
            .map_err(|error| ServiceCallError::NoResponse(error.to_string()))
    }

    fn receive(&mut self, store: Uuid, parts: Vec<Part>, response: WriteResponse) {
        if let Some(tracker) = self.caller.tracker() {
            tracker.add_writes(&response.vectors);
        }
        // A full disk still accepts deletions. A write must not pass them on another replica.
        let has_run = |(_, result): &(&Part, &Option<(Outcome, _)>)| {
            !matches!(result, None | Some((Err(ServiceError::NoSpace(_)), _)))
        };
        let begun = parts.iter().zip(&response.results).filter(has_run);
        let begun: PartitionSet = begun.map(|(part, _)| part.write.id.partition()).collect();
        let mut results = response.results.into_iter();
        let mut has_progressed = false;
        // Later edits of an entity must not overtake a refused one in the next call.
        let mut refused_edits = BTreeMap::new();
        for mut part in parts {
            let Some((outcome, follow_ups)) = results.next().flatten() else {
                if let Some(refusal) = refused_edits.get(&part.write.id) {
                    self.ended
                        .push((part, Some(Err(ServiceError::clone(refusal)))));
                    continue;
                }
                match (self.commits, response.full) {
                    (_, Some(Full::Turn)) => self.pending.push(part),
                    (Commits::None, _) if part.index > 0 => self.ended.push((part, None)),
                    (Commits::None | Commits::Many, _) if has_progressed => self.pending.push(part),
                    (_, full) => {
                        let error = full.unwrap_or(Full::Batch).error();
                        self.ended.push((part, Some(Err(error))));
                    }
                }
                continue;
            };
            has_progressed = true;
            match outcome {
                Err(error @ ServiceError::NoSpace(_))
                    if begun.contains(part.write.id.partition()) =>
                {
                    self.ended.push((part, Some(Err(error))));
                }
                Err(error @ ServiceError::QuotaExceeded { .. }) if part.write.is_client_edit() => {
                    refused_edits.insert(part.write.id.clone(), error.clone());
                    self.ended.push((part, Some(Err(error))));
                }
                // The replica wrote nothing, and another one may accept the write.
                Err(
                    error @ (ServiceError::NotReplica(_)
                    | ServiceError::NoSpace(_)
                    | ServiceError::Damaged(_)),
                ) => {
                    self.attempts
                        .refused(store, part.write.id.partition().into());
                    part.refusal = (!matches!(error, ServiceError::NotReplica(_))).then_some(error);
                    self.pending.push(part);
                }
                Ok((Reply::Feature(reply), _)) if reply.is_unfinished() => {
                    let command = part.write.command.feature();
                    if let Some(command) = command.and_then(|command| command.resume(&*reply)) {
                        part.write.command = Command::Feature(command);
                        self.pending.push(part);
                    } else {
                        let error = ServiceError::internal("an unfinished command cannot resume");
                        self.ended.push((part, Some(Err(error))));
                    }
                }
                outcome => {
                    if let Ok((reply, receipts)) = &outcome {
                        self.reply_bytes += reply.bytes();
                        // Later edits of the same request must know what the replica has written.
                        for (command, reply) in part.write.offline_edits().zip(reply.parts()) {
                            command.note_written(reply);
                        }
                        // Later requests go to this replica until a preferred one has the write.
                        for (partition, dot) in receipts.iter().flat_map(WriteReceipt::dots) {
                            self.forwarder
                                .router
                                .known
                                .record_write(store, partition, [dot]);
                        }
                    }
                    let index = part.index;
                    self.follow_ups
                        .extend(follow_ups.into_iter().map(|write| (index, write)));
                    self.ended.push((part, Some(outcome)));
                }
            }
        }
    }
}

/// Adds the parts of `write` to `parts`: one for each partition of its keys.
fn split(index: usize, write: Write, parts: &mut Vec<Part>) -> Result<(), ServiceError> {
    let part = |whole, write| Part {
        index,
        whole,
        write,
        refusal: None,
    };
    if write
        .partitions()
        .any(|partition| partition != write.id.partition())
    {
        let Command::Feature(whole) = &write.command else {
            return Err(ServiceError::CrossPartition);
        };
        if let Some(pieces) = whole.split()? {
            parts.extend(pieces.into_iter().map(|piece| {
                let piece_write = Write {
                    id: piece.id,
                    command: Command::Feature(piece.command),
                    preconditions: write.preconditions.clone(),
                };
                part(Some((Arc::clone(whole), piece.positions)), piece_write)
            }));
            return Ok(());
        }
    }
    parts.push(part(None, write));
    Ok(())
}

/// Puts the outcomes of the parts together. A write fails if one of its parts does.
fn gather(ended: Vec<(Part, Option<Outcome>)>, outcomes: &mut [Option<Outcome>]) {
    let mut split = BTreeMap::new();
    for (part, outcome) in ended {
        if let Some((whole, positions)) = part.whole {
            let (_, parts) = split.entry(part.index).or_insert((whole, Vec::new()));
            parts.push(outcome.map(|outcome| (positions, outcome)));
        } else {
            outcomes[part.index] = outcome;
        }
    }
    for (index, (whole, parts)) in split {
        let parts: Option<_> = parts.into_iter().collect();
        outcomes[index] = parts.map(|parts| join(&*whole, parts));
    }
}

fn join(whole: &dyn FeatureCommand, parts: Vec<(Vec<usize>, Outcome)>) -> Outcome {
    let mut replies = Vec::new();
    let mut receipts = Vec::new();
    for (positions, outcome) in parts {
        let (reply, written) = outcome?;
        replies.push((positions, reply));
        receipts.extend(written);
    }
    Ok((whole.join(replies)?, receipts))
}
