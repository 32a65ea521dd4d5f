//! The service as Redis clients use it.

use std::{ops::Deref, sync::Arc};

use bytes::Bytes;
use grapevine_service::{
    Call as _, CallKind, Caller, Command, FeatureCalls, Replies, Reply, Service, ServiceError,
    SharedCommits, Write, WriteList,
};

use super::{
    keyspace::{CountKeys, KeysReply},
    subscribers::{Subscribers, SubscribersCall},
};

/// The service, and the state that Redis adds to a node. A node has it also if it listens for no
/// Redis clients, because other nodes ask it for its keys and subscribers.
pub struct RedisService {
    pub(crate) service: Arc<Service>,
    /// The subscriptions of the clients of this node.
    pub(crate) subscribers: Subscribers,
    /// It starts with the first write, on the threads that serve Redis clients.
    commits: SharedCommits,
}

impl RedisService {
    /// Redis on top of `service`, which must have the feature [`FEATURE`](crate::FEATURE).
    #[must_use]
    pub fn new(service: Arc<Service>) -> Self {
        Self {
            commits: SharedCommits::new(service.store().clone()).on_own_thread(),
            service,
            subscribers: Subscribers::default(),
        }
    }

    /// Makes as many writes as fit in one durable commit. Returns the replies to those, and the other
    /// writes. There is at least one reply, unless the first write deletes a large set and needs
    /// further commits. With a layout, all get a reply.
    ///
    /// A thread of the first caller's runtime may wait for the disk, so that runtime should not
    /// serve peers.
    pub(crate) async fn commit(
        &self,
        caller: &Caller,
        writes: WriteList,
    ) -> Result<(Replies, WriteList), ServiceError> {
        let result = self.write_some(caller, writes, &self.commits).await?;
        let replies = result.replies.into_iter();
        let replies = replies.map(|outcome| outcome.map(|(reply, _written)| reply));
        let (mut replies, mut rest): (Replies, _) = (replies.collect(), result.rest);
        if let Some(Ok(last)) = replies.last()
            && let Some(KeysReply::Unfinished(command)) = last.as_feature()
        {
            rest.insert(0, Ok(Write::new(command.0[0].0.clone(), command.clone())));
            replies.pop();
        }
        Ok((replies, rest))
    }

    /// Makes `writes` in one durable commit, with nothing in between, and returns their replies. If
    /// one of them fails, none takes effect. With a layout, they must be in one partition.
    pub(crate) async fn write_transaction(
        &self,
        caller: &Caller,
        writes: Vec<Write>,
    ) -> Result<Vec<Reply>, ServiceError> {
        let Some(first) = writes.first() else {
            return Ok(Vec::new());
        };
        let write = Write::new(first.id.clone(), Command::Transaction(writes));
        let (mut replies, _) = self.commit(caller, vec![Ok(write)]).await?;
        match replies.pop().transpose()? {
            Some(Reply::Transaction(replies)) => Ok(replies),
            Some(_) | None => Err(ServiceError::internal("a transaction has another reply")),
        }
    }
}

impl Deref for RedisService {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}

#[async_trait::async_trait]
impl FeatureCalls for RedisService {
    async fn respond(&self, kind: CallKind, request: &[u8]) -> Option<Bytes> {
        let count = |call: SubscribersCall| std::future::ready(Ok(call.read(&self.subscribers)));
        Some(match kind {
            CountKeys::KIND => self.service.respond::<CountKeys>(request).await,
            SubscribersCall::KIND => self.service.respond_with(request, count).await,
            _ => return None,
        })
    }
}
