//! The call `Messages`: the messages of one topic that a listener has not seen.

use bytes::Bytes;
use grapevine_crdt::raw::{Dot, VersionVector};
use grapevine_model::{Collection, EntityId, PartitionSet, Topic};
use grapevine_positions::{PositionError, RequiredWrites, retains_deletions_in};
use serde::{Deserialize, Serialize};

use super::{
    Coordinator,
    changes::change_read,
    sessions::{require_writes, wait_for_required},
};
use crate::{
    Call, CallError, ChangeItem, Handler, Service, ServiceCall, ServiceError,
    live::messages::{MessageRange, first_page, scan_page},
};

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

impl Handler<MessagesCall> for Service {
    async fn handle(&self, call: MessagesCall) -> Result<MessagesResponse, ServiceError> {
        let topic = Topic::new(&*call.topic)?;
        let partition = topic.partition();
        let partitions = PartitionSet::from(partition);
        let needs = RequiredWrites::from_vectors(partitions, |_| &call.upto);
        let owner = self.admit_owner();
        wait_for_required(self, &owner, partitions, &needs).await?;
        let snapshot = self.store.snapshot();
        require_writes(&snapshot, partitions, &needs)?;
        let positions = self.checkpoints.positions().clone();
        change_read(&self.limits.change_reads, move || {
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

impl Coordinator<'_> {
    /// Returns a page of messages from a replica, and the call for the next page.
    pub(crate) async fn read_messages(
        &self,
        call: MessagesCall,
    ) -> Result<(Vec<ChangeItem>, Option<MessagesCall>), ServiceError> {
        let partition = Topic::new(&*call.topic)?.partition();
        let within = self.service.calls.timeout;
        let mut error = self.router.no_replica(partition);
        for replica in self.router.candidates(partition) {
            let response = match self.service.call(replica, call.clone(), within).await {
                Ok(response) => response,
                Err(CallError::Failed(gone @ ServiceError::Gone(_))) => return Err(gone),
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
