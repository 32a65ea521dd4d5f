//! The pages that broken connections have cut off, until their peers connect again.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use uuid::Uuid;

use crate::transport::PartialPage;

/// Maximum number of partial pages. The oldest is dropped first.
const MAX_PARTIALS: usize = 4;

/// At most one partial page for each store, because its next incarnation sends the same page.
#[derive(Debug, Default)]
pub(super) struct PartialPages(Mutex<VecDeque<(Uuid, PartialPage)>>);

impl PartialPages {
    pub(super) fn insert(&self, store: Uuid, partial: PartialPage) {
        self.take(store);
        let mut pages = self.pages();
        pages.truncate(MAX_PARTIALS - 1);
        pages.push_front((store, partial));
    }

    pub(super) fn take(&self, store: Uuid) -> Option<PartialPage> {
        let mut pages = self.pages();
        let index = pages.iter().position(|(from, _)| *from == store)?;
        pages.remove(index).map(|(_, partial)| partial)
    }

    fn pages(&self) -> MutexGuard<'_, VecDeque<(Uuid, PartialPage)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
