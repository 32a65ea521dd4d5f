//! The pages that broken connections have cut off, until their peers connect again.

use std::{collections::VecDeque, sync::Mutex};

use uuid::Uuid;

use crate::{mutex::lock, transport::PartialPage};

/// Maximum number of partial pages. The oldest is dropped first.
const MAX_PARTIALS: usize = 4;

/// At most one partial page for each store, because its next incarnation sends the same page.
#[derive(Debug, Default)]
pub(crate) struct PartialPages(Mutex<VecDeque<(Uuid, PartialPage)>>);

impl PartialPages {
    pub(crate) fn insert(&self, store: Uuid, partial: PartialPage) {
        self.take(store);
        let mut pages = lock(&self.0);
        pages.truncate(MAX_PARTIALS - 1);
        pages.push_front((store, partial));
    }

    pub(crate) fn take(&self, store: Uuid) -> Option<PartialPage> {
        let mut pages = lock(&self.0);
        let index = pages.iter().position(|(from, _)| *from == store)?;
        pages.remove(index).map(|(_, partial)| partial)
    }
}
