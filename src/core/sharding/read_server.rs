//! This node as a replica: runs the calls with which coordinators read.
//!
//! Each call has its handler in the file of its subject, beside the code that sends it.

use std::{fmt::Debug, sync::Arc};

use grapevine_cluster::calls::{Call, Endpoint, Handler};
use grapevine_data::{Caller, ChangeRenderer, Clients, MapSearch, Matches, ServiceError};
use grapevine_model::PartitionSet;
use grapevine_requests::{Calls, LocalNode, LocalSearch, ServiceCall, ServiceCallError, Sessions};
use grapevine_store::RequiredWrites;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use uuid::Uuid;

use crate::{
    changes::ChangesCall, events::EventsCall, messages::MessagesCall, rows::query::RowsCall,
    sessions::SessionCall, vectors::VectorsCall,
};

/// The maximum number of pages of changes that a replica reads at once.
const MAX_CHANGE_READS: usize = 4;

/// The maximum number of threads on which a replica reads rows for other nodes.
const MAX_ROW_READS: usize = 16;

/// Reads the partitions of this node for the coordinators, including that of this node.
pub struct ReadServer {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) calls: Arc<Calls>,
    pub(crate) renderer: ChangeRenderer,
    search: Arc<LocalSearch>,
    /// Changes have permits of their own, so that long lists do not delay live streams.
    pub(crate) change_reads: Arc<Semaphore>,
    pub(crate) row_reads: Arc<Semaphore>,
}

impl ReadServer {
    /// Begins with all permits for reads free.
    #[must_use]
    pub fn new(
        local: Arc<LocalNode>,
        clients: Arc<Clients>,
        sessions: Arc<Sessions>,
        calls: Arc<Calls>,
        renderer: ChangeRenderer,
        search: Arc<LocalSearch>,
    ) -> Self {
        Self {
            change_reads: Arc::new(Semaphore::new(MAX_CHANGE_READS)),
            row_reads: Arc::new(Semaphore::new(MAX_ROW_READS)),
            local,
            clients,
            sessions,
            calls,
            renderer,
            search,
        }
    }

    pub(crate) fn register_calls(self: &Arc<Self>, endpoint: &mut Endpoint) {
        self.calls.register::<RowsCall>(endpoint, self.clone());
        self.calls.register::<SearchCall>(endpoint, self.clone());
        self.calls.register::<EventsCall>(endpoint, self.clone());
        self.calls.register::<ChangesCall>(endpoint, self.clone());
        self.calls.register::<VectorsCall>(endpoint, self.clone());
        self.calls.register::<MessagesCall>(endpoint, self.clone());
        self.calls.register::<SessionCall>(endpoint, self.clone());
    }

    /// Runs `call` on the replica with this store, which may be this node.
    pub(crate) async fn call<C: ServiceCall>(
        &self,
        store: Uuid,
        call: C,
    ) -> Result<C::Response, ServiceCallError>
    where
        Self: Handler<C>,
    {
        self.calls.call(self, store, call, self.calls.timeout).await
    }

    /// Refuses a call unless this node has all of `partitions`. Then waits for the writes that the
    /// call needs, within the limits of `caller`. That must be the client, unless the coordinator
    /// knows that the writes exist.
    pub(crate) async fn wait_for_required(
        &self,
        caller: &Caller,
        partitions: PartitionSet,
        needs: &RequiredWrites,
    ) -> Result<(), ServiceError> {
        self.local.store.snapshot().require(partitions)?;
        self.sessions
            .wait_until(caller, |snapshot| needs.lacking(snapshot))
            .await
    }
}

/// Asks for the matches that some partitions have for one page.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SearchCall {
    pub(crate) needs: RequiredWrites,
    pub(crate) search: MapSearch,
}

impl Call for SearchCall {
    const NAME: &'static str = "search-maps";
    type Response = Matches;
    type Error = ServiceError;
}

impl ServiceCall for SearchCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        vec![&mut self.needs]
    }
}

impl Handler<SearchCall> for ReadServer {
    async fn handle(&self, call: SearchCall) -> Result<Matches, ServiceError> {
        let owner = self.clients.admit_owner();
        self.wait_for_required(&owner, call.search.partitions, &call.needs)
            .await?;
        self.search.run(&owner, call.search).await
    }
}
