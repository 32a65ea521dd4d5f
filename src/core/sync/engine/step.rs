//! One step of the engine: its time, its view of the store, and its way to send and to store.

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{Op, PartitionId};

use super::{
    EngineCommand, Now, Request, View,
    apply_queue::{ApplyQueue, Purpose},
};
use crate::Message;

/// The input and the output of one step.
pub(crate) struct Step<'a> {
    pub(super) now: Now,
    pub(super) view: &'a dyn View,
    pub(super) commands: &'a mut Vec<EngineCommand>,
    pub(super) queue: &'a mut ApplyQueue,
    pub(super) request_ids: &'a mut RequestIds,
}

impl Step<'_> {
    pub(super) fn send(&mut self, peer: ReplicaId, message: Message) {
        self.commands.push(EngineCommand::Send(peer, message));
    }

    pub(super) fn serve(&mut self, peer: ReplicaId, request: Request) {
        self.commands.push(EngineCommand::Serve(peer, request));
    }

    /// Gives an operation to the store. `announced` is the clock of the peer that sent its cells.
    pub(super) fn apply(&mut self, purpose: Purpose, op: Op, announced: Timestamp) {
        let ticket = self.queue.insert(op.partition, purpose);
        self.commands.push(EngineCommand::Apply {
            ticket,
            op,
            announced,
        });
    }

    /// Returns true if no transfer of a partition may begin, because the store has refused data.
    pub(super) fn is_paused(&self, partition: PartitionId) -> bool {
        self.queue
            .pauses()
            .is_paused(partition, self.now.monotonic_ms)
    }
}

/// The ids of pulls, rejoins, repairs and releases. They rise, so they show which began first.
#[derive(Debug, Default)]
pub(crate) struct RequestIds {
    next: u64,
}

impl RequestIds {
    pub(super) const fn allocate(&mut self) -> u64 {
        let id = self.next;
        self.next += 1;
        id
    }

    /// Returns the id that is allocated next.
    pub(super) const fn peek(&self) -> u64 {
        self.next
    }
}
