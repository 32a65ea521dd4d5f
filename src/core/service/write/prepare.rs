//! Prepares the commands of a batch on all cores, so that the one writer thread has less to do.

use std::sync::Arc;

use grapevine_model::Schema;
use grapevine_store::{Snapshot, run_blocking};
use tokio::sync::Semaphore;

use super::{Command, RequestContext, Write, WriteList};
use crate::{Caller, Service, ServiceError};

/// Fewer commands do not pay for the change of threads.
const MIN_COMMANDS: usize = 16;
/// Concurrent batches take turns after this many items.
const ITEMS_PER_TASK: usize = 128;

impl Service {
    /// Returns `writes` in their order, with prepared commands where possible.
    pub(super) async fn prepare_commands(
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
        let snapshot = self.store.snapshot();
        let schema = self.store.schema();
        map_in_tasks(&self.limits.preparations, writes, move |mut entry| {
            if let Ok(write) = &mut entry {
                prepare(write, &snapshot, schema, &context);
            }
            entry
        })
        .await
    }
}

fn prepare(write: &mut Write, snapshot: &Snapshot, schema: &Schema, context: &RequestContext) {
    let is_group = write.is_group();
    match &mut write.command {
        Command::Feature(command) => {
            if let Some(faster) = Arc::clone(command).prepare(&write.id, snapshot, context) {
                *command = faster;
            }
        }
        Command::Offline(command) => command.prepare(snapshot, schema, context),
        Command::Transaction(parts) if is_group => {
            for part in parts {
                prepare(part, snapshot, schema, context);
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
