//! Prepares the commands of a batch on all cores, so that the one writer thread has less to do.

use std::{
    sync::{Arc, LazyLock},
    thread::available_parallelism,
};

use grapevine_store::run_blocking;
use tokio::sync::Semaphore;

use super::{Command, WriteList};
use crate::{Caller, Service, ServiceError};

/// Fewer commands do not pay for the change of threads.
const MIN_COMMANDS: usize = 16;
/// Concurrent batches take turns after this many writes.
const WRITES_PER_TASK: usize = 128;

static CORES: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, usize::from)));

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
        // A user must not take all cores. Its work stays in its turns on the writer.
        if count < MIN_COMMANDS || caller.account.is_some() {
            return Ok(writes);
        }
        let mut prepared = Vec::with_capacity(writes.len());
        let mut writes = writes.into_iter();
        let mut tasks = Vec::new();
        while !writes.as_slice().is_empty() {
            let permit = CORES.acquire().await.map_err(ServiceError::internal)?;
            let mut chunk: WriteList = writes.by_ref().take(WRITES_PER_TASK).collect();
            let context = self.context(caller)?.request;
            let snapshot = self.store.snapshot();
            tasks.push(run_blocking(move || {
                for write in chunk.iter_mut().flatten() {
                    if let Command::Feature(command) = &mut write.command
                        && let Some(faster) =
                            Arc::clone(command).prepare(&write.id, &*snapshot, &context)
                    {
                        *command = faster;
                    }
                }
                drop(permit);
                chunk
            }));
        }
        for task in tasks {
            prepared.extend(task.await.map_err(ServiceError::internal)?);
        }
        Ok(prepared)
    }
}
