//! The address book of one node.

use std::{ops::Deref, sync::Arc};

use grapevine_contacts_model::SortLocale;
use grapevine_service::Service;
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
}

impl Contacts {
    /// The address book in `service`, which must have the feature [`FEATURE`](crate::FEATURE).
    #[must_use]
    pub fn new(service: Arc<Service>, sort_locale: SortLocale) -> Self {
        Self {
            service,
            sort_locale,
            imports: Arc::new(Semaphore::new(MAX_IMPORTS)),
        }
    }
}

impl Deref for Contacts {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}
