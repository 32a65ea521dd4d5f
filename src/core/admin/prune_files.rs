//! Deletes the old files that no record or conflict names, or has named lately.
//!
//! Any record can name a file, because applications move and copy records. So each round collects
//! some files, and then reads all records of the cluster.
//!
//! That a record has named a file is known only while its deletion is remembered, and not for
//! records that have expired, or that 0.7.0 has deleted.
//!
//! The job waits for the writes of all members, and measures ages by confirmed time. It reads the
//! records twice, because a record can move to an earlier key during a scan.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use derive_more::Constructor;
use grapevine_api::{PruneFilesBody, PruneFilesReport};
use grapevine_cluster::name_list;
use grapevine_crdt::raw::Entity;
use grapevine_data::{Caller, Command, ServiceError, Write};
use grapevine_model::{
    Collection, EntityId, Role,
    file::{file_hash, file_key, used_files},
    kv::KeyValue,
};
use grapevine_requests::Session;
use grapevine_util::clock::WallClock as _;
use serde::{Deserialize, Serialize};

use crate::{
    ClusterAdmin, Jobs,
    job::{Job, first_page},
};

/// A round has about this many keys of files in memory.
const FILES_PER_ROUND: usize = 50_000;
const ITEMS_PER_PAGE: usize = 100;
const CONVERGENCE_WAIT: Duration = Duration::from_secs(30);
/// A scan is no snapshot, so it misses a record that moves to an earlier key meanwhile. The second
/// scan finds that record.
const RECORD_SCANS: usize = 2;

/// One run of the command.
struct Pruner<'a> {
    files: &'a UnusedFiles,
    job: Job<'a>,
    body: &'a PruneFilesBody,
    /// A file stays if it has a later part, or if a record has named it later.
    cutoff_ms: u64,
    report: PruneFilesReport,
}

#[derive(Serialize, Deserialize)]
struct Part {
    id: EntityId,
    file: String,
    bytes: u64,
    updated_ms: u64,
}

impl Part {
    fn read(id: &EntityId, entity: &Entity) -> Option<Self> {
        let file = file_key(id.key())?.to_owned();
        let value = KeyValue::read(entity, 0)?;
        Some(Self {
            id: id.clone(),
            file,
            bytes: value.bytes.len() as u64,
            updated_ms: value.updated.unix_ms(),
        })
    }
}

/// Finds and deletes the files that nothing names.
#[derive(Constructor)]
pub struct UnusedFiles {
    jobs: Jobs,
    cluster: Arc<ClusterAdmin>,
}

impl UnusedFiles {
    /// Deletes the unused files. Returns the report and the new session token. After an error, the
    /// deletions so far stay, and the request can be repeated.
    pub async fn prune(
        &self,
        caller: &Caller,
        session: Session,
        body: PruneFilesBody,
    ) -> Result<(PruneFilesReport, String), ServiceError> {
        caller.rights().require(Role::Admin)?;
        // A record under any prefix may name a file.
        caller.rights().require_all_data()?;
        let now_ms = self.jobs.local.store.confirmed_clock().unix_ms();
        let mut caller = caller.clone();
        // A damaged record may name a file.
        caller.skips_damaged = false;
        let mut pruner = Pruner {
            files: self,
            job: self.jobs.begin(&caller, session),
            body: &body,
            cutoff_ms: now_ms.saturating_sub(body.older_than.saturating_mul(1_000)),
            report: PruneFilesReport::default(),
        };
        let audited = caller.audit().begin(Role::Admin, "files prune");
        audited.record(pruner.run().await)?;
        let Pruner { job, report, .. } = pruner;
        if !body.dry_run {
            tracing::info!(
                files = report.files,
                bytes = report.bytes,
                "deleted unused files"
            );
        }
        Ok((report, job.finish().await?))
    }
}

impl Pruner<'_> {
    async fn run(&mut self) -> Result<(), ServiceError> {
        self.require_all_writes().await?;
        let mut parts = first_page(&self.body.prefix, ITEMS_PER_PAGE);
        let mut has_more = true;
        let mut last_file = String::new();
        while has_more {
            let mut files = BTreeMap::new();
            while has_more && files.len() < FILES_PER_ROUND {
                for part in self
                    .job
                    .page(Collection::Kv, &mut parts, Part::read)
                    .await?
                {
                    if part.updated_ms <= self.cutoff_ms && part.file != last_file {
                        last_file.clone_from(&part.file);
                        files.insert(file_hash(&part.file), part.file);
                    }
                }
                has_more = parts.after.is_some();
            }
            for _ in 0..RECORD_SCANS {
                self.remove_used(&mut files).await?;
            }
            for file in files.values() {
                if self.is_old(file).await? {
                    self.delete(file).await?;
                }
            }
        }
        Ok(())
    }

    /// Fails unless every member has sent its writes, because one of them may name a file.
    async fn require_all_writes(&self) -> Result<(), ServiceError> {
        self.files.jobs.local.require_cluster()?;
        self.files.jobs.local.wait_until_caught_up().await?;
        let convergence = self
            .files
            .cluster
            .convergence(self.job.caller, CONVERGENCE_WAIT, true)
            .await?;
        let members = convergence
            .disagreeing
            .iter()
            .chain(&convergence.uncompared)
            .chain(&convergence.absent);
        let names: Vec<&str> = members.map(|member| member.name.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(ServiceError::NotConverged(format!(
            "{} may have records that name the files; try again when all members have synced, or \
             after `grapevine cluster forget` of a lost one",
            name_list(&names)
        )))
    }

    /// Removes the files that a record uses from `files`, which has them by their hashes.
    async fn remove_used(&self, files: &mut BTreeMap<String, String>) -> Result<(), ServiceError> {
        if files.is_empty() {
            return Ok(());
        }
        self.require_all_writes().await?;
        let mut records = first_page("", ITEMS_PER_PAGE);
        let cutoff_ms = self.cutoff_ms;
        loop {
            let page = self
                .job
                .page(Collection::Maps, &mut records, move |_, entity| {
                    Some(used_files(entity, cutoff_ms)).filter(|files| !files.is_empty())
                });
            for file in page.await?.iter().flatten() {
                files.remove(file);
            }
            if records.after.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns false if a file has a new part, so that its upload may still go on.
    async fn is_old(&self, file: &str) -> Result<bool, ServiceError> {
        let mut request = first_page(file, ITEMS_PER_PAGE);
        loop {
            let parts = self
                .job
                .page(Collection::Kv, &mut request, Part::read)
                .await?;
            let is_old = parts.iter().all(|part| part.updated_ms <= self.cutoff_ms);
            if !is_old || request.after.is_none() {
                return Ok(is_old);
            }
        }
    }

    async fn delete(&mut self, file: &str) -> Result<(), ServiceError> {
        self.report.files += 1;
        let mut request = first_page(file, ITEMS_PER_PAGE);
        loop {
            let mut writes = Vec::new();
            for part in self
                .job
                .page(Collection::Kv, &mut request, Part::read)
                .await?
            {
                if part.file == file {
                    self.report.bytes += part.bytes;
                    writes.push(Write::new(part.id, Command::Purge));
                }
            }
            if !self.body.dry_run {
                self.job.write(writes).await?;
            }
            if request.after.is_none() {
                return Ok(());
            }
        }
    }
}
