//! Recovery: writes data of a backup into a running cluster, as new writes.
//!
//! An import merges the old cells, so the deletions that came after them win. A recovery reads what
//! the backup *shows*, compares it with what the node shows, and writes the difference under new
//! dots. It reads the file in chunks, and plans each on a snapshot: see [`RecoverCommand`].
//!
//! Invariants: a recovery writes only collections of users, deletes no key, and keeps deadlines.
//! Repeating it on a node that has its writes changes nothing, unless it overwrites.

use std::{fs::File, io::BufReader, sync::Arc};

use derive_more::Constructor;
use grapevine_api::{
    MAX_RECOVERY_KEYS, RecoveryKey, RecoveryOptions, RecoveryOutcome, RecoveryReport,
};
use grapevine_crdt::raw::Entity;
use grapevine_data::{
    Caller, Command, Features, Reader, RecoverCommand, Reply, ServiceError, TopicCutoffs, Write,
    with_lifetimes,
};
use grapevine_model::{
    Collection, EntityCells, EntityId, PartitionSet, RecoveryFilter, Retention, Role, TopicEntity,
    read_topic_key,
};
use grapevine_requests::{Confirmations, Session};
use grapevine_store::{
    bundle::{BundleFile, Selection},
    run_blocking,
};
use tokio::sync::{SemaphorePermit, mpsc};

use crate::{Bundles, Jobs, job::Job};

/// The number of rows that the search for outdated copies first fetches from other nodes.
const COPIES_READ_AHEAD: usize = 500;

/// The permission to run a recovery. Until it is dropped, other recoveries and imports of bundles
/// are refused.
pub struct Recovery<'a> {
    recoveries: &'a Recoveries,
    caller: &'a Caller,
    options: RecoveryOptions,
    filter: RecoveryFilter,
    _permit: SemaphorePermit<'a>,
}

/// An entity of the backup, and what happens to it.
type PlannedEntity = (EntityId, RecoverCommand, RecoveryOutcome);

/// Writes the data of backups into the running cluster.
#[derive(Constructor)]
pub struct Recoveries {
    jobs: Jobs,
    confirmations: Arc<Confirmations>,
    bundles: Arc<Bundles>,
    /// The limits of this node for all topics.
    max_retention: Retention,
}

impl Recoveries {
    /// Updates the copies that the entities of a feature keep of other entities: see
    /// [`FeatureCollection::outdated_copies`](grapevine_data::FeatureCollection::outdated_copies).
    pub async fn update_copies(
        &self,
        caller: &Caller,
        collection: Collection,
    ) -> Result<(), ServiceError> {
        let Some(rules) = self.jobs.local.features.collection(collection) else {
            return Ok(());
        };
        let data = self.jobs.reads.view()?;
        let writes = self.jobs.local.long_read(move || {
            let outdated = || rules.outdated_copies(&data);
            data.read_ahead(COPIES_READ_AHEAD, outdated)?
                .unwrap_or_else(outdated)
        });
        self.jobs
            .writes
            .write_in_chunks(caller, writes.await?)
            .await
    }

    /// Begins a recovery, before the backup is received.
    pub fn begin<'a>(
        &'a self,
        caller: &'a Caller,
        options: RecoveryOptions,
    ) -> Result<Recovery<'a>, ServiceError> {
        self.jobs.local.require_hub_admin(caller)?;
        let filter = RecoveryFilter::new(&options.collections, &options.prefix);
        let filter =
            filter.map_err(|error| ServiceError::malformed("collection", error.to_string()))?;
        if !options.dry_run {
            // An earlier attempt may have recovered what is now unchanged.
            self.confirmations
                .confirm_later(caller, PartitionSet::USER)?;
        }
        let Ok(permit) = self.bundles.imports.try_acquire() else {
            let detail = "another backup or bundle is being read; try again later";
            return Err(ServiceError::Unavailable(detail.to_owned()));
        };
        Ok(Recovery {
            recoveries: self,
            caller,
            options,
            filter,
            _permit: permit,
        })
    }
}

impl Recovery<'_> {
    /// Recovers from the backup in `file`, and returns the report and the new session token. The
    /// file is checked to its end before anything is written. After another error, the writes so
    /// far stay.
    pub async fn run(
        self,
        session: Session,
        file: File,
    ) -> Result<(RecoveryReport, String), ServiceError> {
        let audited = self.caller.audit().begin(Role::Admin, "recover");
        audited.record(self.recover_all(session, file).await)
    }

    async fn recover_all(
        &self,
        session: Session,
        file: File,
    ) -> Result<(RecoveryReport, String), ServiceError> {
        let Recoveries { jobs, bundles, .. } = self.recoveries;
        let mut job = jobs.begin(self.caller, session);
        // Data that is still on its way would look missing, and a counter would count it twice.
        jobs.local.wait_until_caught_up().await?;
        job.reader().await?;
        let (sender, mut chunks) = mpsc::channel(1);
        let filter = self.filter.clone();
        let mut keys = bundles.file_keys();
        keys.secrets = jobs.local.keyring.secrets().backup_keys();
        keys.needs_seal &= !self.options.foreign;
        let reading = run_blocking(move || {
            let send = |chunk| sender.blocking_send(chunk).map_err(ServiceError::internal);
            let file = BundleFile::open(BufReader::new(file), &keys)?;
            Selection::new(file, filter)?.for_each_chunk(send)
        });
        let mut report = RecoveryReport::default();
        while let Some(chunk) = chunks.recv().await {
            let reader = job.reader().await?;
            let retention = self.recoveries.max_retention;
            let features = jobs.local.features.clone();
            let overwrite = self.options.overwrite;
            let planned = jobs
                .local
                .long_read(move || plan_chunk(&reader, &features, chunk, retention, overwrite));
            self.commit(planned.await?, &mut job, &mut report).await?;
        }
        reading.await.map_err(ServiceError::internal)??;
        if !self.options.dry_run && report.counts.recovered + report.counts.overwritten > 0 {
            for collection in Collection::ALL {
                self.recoveries
                    .update_copies(self.caller, collection)
                    .await?;
            }
        }
        Ok((report, job.finish().await?))
    }

    /// Makes the planned writes, and adds all outcomes to `report`.
    async fn commit(
        &self,
        planned: Vec<PlannedEntity>,
        job: &mut Job<'_>,
        report: &mut RecoveryReport,
    ) -> Result<(), ServiceError> {
        let mut ids = Vec::new();
        let mut writes = Vec::new();
        for (id, command, outcome) in planned {
            let is_written = matches!(
                outcome,
                RecoveryOutcome::Recovered | RecoveryOutcome::Overwritten
            );
            if self.options.dry_run || !is_written {
                record(report, &id, outcome);
                continue;
            }
            ids.push(id.clone());
            writes.push(Write::new(id, Command::Recover(Box::new(command))));
        }
        if writes.is_empty() {
            return Ok(());
        }
        let replies = job.write(writes).await?;
        for (id, reply) in ids.iter().zip(replies) {
            if let Reply::Recovered(outcome) = reply {
                record(report, id, outcome);
            }
        }
        Ok(())
    }
}

/// Plans the entities of a chunk. `retention` has the limits of the node for all topics.
fn plan_chunk(
    reader: &Reader,
    features: &Features,
    chunk: Vec<EntityCells>,
    retention: Retention,
    overwrite: bool,
) -> Result<Vec<PlannedEntity>, ServiceError> {
    let view = &reader.view;
    view.read_ahead(chunk.len() + 1, || {
        let collections = Collection::ALL.into_iter();
        for rules in collections.filter_map(|collection| features.collection(collection)) {
            rules.read_ahead(view);
        }
        chunk
            .iter()
            .filter(|entity| with_lifetimes(view, &entity.id, Entity::default()).is_ok())
            .filter(|entity| view.entity(&entity.id).is_ok())
            .count()
    })?;
    let mut cutoffs = TopicCutoffs::new(&reader.view, retention, reader.now_ms);
    let mut planned = Vec::new();
    for EntityCells { id, fence, cells } in chunk {
        let mut backup = Entity::default();
        backup.merge_under(fence.as_ref(), cells);
        let backup = reader.visible(&id, &backup).into_owned();
        let current = with_lifetimes(view, &id, reader.entity(&id)?)?;
        if backup.is_visible() {
            features.require(id.collection())?;
        }
        let rules = features.collection(id.collection());
        let command = RecoverCommand { backup, overwrite };
        let Some(mut outcome) = command.plan(&id, &current, features, reader.now_ms) else {
            continue;
        };
        if outcome == RecoveryOutcome::Recovered {
            if id.collection() == Collection::Topics && cutoffs.is_too_old(&id, &command.backup)? {
                outcome = RecoveryOutcome::Expired;
            } else if let Some(rules) = rules.filter(|_| !overwrite)
                && rules.is_replaced(view, &id)?
            {
                // Its content is not missing, and would be there twice.
                outcome = RecoveryOutcome::Kept;
            }
        }
        planned.push((id, command, outcome));
    }
    Ok(planned)
}

/// Adds the outcome of `id` to `report`. Users do not see the records of idempotency keys.
fn record(report: &mut RecoveryReport, id: &EntityId, outcome: RecoveryOutcome) {
    let collection = id.collection();
    let key = id.display_key();
    if collection == Collection::Topics
        && matches!(read_topic_key(key), Some((_, TopicEntity::Request)))
    {
        return;
    }
    let counts = &mut report.counts;
    let (count, list) = match outcome {
        RecoveryOutcome::Unchanged => (&mut counts.unchanged, None),
        RecoveryOutcome::Recovered => (&mut counts.recovered, Some(&mut report.differing)),
        RecoveryOutcome::Overwritten => (&mut counts.overwritten, Some(&mut report.differing)),
        RecoveryOutcome::Kept => (&mut counts.kept, Some(&mut report.differing)),
        RecoveryOutcome::Expired | RecoveryOutcome::Fenced | RecoveryOutcome::Overflow => {
            (&mut counts.skipped, Some(&mut report.skipped))
        }
    };
    *count += 1;
    if let Some(list) = list.filter(|list| list.len() < MAX_RECOVERY_KEYS) {
        list.push(RecoveryKey {
            collection: collection.name().to_owned(),
            key: key.to_owned(),
            outcome,
        });
    }
}
