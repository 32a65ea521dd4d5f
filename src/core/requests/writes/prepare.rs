//! The work on the node that makes a write, before the write goes to the writer thread.
//!
//! The commands of a batch are prepared on all cores, so that the one writer thread has less to do.
//!
//! The writer adds the dot and the time. If the entity or one of its groups has changed by then, it
//! drops that work and runs the ordinary command. Forwarded writes are not prepared, and neither
//! are those of users, who must not take all cores.

use std::sync::Arc;

use grapevine_data::{
    Caller, Command, CommitContext, RequestContext, SchemaCache, ServiceError, Write, WriteList,
};
use grapevine_model::SharedFolders;
use grapevine_model::StoreHooks;
use grapevine_store::{Snapshot, run_blocking};
use tokio::sync::Semaphore;

use crate::{Holders, IdempotencyKeys, LocalNode, Posts, local_node::cores};

/// Fewer commands do not pay for the change of threads.
const MIN_COMMANDS: usize = 16;
/// Concurrent batches take turns after this many items.
const ITEMS_PER_TASK: usize = 128;

/// Prepares the writes that this node makes itself.
pub struct Preparation {
    local: Arc<LocalNode>,
    holders: Arc<Holders>,
    posts: Arc<Posts>,
    schemas: Arc<SchemaCache>,
    region: Option<Arc<str>>,
    idempotency: Arc<IdempotencyKeys>,
    folders: Arc<SharedFolders>,
    /// One permit for each core.
    threads: Arc<Semaphore>,
}

impl Preparation {
    /// [`RequestContext`] describes `region`.
    #[must_use]
    pub fn new(
        local: Arc<LocalNode>,
        holders: Arc<Holders>,
        posts: Arc<Posts>,
        schemas: Arc<SchemaCache>,
        region: Option<Arc<str>>,
        idempotency: Arc<IdempotencyKeys>,
        folders: Arc<SharedFolders>,
    ) -> Self {
        Self {
            threads: Arc::new(Semaphore::new(cores())),
            local,
            holders,
            posts,
            schemas,
            region,
            idempotency,
            folders,
        }
    }

    /// Returns what the writer thread must know of a request.
    pub fn context(&self, caller: &Caller) -> Result<CommitContext, ServiceError> {
        let now_ms = self.local.now_ms();
        let store = &self.local.store;
        let request = RequestContext {
            now_ms,
            uncertainty: store.confirmed_clock().uncertainty(now_ms),
            region: self.region.clone(),
            idempotency_lifetime_ms: self.idempotency.lifetime_ms,
            full_prefixes: Arc::clone(&self.idempotency.full_prefixes),
            grant: caller.grant().cloned(),
            is_user: caller.user_id().or(caller.limited_token()).is_some(),
            quotas: None,
            folders: Arc::clone(&self.folders),
            schemas: self.schemas.get(&store.snapshot())?,
            others: None,
        };
        let features = self.local.features.clone();
        Ok(CommitContext { request, features })
    }

    /// Orders `writes` after those of earlier holders of their lease, and after the messages that
    /// this node has. Call it when this node has the writes of the session.
    pub async fn order(&self, caller: &Caller, writes: &mut WriteList) -> Result<(), ServiceError> {
        self.holders.prepare_fenced(caller, writes).await?;
        writes
            .iter_mut()
            .flatten()
            .try_for_each(|write| self.posts.renew_message_id(write))
    }

    /// Returns `writes` in their order, with prepared commands where possible.
    pub(crate) async fn prepare_commands(
        &self,
        caller: &Caller,
        writes: WriteList,
    ) -> Result<WriteList, ServiceError> {
        let commands = writes
            .iter()
            .flatten()
            .filter_map(|write| write.command.feature());
        let count = commands.filter(|command| command.can_prepare()).count();
        let edits = writes
            .iter()
            .flatten()
            .flat_map(Write::offline_edits)
            .count();
        // A user must not take all cores. Its work stays in its turns on the writer.
        if count + edits < MIN_COMMANDS || caller.account.is_some() {
            return Ok(writes);
        }
        let context = self.context(caller)?.request;
        let snapshot = self.local.store.snapshot();
        let hooks = self.local.store.hooks();
        map_in_tasks(&self.threads, writes, move |mut entry| {
            if let Ok(write) = &mut entry {
                prepare(write, &snapshot, hooks, &context);
            }
            entry
        })
        .await
    }
}

fn prepare(write: &mut Write, snapshot: &Snapshot, hooks: &StoreHooks, context: &RequestContext) {
    let is_edit_transaction = write.is_edit_transaction();
    match &mut write.command {
        Command::Feature(command) => {
            if let Some(faster) = Arc::clone(command).prepare(&write.id, snapshot, context) {
                *command = faster;
            }
        }
        Command::Offline(command) => command.prepare(snapshot, hooks, context),
        Command::Transaction(parts) if is_edit_transaction => {
            for part in parts {
                prepare(part, snapshot, hooks, context);
            }
        }
        _ => {}
    }
}

/// Converts `items` on all cores, and returns the results in their order.
async fn map_in_tasks<T: Send + 'static, U: Send + 'static>(
    cores: &Arc<Semaphore>,
    items: Vec<T>,
    convert: impl Fn(T) -> U + Send + Sync + 'static,
) -> Result<Vec<U>, ServiceError> {
    let convert = Arc::new(convert);
    let mut results = Vec::with_capacity(items.len());
    let mut items = items.into_iter();
    let mut tasks = Vec::new();
    while !items.as_slice().is_empty() {
        let permit = Arc::clone(cores).acquire_owned().await;
        let permit = permit.map_err(ServiceError::internal)?;
        let chunk: Vec<T> = items.by_ref().take(ITEMS_PER_TASK).collect();
        let convert = Arc::clone(&convert);
        tasks.push(run_blocking(move || {
            let _permit = permit;
            chunk.into_iter().map(&*convert).collect::<Vec<U>>()
        }));
    }
    for task in tasks {
        results.extend(task.await.map_err(ServiceError::internal)?);
    }
    Ok(results)
}
