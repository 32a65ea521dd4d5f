//! Keeps the membership right between sites that exchange only bundle files.
//!
//! For example, a ship has no network. Each month, somebody carries a bundle from the ship to the
//! office, and another one back. The store reads and writes the data in these files. But connected
//! nodes tell each other three more things, so this module adds them to a bundle:
//!
//! * *Reports* say which writes each member has. The office needs the report of the ship before it
//!   can garbage-collect a deletion.
//! * *Evictions* say for which members garbage collection no longer waits. An evicted ship may
//!   still have data that the office has deleted. So the office refuses its bundles, until the ship
//!   has rejoined from a full bundle of the office. Only the own writes of a leaf with a key are
//!   taken at once, because that file may be their last copy.
//! * *Digests* show if the two sites have different data although they have the same writes.
//!
//! A site that returns from an eviction cannot wait until a member has its member list, because a
//! round trip takes days. So it rejoins again from each further bundle that lists it as evicted.

use std::{
    collections::BTreeSet,
    io::{Read, Seek},
    time::Duration,
};

use grapevine_model::{ClusterMark, LeafId};
use grapevine_store::{
    Store, StoreError,
    bundle::{Admission, BundleError, BundleFile, BundleHeader, ImportStats, Importer},
    small_file,
};
use grapevine_sync::{
    Report,
    engine::{BundleDigests, BundleMembership, BundleRelation, BundleRepairs, EvictionId},
};
use grapevine_util::codec;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep},
};

use super::{
    Member, MemberList, MemberListError, driver::Driver, founding::mark_founded,
    lost_time::undate_records,
};

/// How long an export waits for a settled report, and how often it asks.
const SETTLED_WITHIN: Duration = Duration::from_secs(2);
const SETTLED_CHECK_PERIOD: Duration = Duration::from_millis(200);

const REPAIRS_FILE: &str = "bundle-repairs";
const REPAIRS_FORMAT: u8 = 1;

/// The part of one node in an exchange of bundles. Its functions block, so call them on a blocking
/// thread of the runtime.
#[derive(Clone, Debug)]
pub struct BundleLink {
    /// The store that exports or imports.
    pub store: Store,
    /// Without a driver, no reports are exported or imported.
    pub driver: Option<Driver>,
}

/// The leaf whose key has signed a bundle.
#[derive(Clone, Debug)]
pub struct SigningLeaf {
    /// The name under which the key has joined.
    pub name: String,
    /// True if the leaf was replaced or locked out.
    pub is_revoked: bool,
}

impl BundleLink {
    /// Returns the reports and the evictions for [`BundleHeader::membership`]. Read the data after
    /// this call, so that the bundle has all writes that the report of this node names.
    pub fn membership(&self) -> Result<Vec<u8>, BundleError> {
        let mut membership = BundleMembership::default();
        if let Some(driver) = &self.driver {
            // No peer is there to show whether this node has lost time.
            if let Some(contact_ms) = self.store.confirmed_clock().last_contact_ms() {
                Handle::current().block_on(undate_records(&self.store, contact_ms));
            }
            membership.reports = Handle::current().block_on(self.settled_reports(driver));
            membership.cut = self.store.snapshot().state().cut();
            // A hub has other data than a scoped leaf.
            let has_all_data = !self.store.identity().is_scoped();
            membership.digests = driver.bundles.export_digests().filter(|_| has_all_data);
        }
        membership.evictions = self.member_list().read()?.known_evictions();
        Ok(codec::encode(&membership)?)
    }

    /// Returns the reports of all members. Directly after an import, our own report is not
    /// *settled*, because the driver has not read the new member list yet. Garbage collection
    /// ignores such a report, so this waits a moment for a settled one.
    async fn settled_reports(&self, driver: &Driver) -> Vec<Report> {
        let deadline = Instant::now() + SETTLED_WITHIN;
        loop {
            let reports = driver.bundles.export_reports().await;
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
        leaf: Option<&SigningLeaf>,
    ) -> Result<ImportStats, BundleError> {
        let is_trusted = input.is_trusted();
        let _importing = self
            .driver
            .as_ref()
            .map(|driver| driver.bundles.importing());
        let was_standalone = self.store.snapshot().state().is_standalone();
        let mut check = EvictionCheck {
            link: self,
            is_trusted,
            leaf,
            now_unix_ms: importer.now_unix_ms,
            exporter: None,
            evictions_to_clear: None,
        };
        let mut export = None;
        let mut is_returning = false;
        let mut stats = importer.import(input, &mut |header| {
            export = Some((header.store, header.unix_ms));
            let admission = check.admit(header)?;
            is_returning = matches!(admission, Admission::Rejoin | Admission::Returned);
            Ok(admission)
        })?;
        if stats.own_writes_only {
            // The leaf stays no member, so its reports and digests mean nothing here.
            return Ok(stats);
        }
        if is_trusted
            && leaf.is_none()
            && let Some((store, unix_ms)) = export
            && self.is_other_hub(store)?
        {
            self.store.confirmed_clock().confirm_past(unix_ms);
        }
        if let Some(evictions) = check.evictions_to_clear {
            self.finish_rejoin(&evictions).map_err(to_bundle_error)?;
            tracing::info!(
                from = stats.from,
                "this node was forgotten and has rejoined"
            );
        }
        if is_trusted && let Some(mut exporter) = check.exporter {
            // A standalone node that exchanges bundles is no longer alone, so a cluster begins.
            if was_standalone || (leaf.is_none() && self.joins_standalone_node(&exporter)) {
                Handle::current().block_on(mark_founded(&self.store))?;
            }
            if let Some(driver) = &self.driver
                && let Some(digests) = exporter.digests.take()
            {
                stats.differing = self.compare(driver, digests, is_returning)?;
            }
            self.import_reports(exporter)?;
        }
        if stats.differing > 0 {
            tracing::warn!(
                from = stats.from,
                partitions = stats.differing,
                "the data differs from a bundle with the same writes; the next exchange repairs it"
            );
        }
        Ok(stats)
    }

    /// Returns the repairs that the last import has asked for.
    #[must_use]
    pub fn repairs(&self) -> BundleRepairs {
        let path = self.store.directory().join(REPAIRS_FILE);
        small_file::read(&path, REPAIRS_FORMAT).unwrap_or_default()
    }

    /// Returns the number of partitions that differ from a bundle, and saves their repairs.
    fn compare(
        &self,
        driver: &Driver,
        digests: BundleDigests,
        is_returning: bool,
    ) -> Result<u64, StoreError> {
        let saved = self.repairs();
        let comparison = driver
            .bundles
            .compare(digests, saved.for_import(is_returning));
        let (differing, repairs) = Handle::current()
            .block_on(comparison)
            .ok_or(StoreError::Closed)?;
        let path = self.store.directory().join(REPAIRS_FILE);
        if repairs != saved
            && let Err(error) = small_file::write(&path, REPAIRS_FORMAT, &repairs)
        {
            tracing::warn!(%error, "cannot save the pending repairs; exchange full bundles once");
        }
        Ok(differing)
    }

    fn is_other_hub(&self, store: uuid::Uuid) -> Result<bool, StoreError> {
        let members = self.member_list().read()?.into_stores();
        Ok(store != self.store.identity().store_id
            && members.get(&store).is_some_and(Member::is_voting_hub))
    }

    /// Returns true if this node still waits for its cluster, and the exporter is standalone. Other
    /// exporters pass on their [`ClusterMark`] with the data, but a standalone node has none.
    fn joins_standalone_node(&self, exporter: &BundleMembership) -> bool {
        !self.store.snapshot().state().has_met_cluster()
            && ClusterMark::read(&exporter.evictions.vector) == ClusterMark::Missing
    }

    /// Gives the reports of a bundle to the sync engine, as if a peer had sent them.
    fn import_reports(&self, exporter: BundleMembership) -> Result<(), BundleError> {
        if let Some(driver) = &self.driver {
            let members = self.member_list().read()?.incarnations();
            let reports = exporter.into_reports(&self.store.snapshot().state().cut(), &members);
            Handle::current().block_on(driver.bundles.import_reports(reports));
        }
        Ok(())
    }

    /// Adds this node to the member list, and only then clears its evictions. So a member that
    /// accepts its data also waits for its reports.
    fn finish_rejoin(&self, evictions: &BTreeSet<EvictionId>) -> Result<(), MemberListError> {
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

/// Decides during one import whether the evictions allow it.
struct EvictionCheck<'a> {
    link: &'a BundleLink,
    is_trusted: bool,
    leaf: Option<&'a SigningLeaf>,
    now_unix_ms: u64,
    /// The reports and evictions in the bundle; `None` until its header is read.
    exporter: Option<BundleMembership>,
    /// The evictions of this node, if it rejoins from the bundle.
    evictions_to_clear: Option<BTreeSet<EvictionId>>,
}

impl EvictionCheck<'_> {
    /// Returns how the store takes the data. The importer asks again before each partition, because
    /// a peer may bring an eviction during the import.
    fn admit(&mut self, header: &BundleHeader) -> Result<Admission, BundleError> {
        let exporter = match &mut self.exporter {
            Some(decoded) => decoded,
            None => self.exporter.insert(decode_membership(header)?),
        };
        let our_store = self.link.store.identity().store_id;
        let our_evictions = self.link.member_list().read()?.known_evictions();
        if let Some(SigningLeaf { name, .. }) = self.leaf {
            // The store limits the system data of the file by these two fields.
            let leaf = LeafId::new(name);
            if header.node != *name || !leaf.owns_store(header.store) {
                return Err(BundleError::Forged);
            }
            exporter.restrict_to_leaf(leaf, header.store, &our_evictions, self.now_unix_ms);
        }
        match our_evictions.relation(our_store, &exporter.evictions, header.store) {
            BundleRelation::ExporterRejoins if self.leaf.is_some() => Ok(Admission::OwnWrites),
            // The eviction may be forgotten, or the leaf has left by itself.
            BundleRelation::Normal | BundleRelation::ImporterHasReturned
                if self.leaf.is_some_and(|leaf| leaf.is_revoked) =>
            {
                Ok(Admission::OwnWrites)
            }
            BundleRelation::Normal if self.is_trusted => Ok(Admission::Merge),
            BundleRelation::ImporterHasReturned if self.is_trusted => Ok(Admission::Returned),
            BundleRelation::ImporterRejoins(evictions)
                if self.is_trusted && self.leaf.is_none() =>
            {
                self.evictions_to_clear = Some(evictions);
                Ok(Admission::Rejoin)
            }
            BundleRelation::Normal | BundleRelation::ImporterHasReturned => Ok(Admission::DataOnly),
            BundleRelation::ImporterRejoins(_) | BundleRelation::ImporterWaits => {
                Err(BundleError::ReaderEvicted)
            }
            BundleRelation::ExporterRejoins => Err(BundleError::WriterEvicted),
        }
    }
}

fn to_bundle_error(error: MemberListError) -> BundleError {
    match error {
        MemberListError::Store(error) => BundleError::Store(error),
        MemberListError::Codec(error) => BundleError::Codec(error),
        MemberListError::IncarnationChanged => BundleError::Store(StoreError::Closed),
    }
}

fn decode_membership(header: &BundleHeader) -> Result<BundleMembership, BundleError> {
    codec::decode(&header.membership).map_err(|error| BundleError::Damaged(error.to_string()))
}
