//! The part of the sync engine in an exchange of bundles: reports and digests.

use grapevine_store::Store;
use grapevine_sync::{
    Report,
    engine::{BundleDigests, BundleRepairs, Event},
};

use crate::driver::{
    control::ControlSender,
    executor::Executor,
    guards::{Guard, Guards},
    store_view::StoreView,
};

/// Exchanges with a bundle what the engine otherwise exchanges with a peer.
#[derive(Clone)]
pub(crate) struct Bundles {
    pub(super) control: ControlSender,
    pub(super) store: Store,
    pub(super) imports: Guards,
}

impl Bundles {
    /// Returns a new report of this node and the newest ones of the other members, for a bundle.
    /// Empty once the driver has stopped.
    pub(crate) async fn export_reports(&self) -> Vec<Report> {
        self.control
            .request(|Executor { engine, shared, .. }| {
                engine.export_reports(shared.clock.now(), &StoreView::new(shared))
            })
            .await
    }

    pub(crate) fn export_digests(&self) -> Option<BundleDigests> {
        BundleDigests::new(&StoreView::from_store(&self.store, &self.imports))
    }

    /// Says that a bundle is being imported, until the guard is dropped. The import must check for
    /// evictions after this call. Meanwhile, the reports of this node are not settled.
    pub(crate) fn importing(&self) -> Guard {
        self.imports.enter()
    }

    /// Returns the number of partitions that differ from an imported bundle, and their repairs. It
    /// also raises the alarm. Returns `None` once the driver has stopped.
    pub(crate) async fn compare(
        &self,
        digests: BundleDigests,
        mut repairs: BundleRepairs,
    ) -> Option<(u64, BundleRepairs)> {
        self.control
            .request(move |Executor { engine, shared, .. }| {
                let view = StoreView::new(shared);
                let differing =
                    engine.compare_bundle(&digests, &mut repairs, &view, shared.clock.now());
                shared.counters().divergences += differing;
                Some((differing, repairs))
            })
            .await
    }

    /// Takes the reports of an imported bundle.
    pub(crate) async fn import_reports(&self, reports: Vec<Report>) {
        self.control
            .submit(|executor| executor.step(Event::Reports(reports)))
            .await;
    }
}
