//! The address book of one node.

use std::{
    ops::Deref,
    path::{Path, PathBuf},
    sync::Arc,
};

use grapevine_contacts_model::{ContactQuery, SortLocale};
use grapevine_model::Collection;
use grapevine_service::{AuditEntry, Caller, Service, ServiceError};
use serde::Serialize;
use tokio::sync::Semaphore;

/// The maximum number of imports that run at once.
pub(crate) const MAX_IMPORTS: usize = 4;

/// Everything that a client can ask of the address book.
pub struct Contacts {
    pub(crate) service: Arc<Service>,
    /// The language for sorting names if a request gives none.
    pub(crate) sort_locale: SortLocale,
    /// Limits the imports that run at once.
    pub(crate) imports: Arc<Semaphore>,
    /// The directory for the temporary file of a dry run.
    pub(crate) data: PathBuf,
}

impl Contacts {
    /// The address book in `service`, which must have the feature [`FEATURE`](crate::FEATURE).
    /// `data` is the data directory of the node.
    #[must_use]
    pub fn new(service: Arc<Service>, sort_locale: SortLocale, data: &Path) -> Self {
        Self {
            service,
            sort_locale,
            imports: Arc::new(Semaphore::new(MAX_IMPORTS)),
            data: data.to_owned(),
        }
    }
}

impl Deref for Contacts {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}

/// Parses the parameter `q` of a request.
pub(crate) fn read_query(text: &str) -> Result<ContactQuery, ServiceError> {
    ContactQuery::read(text).map_err(|error| ServiceError::malformed("q", error.to_string()))
}

/// Encodes an item of a page.
pub(crate) fn page_item(item: &impl Serialize) -> Result<Option<Vec<u8>>, ServiceError> {
    let json = serde_json::to_vec(item);
    json.map(Some).map_err(ServiceError::internal)
}

/// Begins the entry of the audit log for a read of the whole address book.
pub(crate) fn begin_book_read(caller: &Caller, operation: &'static str) -> AuditEntry {
    let audited = caller.audit().begin_read(operation);
    audited.with_prefix(Some(Collection::Contacts), "")
}
