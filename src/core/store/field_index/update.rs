//! Decides which steps the indexes need, and gives them to the writer.

use std::sync::Arc;

use grapevine_model::{IndexStep, Op, PartitionId};

use crate::{Store, StoreError, run_blocking};

impl Store {
    /// Takes one step towards the indexes that the stored schemas name. Returns false if there is
    /// nothing to do, or no space for it.
    pub async fn update_indexes(&self) -> Result<bool, StoreError> {
        let mut reconciled = self.reconciled().lock().await;
        let reopens = self.stats().reopens;
        let snapshot = self.snapshot();
        let version = Some((
            reopens,
            snapshot
                .state()
                .partition(PartitionId::tokens())
                .change_count,
        ));
        let before = Arc::clone(snapshot.state().indexes());
        let mut steps = before.next_steps();
        if *reconciled != version {
            let changes = run_blocking(move || snapshot.state().indexes().differences(&*snapshot));
            if !changes.await.unwrap_or(Err(StoreError::Closed))?.is_empty() {
                steps = &[IndexStep::Reconcile, IndexStep::Drop, IndexStep::Build];
            }
        }
        let ops = steps.iter().copied().map(Op::from).collect();
        self.apply_all(ops).await?;
        *reconciled = version;
        let after = Arc::clone(self.snapshot().state().indexes());
        let has_changed = after != before;
        if has_changed {
            after.log_changes(&before);
        }
        Ok(has_changed)
    }
}
