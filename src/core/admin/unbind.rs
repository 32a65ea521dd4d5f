//! Unbinds keys from their leases, for an admin.
//!
//! The request begins a new epoch, and writes each bound key again in it. It also stores
//! [`UnbindRules`], for the keys whose fences have not arrived yet.

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_api::{BoundKey, UnbindBody, UnbindReport};
use grapevine_crdt::raw::Fence;
use grapevine_data::{
    Caller, Command, MAX_PAGE_LIMIT, ServiceError, Write, check_lease, holder_id, read_holder,
};
use grapevine_model::{
    Collection, EntityId, HolderRecord, Mutation, PartitionId, Role, UnbindRules,
};
use grapevine_requests::{Confirmations, Session};
use grapevine_store::{BatchWriter, WriteMode};
use grapevine_util::future::BoxFuture;

use crate::{
    Jobs,
    job::{Job, first_page},
};

/// The collections whose keys can be bound.
const COLLECTIONS: [Collection; 2] = [Collection::Kv, Collection::Maps];
/// The maximum number of keys that a report names.
const MAX_REPORTED_KEYS: usize = 1_000;

/// A request in progress.
struct UnbindJob<'a> {
    unbinding: &'a Unbinding,
    job: Job<'a>,
    /// `None` in a dry run.
    epoch: Option<u64>,
    report: UnbindReport,
}

/// Frees the keys that are bound to a lease.
#[derive(Constructor)]
pub struct Unbinding {
    jobs: Jobs,
    confirmations: Arc<Confirmations>,
}

impl Unbinding {
    /// Unbinds keys. Returns the report and the new session token. After an error, some keys may be
    /// unbound, and the request can be repeated.
    pub fn unbind<'a>(
        &'a self,
        caller: &'a Caller,
        session: Session,
        body: UnbindBody,
    ) -> BoxFuture<'a, Result<(UnbindReport, String), ServiceError>> {
        Box::pin(async move {
            self.jobs.local.require_hub_admin(caller)?;
            let (operation, subject) = match (&body.key, &body.prefix, &body.reset) {
                (Some(key), None, None) => ("leases unbind", entity_id(Collection::Fences, key)?),
                (None, Some(prefix), None) => {
                    let pattern = entity_id(Collection::Fences, &format!("{prefix}*"))?;
                    ("leases unbind prefix", pattern)
                }
                (None, None, Some(lease)) => {
                    check_lease(caller, Role::Admin, lease)?;
                    ("leases reset", holder_id(lease)?)
                }
                _ => {
                    let detail = "give one of key, prefix and reset";
                    return Err(ServiceError::invalid("body", detail));
                }
            };
            // A dry run changes nothing, but its report names keys.
            let audited = if body.dry_run {
                caller.audit().begin_read("preview unbind")
            } else {
                caller.audit().begin(Role::Admin, operation)
            };
            let audited = audited.with_entity(&subject);
            let mut unbind = UnbindJob {
                unbinding: self,
                job: self.jobs.begin(caller, session),
                epoch: None,
                report: UnbindReport::default(),
            };
            audited.record(Box::pin(unbind.run(body)).await)?;
            Ok((unbind.report, unbind.job.finish().await?))
        })
    }
}

impl UnbindJob<'_> {
    async fn run(&mut self, body: UnbindBody) -> Result<(), ServiceError> {
        let local = &self.unbinding.jobs.local;
        // The values of this node replace those of all others.
        local.require_cluster()?;
        local.wait_until_caught_up().await?;
        if let Some(lease) = &body.reset {
            let token = read_holder(&*local.store.snapshot(), lease)?.token();
            self.report.warning = Some(if token == 0 {
                format!("this node knows no holder of the lease {lease:?}")
            } else {
                format!(
                    "after a reset, the fencing tokens of {lease:?} can be lower than {token}; other \
                 systems that have seen this token must forget it too"
                )
            });
        }
        if !body.dry_run {
            let _writing = local.begin_writing()?;
            let body = body.clone();
            let now_ms = local.now_ms();
            self.unbinding
                .confirmations
                .confirm_later(self.job.caller, PartitionId::checkpoints().into())?;
            let begin = move |batch: &mut BatchWriter<'_, '_>| {
                batch.atomically(|batch| begin_epoch(&body, now_ms, batch))
            };
            self.epoch = Some(local.store.write_batch(WriteMode::Queued, begin).await??);
        }
        if let Some(key) = &body.key {
            return self.unbind_key(key).await;
        }
        for collection in COLLECTIONS {
            self.unbind_matching(collection, &body).await?;
        }
        Ok(())
    }

    /// Unbinds the key-value or the map that has a fence. If neither has one here, an absent node
    /// may have bound either.
    async fn unbind_key(&mut self, key: &str) -> Result<(), ServiceError> {
        let mut entities = Vec::new();
        for collection in COLLECTIONS {
            let id = entity_id(collection, key)?;
            entities.push((self.job.entity(&id).await?, id));
        }
        if entities
            .iter()
            .any(|(entity, _)| entity.binding().is_some())
        {
            entities.retain(|(entity, _)| entity.binding().is_some());
        }
        let keys = entities
            .into_iter()
            .map(|(entity, id)| (id, entity.binding().cloned()));
        self.write(keys.collect()).await
    }

    /// Unbinds the bound keys with the prefix or the lease of `body`.
    async fn unbind_matching(
        &mut self,
        collection: Collection,
        body: &UnbindBody,
    ) -> Result<(), ServiceError> {
        let mut request = first_page(body.prefix.as_deref().unwrap_or_default(), MAX_PAGE_LIMIT);
        loop {
            let lease = body.reset.clone();
            let keys = self.job.page(collection, &mut request, move |id, entity| {
                let fence = entity.binding()?;
                let matches = lease.as_ref().is_none_or(|lease| fence.lease == *lease);
                matches.then(|| (id.clone(), Some(fence.clone())))
            });
            let keys = keys.await?;
            self.write(keys).await?;
            if request.after.is_none() {
                return Ok(());
            }
        }
    }

    /// Reports the keys that have a binding, and writes all of them in the new epoch.
    async fn write(&mut self, keys: Vec<(EntityId, Option<Fence>)>) -> Result<(), ServiceError> {
        let mut writes = Vec::new();
        for (id, binding) in keys {
            if let Some(Fence { lease, token, .. }) = binding {
                let collection = id.collection().to_string();
                let key = id.key().to_owned();
                self.report.keys.push(BoundKey {
                    collection,
                    key,
                    lease,
                    token,
                });
                self.report.count += 1;
            }
            writes.extend(
                self.epoch
                    .map(|epoch| Write::new(id, Command::Unbind(epoch))),
            );
        }
        self.report.keys.truncate(MAX_REPORTED_KEYS);
        self.job.write(writes).await.map(drop)
    }
}

fn entity_id(collection: Collection, key: &str) -> Result<EntityId, ServiceError> {
    EntityId::new(collection, key).map_err(|error| ServiceError::invalid("key", error.to_string()))
}

/// Stores the rule of a request, and returns its epoch. A reset also forgets the last holder.
fn begin_epoch(
    body: &UnbindBody,
    now_ms: u64,
    batch: &mut BatchWriter<'_, '_>,
) -> Result<u64, ServiceError> {
    let id = UnbindRules::entity_id();
    // With the time, it is also later than the earlier epochs of absent nodes.
    let mut epoch = UnbindRules(batch.entity(&id)?).next_epoch().max(now_ms);
    if let Some(lease) = &body.reset {
        let holder = read_holder(batch.rows(), lease)?;
        epoch = epoch.max(holder.0.epoch().saturating_add(1));
        batch.write(&holder_id(lease)?, |edit| {
            let cells = Mutation::from(vec![HolderRecord::cell(edit.dot, edit.time)]);
            Ok::<_, ServiceError>((cells.under(Some(Fence::unbound(epoch))), ()))
        })?;
    }
    let rule = (body.prefix.as_deref(), body.reset.as_deref());
    Ok(batch.write(&id, |edit| {
        Ok::<_, ServiceError>((UnbindRules::cells(epoch, rule, edit.dot, edit.time), epoch))
    })?)
}
