//! Bundles as a link between sites: adds the reports and the evictions to an export, and acts on
//! them in an import.

use std::{
    collections::BTreeSet,
    io::{Read, Seek},
    time::Duration,
};

use grapevine_model::ClusterMark;
use grapevine_store::{
    Store, StoreError,
    bundle::{Admission, BundleError, BundleFile, BundleHeader, ImportStats, Importer},
};
use grapevine_sync::{
    Report,
    engine::{BundleMembership, BundleRelation, EvictionId},
};
use grapevine_util::codec;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep},
};

use super::{Member, MemberList, MemberListError, driver::Driver, founding::mark_founded};

/// How long an export waits for a settled report, and how often it asks.
const SETTLED_WITHIN: Duration = Duration::from_secs(2);
const SETTLED_CHECK_PERIOD: Duration = Duration::from_millis(200);

/// One end of the link. Its functions block, so call them on a thread of a runtime where that is
/// allowed.
#[derive(Clone, Debug)]
pub struct BundleLink {
    /// The store.
    pub store: Store,
    /// Without a driver, no reports are sent or taken.
    pub driver: Option<Driver>,
}

impl BundleLink {
    /// Returns [`BundleHeader::membership`]. The data must be read after this call, so that it has
    /// all that the reports show.
    pub fn membership(&self) -> Result<Vec<u8>, BundleError> {
        let mut membership = BundleMembership::default();
        if let Some(driver) = &self.driver {
            membership.reports = Handle::current().block_on(self.reports(driver));
            membership.cut = self.store.snapshot().state().cut();
        }
        membership.evictions = self.member_list().read()?.known_evictions();
        Ok(codec::encode(&membership)?)
    }

    /// Returns the reports for a bundle. Directly after an import, the driver has not read the member
    /// list yet, and its report would not count for garbage collection.
    async fn reports(&self, driver: &Driver) -> Vec<Report> {
        let deadline = Instant::now() + SETTLED_WITHIN;
        loop {
            let reports = driver.export_reports().await;
            let is_ours = |report: &&Report| Some(report.origin) == self.store.replica();
            let is_settled = reports.iter().find(is_ours).is_none_or(|ours| ours.settled);
            if is_settled || Instant::now() >= deadline {
                return reports;
            }
            sleep(SETTLED_CHECK_PERIOD).await;
        }
    }

    /// Imports a bundle. If this node was evicted and may rejoin from the bundle, it is a member
    /// again afterwards. A file that is not trusted brings only data: no access tokens, members or
    /// reports.
    pub fn import(
        &self,
        importer: &Importer,
        input: BundleFile<impl Read + Seek>,
    ) -> Result<ImportStats, BundleError> {
        let is_trusted = input.is_trusted();
        let _importing = self.driver.as_ref().map(Driver::importing);
        let us = self.store.identity().store_id;
        let mut membership: Option<BundleMembership> = None;
        let was_standalone = self.store.snapshot().state().is_standalone();
        let mut returned = None;
        let stats = importer.import(input, &mut |header| {
            let theirs = match &mut membership {
                Some(decoded) => decoded,
                None => membership.insert(decode(header)?),
            };
            let ours = self.member_list().read()?.known_evictions();
            match ours.relation(us, &theirs.evictions, header.store) {
                BundleRelation::Normal if is_trusted => Ok(Admission::Merge),
                BundleRelation::ImporterHasReturned if is_trusted => Ok(Admission::Returned),
                BundleRelation::Normal | BundleRelation::ImporterHasReturned => {
                    Ok(Admission::DataOnly)
                }
                BundleRelation::ImporterRejoins(evictions) if is_trusted => {
                    returned = Some(evictions);
                    Ok(Admission::Rejoin)
                }
                BundleRelation::ImporterRejoins(_) | BundleRelation::ImporterWaits => {
                    Err(BundleError::ReaderEvicted)
                }
                BundleRelation::ExporterRejoins => Err(BundleError::WriterEvicted),
            }
        })?;
        if let Some(evictions) = returned {
            self.finish_return(&evictions)
                .map_err(|error| match error {
                    MemberListError::Store(error) => BundleError::Store(error),
                    MemberListError::Codec(error) => BundleError::Codec(error),
                    MemberListError::IncarnationChanged => BundleError::Store(StoreError::Closed),
                })?;
            tracing::info!(from = stats.from, "this node was evicted and has rejoined");
        }
        // Standalone nodes have no mark, but have met their cluster.
        let mark = membership
            .as_ref()
            .map(|membership| ClusterMark::read(&membership.evictions.vector));
        let has_met = self.store.snapshot().state().has_met_cluster();
        let meets_founder = !has_met && mark == Some(ClusterMark::Missing);
        if is_trusted && (was_standalone || meets_founder) {
            Handle::current().block_on(mark_founded(&self.store))?;
        }
        if let (Some(driver), Some(membership)) = (&self.driver, membership)
            && is_trusted
        {
            let members = self.member_list().read()?.incarnations();
            let reports = membership.into_reports(&self.store.snapshot().state().cut(), &members);
            Handle::current().block_on(driver.import_reports(reports));
        }
        Ok(stats)
    }

    /// Adds this node to the member list, and only then clears its evictions. So a member that
    /// accepts its data also waits for its reports.
    fn finish_return(&self, evictions: &BTreeSet<EvictionId>) -> Result<(), MemberListError> {
        let member_list = self.member_list();
        let runtime = Handle::current();
        let us = self.store.identity().store_id;
        if let Some(driver) = &self.driver {
            let ourselves = Member::new(&driver.local(), us);
            runtime.block_on(member_list.enter(&ourselves))?;
        }
        for eviction in member_list.read()?.evictions {
            if eviction.store == us && evictions.contains(&eviction.id()) {
                runtime.block_on(member_list.clear(eviction))?;
            }
        }
        Ok(())
    }

    fn member_list(&self) -> MemberList {
        MemberList::new(self.store.clone())
    }
}

fn decode(header: &BundleHeader) -> Result<BundleMembership, BundleError> {
    codec::decode(&header.membership).map_err(|error| BundleError::Damaged(error.to_string()))
}
