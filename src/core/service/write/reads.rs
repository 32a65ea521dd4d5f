//! Runs the commands that only read.

use std::collections::VecDeque;

use grapevine_model::Role;

use super::{Replies, Write, WriteList, commit::authorize};
use crate::{
    Caller, RequiredWrites, Service, ServiceError, Session, access::CommandTimer, sharding::Commits,
};

impl Service {
    /// Runs commands of features that only read, from the front of `reads`, until they and their
    /// replies have about `max_bytes`, or a limited token has used its time. Returns their replies,
    /// at least one, and that size.
    pub async fn read_some(
        &self,
        caller: &Caller,
        reads: &mut VecDeque<Result<Write, ServiceError>>,
        max_bytes: usize,
    ) -> Result<(Replies, usize), ServiceError> {
        let mut replies = Vec::with_capacity(reads.len());
        let mut bytes = 0;
        if self.is_sharded() {
            let needs = RequiredWrites::default();
            caller.require(Role::Read)?;
            let mut all: WriteList = reads.clone().into();
            authorize(&mut all, caller);
            let outcomes = self.forward(caller, &needs, all, Commits::None);
            for outcome in outcomes.await.into_iter().map_while(|outcome| outcome) {
                bytes += outcome.as_ref().map_or(0, |(reply, _)| reply.bytes());
                replies.push(outcome.map(|(reply, _)| reply));
                reads.pop_front();
            }
            return Ok((replies, bytes));
        }
        let reader = self.read(caller, &Session::default()).await?;
        let mut timer = CommandTimer::default();
        while bytes < max_bytes
            && !timer.is_over(caller.scope())
            && let Some(read) = reads.pop_front()
        {
            replies.push(read.and_then(|read| read.read(&reader, &mut bytes)));
        }
        Ok((replies, bytes))
    }
}
