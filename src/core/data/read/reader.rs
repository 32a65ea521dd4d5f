//! Reads: what a client can see of the data that this node holds at one moment.
//!
//! The reads of a [`Reader`] check the rights of the client, and write their entries to the audit
//! log. Code that uses its `view` or [`Reader::page`] must do both itself.

use std::borrow::Cow;

use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, Role};
use grapevine_store::{Listed, break_if};

use crate::{Caller, DataView, Page, PageBuilder, PageRequest, ServiceError};

/// The number of rows that a page fetches in advance beside those of its items.
const EXTRA_ROWS: usize = 32;

/// The data that a client may see. Without a layout, it is one snapshot of this node.
#[derive(Clone)]
pub struct Reader {
    /// The data. Its reads do not check the rights of the client.
    pub view: DataView,
    /// The client, whose rights limit what a read returns.
    pub caller: Caller,
    /// The time of the read (milliseconds since 1970).
    pub now_ms: u64,
}

impl Reader {
    /// Returns a reader of `view` with the rights of `caller`.
    #[must_use]
    pub fn new(caller: &Caller, view: DataView) -> Self {
        Self {
            view,
            caller: caller.clone(),
            now_ms: caller.clock.unix_ms(),
        }
    }

    /// Returns the reader for reads whose results the client does not get, or that are no data of
    /// users. They are not in the audit log.
    #[must_use]
    pub fn without_read_audit(mut self) -> Self {
        self.caller.stop_read_audit();
        self
    }

    /// Returns an entity; an empty one if nothing is stored.
    pub fn entity(&self, id: &EntityId) -> Result<Entity, ServiceError> {
        let entity = self.unaudited_entity(id)?;
        if self.caller.audit().records(Role::Read) {
            let audited = self.caller.audit().begin_read("get").with_entity(id);
            audited.end_read(entity.is_visible().into());
        }
        Ok(entity)
    }

    /// Like [`Self::entity`], for one step of a read that has its own entry in the audit log.
    #[inline]
    pub fn unaudited_entity(&self, id: &EntityId) -> Result<Entity, ServiceError> {
        self.caller.rights().check(id)?;
        let stored = self.view.entity(id)?.unwrap_or_default();
        Ok(self.visible(id, &stored).into_owned())
    }

    /// Returns an entity of the `view` as clients see it.
    #[must_use]
    pub fn visible<'a>(&self, id: &EntityId, stored: &'a Entity) -> Cow<'a, Entity> {
        self.caller.guard.folders().visible(id, stored, self.now_ms)
    }

    /// Runs `read` as a long read. It fills a page of at most `limit` items, and has no other
    /// effect. It can run more than once, so its reads are not in the audit log.
    pub async fn page<T: Send + 'static>(
        mut self,
        limit: usize,
        read: impl Fn(&Self) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        self.caller.stop_read_audit();
        let caller = self.caller.clone();
        caller
            .long_read(move || {
                let rows = limit.saturating_add(EXTRA_ROWS);
                let complete = self.view.read_ahead(rows, || read(&self))?;
                complete.unwrap_or_else(|| read(&self))
            })
            .await
    }

    /// Lists the visible entities of `collection`. `show` renders one, or returns `None` to leave it
    /// out, as it must for a hidden one.
    pub async fn list(
        self,
        collection: Collection,
        request: PageRequest,
        show: impl Fn(&Self, &EntityId, &Entity) -> Result<Option<Vec<u8>>, ServiceError>
        + Send
        + 'static,
    ) -> Result<Page, ServiceError> {
        self.list_only(Listed::Visible, collection, request, show)
            .await
    }

    /// Like [`Self::list`], for the `listed` entities.
    pub async fn list_only(
        self,
        listed: Listed,
        collection: Collection,
        request: PageRequest,
        show: impl Fn(&Self, &EntityId, &Entity) -> Result<Option<Vec<u8>>, ServiceError>
        + Send
        + 'static,
    ) -> Result<Page, ServiceError> {
        let ranges = self
            .caller
            .rights()
            .narrow_list(collection, &request.prefix)?;
        let audited = self.caller.audit().begin_read("list");
        let audited = audited.with_prefix(Some(collection), &request.prefix);
        let page = self.page(request.limit, move |reader| {
            let mut page = PageBuilder::new(request.limit);
            page.fill(&ranges, request.after.as_deref(), |page, range, listing| {
                Ok(reader.view.list(&listing.only(listed), &mut |id, entity| {
                    break_if(range.is_exact && !range.allows(&id))?;
                    let flow = page.take(id.key(), || {
                        show(reader, &id, &reader.visible(&id, &entity))
                    });
                    page.count(&entity);
                    flow
                })?)
            })?;
            page.finish()
        });
        audited.record_page(page.await)
    }
}
