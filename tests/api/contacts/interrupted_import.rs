//! An import ends when its client may not write any more. Its first part can be undone.

use std::{
    io::Write as _,
    sync::{Arc, atomic::Ordering},
};

use grapevine_contacts::{Contacts, Import, ImportFormat, ImportOptions, STORE_HOOKS, SortLocale};
use grapevine_secret::Keyring;
use grapevine_service::{RequestSource, Service, ServiceOptions, Session};
use grapevine_store::{Store, StoreOptions};
use grapevine_util::clock::SystemClock;
use tempfile::TempDir;

use crate::support::nodes::{self, FakeCluster};

/// More cards than one batch has.
const CARDS: usize = 1_500;

struct World {
    service: Contacts,
    cluster: Arc<FakeCluster>,
    _directory: TempDir,
}

impl World {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let options = StoreOptions::new(directory.path(), STORE_HOOKS);
        let store = Store::open(options, Arc::new(SystemClock)).expect("a new store opens");
        let cluster = Arc::new(FakeCluster::default());
        let options = ServiceOptions {
            peers: Some(Keyring::new(&nodes::secrets(), "grapevine").0),
            ..crate::support::nodes::service_options()
        };
        Self {
            service: Contacts::new(
                Arc::new(Service::new(store, cluster.clone(), options)),
                SortLocale::default(),
                directory.path(),
            ),
            cluster,
            _directory: directory,
        }
    }

    /// Begins an import, and imports its first cards.
    async fn import(&self) -> Import {
        let mut file = tempfile::tempfile().expect("a temporary file can be made");
        for number in 0..CARDS {
            let card = format!("BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Person {number}\r\nEND:VCARD\r\n");
            file.write_all(card.as_bytes()).expect("the file takes it");
        }
        let caller = self.service.clients.admit(None, RequestSource::local());
        let permit = self
            .service
            .permit_import(&caller.expect("the node is open"), ImportOptions::default());
        let permit = permit.expect("no import is running");
        let format = ImportFormat::Cards { charset: None };
        let session = Session::default();
        let import = self.service.import_contacts(permit, session, file, format);
        let mut import = import.await.expect("the import begins");
        let first = import.next().await.expect("the first cards are imported");
        assert!((1..CARDS).contains(&first.expect("there are cards").len()));
        import
    }
}

#[tokio::test]
async fn an_import_ends_when_the_node_leaves_its_cluster() {
    let world = World::new();
    let mut import = world.import().await;
    world.cluster.is_leaving.store(true, Ordering::SeqCst);
    let refused = import.next().await.expect_err("the node takes no writes");
    assert!(refused.to_string().contains("leaving"), "{refused}");
}

#[tokio::test]
async fn an_import_ends_when_its_client_loses_access() {
    let world = World::new();
    let mut import = world.import().await;
    let caller = world.service.clients.admit(None, RequestSource::local());
    let caller = caller.expect("the node is open");
    let first = world.service.tokens.create_first(&caller).await;
    first.expect("the first token is created");
    let refused = import.next().await.expect_err("requests need a token now");
    assert!(refused.to_string().contains("revoked"), "{refused}");
}

#[tokio::test]
async fn an_interrupted_import_can_be_undone() {
    let world = World::new();
    let counts = world.import().await.counts().clone();
    let id = counts.import_id.expect("the first cards are written");
    let caller = world.service.clients.admit_owner();
    for deleted in [counts.created, 0] {
        let undo = world.service.undo_import(&caller, Session::default(), &id);
        let (report, _) = undo.await.expect("an undo can be repeated");
        assert_eq!((report.deleted, report.kept.len()), (deleted, 0));
    }
}
