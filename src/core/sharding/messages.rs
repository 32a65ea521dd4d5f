//! The call `Messages`: the messages of one topic that a listener has not seen.

use std::{fmt::Debug, sync::Arc};

use bytes::Bytes;
use grapevine_cluster::calls::{Call, Handler};
use grapevine_crdt::raw::{Dot, VersionVector};
use grapevine_data::{Caller, ServiceError, replica_read};
use grapevine_model::{Collection, EntityId, PartitionSet, Topic};
use grapevine_positions::retains_deletions_in;
use grapevine_requests::{
    BacklogPage, ChangeItem, Fallible, MessageBacklog, MessageRange, ServiceCall, ServiceCallError,
    first_page, scan_page,
};
use grapevine_store::{PositionError, RequiredWrites};
use serde::{Deserialize, Serialize};

use crate::{Coordinator, ReadServer, changes::change_read, sessions::require_writes};

/// Asks for one page of messages, in the order of their ids.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MessagesCall {
    /// The name of the topic.
    topic: String,
    /// The writes that the listener has.
    seen: VersionVector,
    /// The known vector. Later messages are left out, so that the next reading does not repeat any.
    upto: VersionVector,
    /// The key at which the page begins, and whether it is left out. `None` for the first page
    /// after a position.
    from: Option<(String, bool)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MessagesResponse {
    /// The key, the JSON and the dots of each message.
    messages: Vec<(String, Bytes, Box<[Dot]>)>,
    /// The key after which the next page begins.
    next: Option<String>,
}

impl MessagesCall {
    pub(crate) fn new(
        topic: &Topic,
        seen: VersionVector,
        upto: VersionVector,
        from: Option<String>,
    ) -> Self {
        Self {
            topic: topic.name().to_owned(),
            seen,
            upto,
            from: from.map(|key| (key, false)),
        }
    }
}

impl Call for MessagesCall {
    const NAME: &'static str = "messages";
    type Response = MessagesResponse;
    type Error = ServiceError;
}

impl ServiceCall for MessagesCall {}

impl Handler<MessagesCall> for ReadServer {
    async fn handle(&self, call: MessagesCall) -> Result<MessagesResponse, ServiceError> {
        let topic = Topic::new(&*call.topic)?;
        let partition = topic.partition();
        let partitions = PartitionSet::from(partition);
        let needs = RequiredWrites::from_vectors(partitions, |_| &call.upto);
        let owner = self.clients.admit_owner();
        self.wait_for_required(&owner, partitions, &needs).await?;
        let snapshot = self.local.store.snapshot();
        require_writes(&snapshot, partitions, &needs)?;
        let positions = self.local.checkpoints.positions().clone();
        change_read(&self.change_reads, move || {
            let range = MessageRange {
                topic: &topic,
                seen: &call.seen,
                upto: Some(&call.upto),
            };
            let (items, next) = if let Some((from, exclusive)) = &call.from {
                scan_page(&snapshot, range, from, *exclusive)?
            } else {
                let base = RequiredWrites::from_vectors(partitions, |_| &call.seen).to_cut();
                let stored = snapshot.state().partition(partition);
                if !retains_deletions_in(partition, stored, &*positions.horizon(&snapshot)?, &base)
                {
                    return Err(PositionError::Gone.into());
                }
                first_page(&snapshot, range)?
            };
            let parts = |item: ChangeItem| (item.id.key().to_owned(), item.json, item.dots);
            let messages = items.into_iter().map(parts).collect();
            Ok(MessagesResponse { messages, next })
        })
        .await
    }
}

impl Coordinator {
    /// Returns a page of messages from a replica, and the call for the next page.
    pub(crate) async fn read_messages(
        &self,
        call: MessagesCall,
    ) -> Result<(Vec<ChangeItem>, Option<MessagesCall>), ServiceError> {
        let partition = Topic::new(&*call.topic)?.partition();
        let mut error = self.router.no_replica(partition);
        for replica in self.router.candidates(partition) {
            let response = match self.server.call(replica, call.clone()).await {
                Ok(response) => response,
                Err(ServiceCallError::Failed(gone @ ServiceError::Gone(_))) => return Err(gone),
                Err(failure) => {
                    error = failure.into();
                    continue;
                }
            };
            let items = response
                .messages
                .into_iter()
                .filter_map(|(key, json, dots)| {
                    let id = EntityId::new(Collection::Topics, key).ok()?;
                    Some(ChangeItem::remote(id, json, dots))
                });
            let next = response.next.map(|key| MessagesCall {
                from: Some((key, true)),
                ..call
            });
            return Ok((items.collect(), next));
        }
        Err(error)
    }
}

/// The missed messages of a listener, which a replica returns for a call.
pub(crate) struct RemoteBacklog(pub(crate) Arc<Coordinator>, pub(crate) MessagesCall);

impl MessageBacklog for RemoteBacklog {
    fn may_be_too_old(&self) -> bool {
        true
    }

    fn read_page(self: Box<Self>, caller: &Caller) -> Fallible<'static, BacklogPage> {
        let Self(coordinator, call) = *self;
        Box::pin(replica_read(caller.account.clone(), async move {
            let (items, next) = coordinator.read_messages(call).await?;
            Ok((
                items,
                next.map(|call| Box::new(Self(coordinator, call)) as _),
            ))
        }))
    }
}
