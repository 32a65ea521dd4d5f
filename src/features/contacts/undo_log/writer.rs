//! Writes the undo log of a running import.

use std::sync::Arc;

use grapevine_service::ServiceError;
use tokio::sync::OwnedMutexGuard;
use uuid::Uuid;

use super::{
    file::{Record, append},
    folder::{UndoLogs, with_logs},
};

/// The log of a running import. Its first record creates the file.
#[derive(Debug)]
pub(crate) struct LogWriter {
    logs: Arc<UndoLogs>,
    id: Uuid,
    file_name: Option<String>,
    /// An undo waits until the import has ended.
    _guard: OwnedMutexGuard<()>,
}

impl LogWriter {
    pub(crate) async fn new(logs: &Arc<UndoLogs>, file_name: Option<String>) -> Self {
        let id = Uuid::now_v7();
        Self {
            logs: Arc::clone(logs),
            id,
            file_name,
            _guard: logs.lock(id).await,
        }
    }

    pub(crate) const fn id(&self) -> Uuid {
        self.id
    }

    /// Returns when `record` is durable.
    pub(crate) async fn append(&self, record: Record) -> Result<(), ServiceError> {
        let path = self.logs.path(self.id);
        let file_name = self.file_name.clone();
        with_logs(&self.logs, move |logs| {
            if !path.exists() {
                logs.make_room()?;
            }
            append(&path, file_name.as_deref(), &record)
        })
        .await
    }
}
