//! The scrub: checks the stored rows in the background, one partition at a time with a pause after
//! each step. So its load does not depend on the amount of data. Damaged entities no longer count in the digest, so peers notice the difference and repair
//! them.
//!
//! Invariants: at most [`MAX_SCRUBBED_A_STEP`] entities are read from one snapshot. The digest is
//! corrected durably for damaged entities before the next ones are read.

use std::sync::Arc;

use grapevine_model::{Claim, EntityCells, EntityId, Op, PartitionId};
use grapevine_store::{ScrubPage, StoreError, scrub};
use rand::RngExt;
use tokio::time::sleep;

use super::shared::Shared;

/// Maximum number of entities that one step of the scrub reads.
pub const MAX_SCRUBBED_A_STEP: usize = 1_000;

/// Scrubs partition after partition until the driver stops, unless the scrub is turned off. Begins
/// with a random partition. So even a node that never runs for long checks all partitions over
/// time.
pub(super) async fn run(shared: Arc<Shared>) {
    let Some(pause) = shared.config.scrub_pause else {
        return;
    };
    let mut next: u8 = rand::rng().random();
    loop {
        let partition = PartitionId::new(next);
        next = next.wrapping_add(1);
        // The partitions of the system are always present, so the loop reaches its pause.
        let present = shared.store.snapshot().state().present();
        if !present.contains(partition) {
            continue;
        }
        tokio::select! {
            () = shared.stopping.cancelled() => return,
            () = sleep(pause) => {}
        }
        if let Err(error) = scrub_partition(&shared, partition).await {
            shared.warn(&format!("cannot check partition {partition}: {error}"));
        }
    }
}

async fn scrub_partition(shared: &Arc<Shared>, partition: PartitionId) -> Result<(), StoreError> {
    let mut after: Option<EntityId> = None;
    while !shared.stopping.is_cancelled() {
        let read = shared.read(move |snapshot| {
            snapshot.require_present(partition)?;
            scrub(snapshot, partition, after.as_ref(), MAX_SCRUBBED_A_STEP)
        });
        let ScrubPage { damaged, next } = match read.await {
            // The partition was released meanwhile, and its rows are being deleted.
            Err(StoreError::NotReplica(_)) => return Ok(()),
            page => page?,
        };
        if !damaged.is_empty() {
            recount(shared, partition, damaged).await?;
        }
        if next.is_none() {
            return Ok(());
        }
        after = next;
        let pause = sleep(shared.config.scrub_pause.unwrap_or_default());
        shared.stopping.run_until_cancelled(pause).await;
    }
    Ok(())
}

/// Counts the damaged entities and removes them from the digest.
pub(super) async fn recount(
    shared: &Arc<Shared>,
    partition: PartitionId,
    damaged: Vec<EntityId>,
) -> Result<(), StoreError> {
    for id in &damaged {
        shared.counters().damaged += 1;
        shared.warn(&format!(
            "the stored data of {id} is damaged; a peer that has it will repair it"
        ));
    }
    let entities = damaged.into_iter().map(|id| EntityCells {
        id,
        fence: None,
        cells: Vec::new(),
    });
    let op = Op {
        partition,
        entities: entities.collect(),
        claim: Claim::Recount,
    };
    shared.store.apply_all(vec![op]).await
}
