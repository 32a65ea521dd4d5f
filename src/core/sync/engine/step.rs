//! The context of one step of the engine.

use grapevine_crdt::raw::ReplicaId;

use super::{EngineCommand, Now, Request, View};
use crate::Message;

/// The input and the output of one step.
pub(crate) struct Step<'a> {
    pub(super) now: Now,
    pub(super) view: &'a dyn View,
    pub(super) commands: &'a mut Vec<EngineCommand>,
}

impl Step<'_> {
    pub(super) fn send(&mut self, peer: ReplicaId, message: Message) {
        self.commands.push(EngineCommand::Send(peer, message));
    }

    pub(super) fn serve(&mut self, peer: ReplicaId, request: Request) {
        self.commands.push(EngineCommand::Serve(peer, request));
    }
}
