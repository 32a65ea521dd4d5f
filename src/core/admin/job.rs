//! The steps that the jobs of admins share: they read all keys page by page, and write to some.

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_crdt::raw::Entity;
use grapevine_data::{
    Caller, PageRequest, Reader, Receipts, Replies, Reply, ServiceError, Write, cbor,
};
use grapevine_model::{Collection, EntityId};
use grapevine_requests::{LocalNode, Reads, Session, Sessions, Writes};
use grapevine_store::Listed;
use serde::{Serialize, de::DeserializeOwned};

/// Reads and writes the data of users for the jobs of admins. Cheap to clone.
#[derive(Clone, Constructor)]
pub struct Jobs {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) reads: Arc<Reads>,
    pub(crate) writes: Arc<Writes>,
    sessions: Arc<Sessions>,
}

impl Jobs {
    pub(crate) fn begin<'a>(&'a self, caller: &'a Caller, session: Session) -> Job<'a> {
        let written = Receipts::default();
        Job {
            jobs: self,
            caller,
            session,
            written,
        }
    }
}

/// One request of an admin. After an error, its writes so far stay, and it can be repeated.
pub(crate) struct Job<'a> {
    jobs: &'a Jobs,
    pub(crate) caller: &'a Caller,
    session: Session,
    written: Receipts,
}

impl Job<'_> {
    /// Returns a reader of all data. It shows the earlier writes of the admin. The job has its own
    /// entry in the audit log, so its reads have none.
    pub(crate) async fn reader(&self) -> Result<Reader, ServiceError> {
        self.caller.rights().check_valid()?;
        let reader = self.jobs.reads.read(self.caller, &self.session).await?;
        Ok(reader.without_read_audit())
    }

    pub(crate) async fn entity(&self, id: &EntityId) -> Result<Entity, ServiceError> {
        self.jobs
            .reads
            .read_entity(self.caller, &self.session, id)
            .await?
            .unaudited_entity(id)
    }

    /// Returns the results of `select` for one page, and moves `request` to the next page. Its
    /// `after` is `None` at the end. Deleted entities count too: one can still name a file.
    pub(crate) async fn page<T: Serialize + DeserializeOwned + 'static>(
        &self,
        collection: Collection,
        request: &mut PageRequest,
        select: impl Fn(&EntityId, &Entity) -> Option<T> + Send + 'static,
    ) -> Result<Vec<T>, ServiceError> {
        let page = self.reader().await?.list_only(
            Listed::Stored,
            collection,
            request.clone(),
            move |_, id, entity| {
                select(id, entity)
                    .map(|item| cbor::to_vec(&item))
                    .transpose()
            },
        );
        let page = self.jobs.local.unless_closing(page).await??;
        request.after = page.next;
        page.items.iter().map(|item| cbor::decode(item)).collect()
    }

    /// Makes all `writes`. Returns their replies, or the first error.
    pub(crate) async fn write(&mut self, writes: Vec<Write>) -> Result<Vec<Reply>, ServiceError> {
        self.write_each(writes).await?.into_iter().collect()
    }

    /// Makes all `writes`. One that fails does not stop the others.
    pub(crate) async fn write_each(&mut self, writes: Vec<Write>) -> Result<Replies, ServiceError> {
        self.jobs
            .writes
            .write_all(self.caller, &self.session, writes, &mut self.written)
            .await
    }

    /// Returns the session token that covers the writes of the job.
    pub(crate) async fn finish(self) -> Result<String, ServiceError> {
        self.jobs
            .sessions
            .token_after(self.caller, self.session, self.written)
            .await
    }
}

/// Returns the request for the first page of the keys with `prefix`.
pub(crate) fn first_page(prefix: &str, limit: usize) -> PageRequest {
    PageRequest {
        prefix: prefix.to_owned(),
        after: None,
        limit,
    }
}
