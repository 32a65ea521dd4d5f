//! The service as Redis clients use it.

use std::{ops::Deref, sync::Arc};

use grapevine_config::NodeConfig;
use grapevine_server::{RequestMemory, ResponseMemory};
use grapevine_service::{
    Caller, Command, Endpoint, Replies, Reply, Service, ServiceError, Session, SharedCommits,
    Write, WriteList,
};
use tokio::sync::Semaphore;

use super::{
    keyspace::{CountKeys, KeysReply, ReadAudit},
    meter::Meter,
};
use crate::{
    commands::cursors::Cursors,
    protocol::decoder::CommandLimits,
    pubsub::subscribers::{Subscribers, SubscribersCall},
};

/// The maximum number of arguments of a command.
const MAX_ARGUMENTS: usize = 65_536;
/// The bytes that a command may have beside its largest argument.
const MORE_BYTES: usize = 64 * 1_024;
/// The maximum number of long replies, such as that of `KEYS`, that are made at a time.
const MAX_LONG_REPLIES: usize = 4;

/// The service, and the state that Redis adds to a node. A node has it also if it listens for no
/// Redis clients, because other nodes ask it for its keys and subscribers.
pub struct RedisService {
    pub(crate) service: Arc<Service>,
    /// The subscriptions of the clients of this node.
    pub(crate) subscribers: Subscribers,
    /// It starts with the first write, on the threads that serve Redis clients.
    commits: SharedCommits,
    pub(crate) config: NodeConfig,
    pub(crate) meter: Arc<Meter>,
    pub(crate) response_memory: ResponseMemory,
    pub(crate) anonymous_response_memory: ResponseMemory,
    pub(crate) memory: RequestMemory,
    pub(crate) cursors: Cursors,
    /// The long replies that are being made.
    pub(crate) long_replies: Semaphore,
}

impl RedisService {
    /// Redis on top of `service`, which must have the feature [`FEATURE`](crate::FEATURE).
    #[must_use]
    pub(crate) fn new(service: Arc<Service>, config: &NodeConfig, meter: Meter) -> Self {
        Self {
            commits: SharedCommits::new(service.local.store.clone()).on_own_thread(),
            service,
            subscribers: Subscribers::default(),
            config: config.clone(),
            meter: Arc::new(meter),
            response_memory: ResponseMemory::default(),
            anonymous_response_memory: ResponseMemory::for_anonymous(),
            memory: RequestMemory::default(),
            cursors: Cursors::default(),
            long_replies: Semaphore::new(MAX_LONG_REPLIES),
        }
    }

    /// Returns the metrics of the server.
    #[must_use]
    pub fn meter(&self) -> Arc<Meter> {
        Arc::clone(&self.meter)
    }

    /// Returns the limits for a client that was let in.
    pub(crate) const fn command_limits(&self) -> CommandLimits {
        CommandLimits {
            arguments: MAX_ARGUMENTS,
            argument_bytes: self.config.max_body_bytes,
            command_bytes: self.config.max_body_bytes + MORE_BYTES,
        }
    }

    /// Makes as many writes as fit in one durable commit. Returns the replies to those, and the
    /// other writes. There is at least one reply, unless the first write deletes a large set and
    /// needs further commits. With a layout, all get a reply.
    ///
    /// A thread of the first caller's runtime may wait for the disk, so that runtime should not
    /// serve peers.
    pub(crate) async fn commit(
        &self,
        caller: &Caller,
        writes: WriteList,
    ) -> Result<(Replies, WriteList), ServiceError> {
        let audit = ReadAudit::begin(caller, &writes);
        let mut pending = self
            .writes
            .begin(caller, &Session::default(), writes)
            .await?
            .sharing(&self.commits);
        let result = pending.commit().await?;
        let replies = result.replies.into_iter();
        let replies = replies.map(|outcome| outcome.map(|(reply, _written)| reply));
        let mut replies: Replies = replies.collect();
        let mut rest = pending.take_rest();
        if let Some(Ok(last)) = replies.last()
            && let Some(KeysReply::Unfinished(command)) = last.as_feature()
        {
            rest.insert(0, Ok(Write::new(command.0[0].0.clone(), command.clone())));
            replies.pop();
        }
        if let Some(audit) = audit {
            audit.end(caller, &replies);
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

    /// Lets other nodes ask for the numbers of keys and of subscribers.
    pub fn register_calls(&self, endpoint: &mut Endpoint) {
        let service = &self.service;
        service
            .calls
            .register::<CountKeys>(endpoint, Arc::clone(service));
        service
            .calls
            .register::<SubscribersCall>(endpoint, Arc::new(self.subscribers.clone()));
    }
}

impl Deref for RedisService {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}
