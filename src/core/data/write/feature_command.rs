//! The commands that features add to those of the core.

use std::{any::Any, fmt::Debug, sync::Arc};

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{EntityId, FeatureName, PartitionId, Role};
use grapevine_store::Rows;

use crate::{
    Caller, CommandWriter, FeatureReply, HintedChange, Preconditions, Reader, Reply,
    RequestContext, ServiceError,
};

/// A command of a feature. `id` is always the entity of its [`Write`](crate::Write).
///
/// Only the first three methods are required. The methods from [`Self::other_partitions`] on matter
/// in a cluster with a layout.
pub trait FeatureCommand: Any + Debug + Send + Sync + erased_serde::Serialize {
    /// Returns the feature that a node needs to run the command.
    fn feature(&self) -> FeatureName;

    /// Returns the entries for the audit log: each changed entity, with the name of the operation.
    fn changes(&self, id: &EntityId) -> Vec<(EntityId, &'static str)>;

    /// Runs the command on the writer thread. After an error, its writes are undone.
    fn run(
        self: Arc<Self>,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError>;

    /// Runs a command that changes nothing, without a commit. Adds the size of the entities that it
    /// reads to `read_bytes`.
    fn read(&self, _reader: &Reader, _read_bytes: &mut usize) -> Result<Reply, ServiceError> {
        Err(ServiceError::internal("this command is not a read"))
    }

    /// Returns the least role that a client needs.
    fn role(&self) -> Role {
        Role::Write
    }

    /// Refuses entities that the access token does not allow.
    fn authorize(&self, id: &EntityId, caller: &Caller) -> Result<(), ServiceError> {
        caller.rights().check_for(self.role(), id)
    }

    /// Returns true if [`Self::prepare`] may succeed.
    fn can_prepare(&self) -> bool {
        false
    }

    /// Returns a command with the same effect that needs less time on the writer thread. `rows` may
    /// be outdated by then. The result counts as authorized, and is never sent to another node.
    fn prepare(
        self: Arc<Self>,
        _id: &EntityId,
        _rows: &dyn Rows,
        _context: &RequestContext,
    ) -> Option<Arc<dyn FeatureCommand>> {
        None
    }

    /// Returns true if the command changes only its own key, and [`Self::share`] may succeed.
    fn can_share(&self) -> bool {
        false
    }

    /// Returns one command that has the effect of `pending` and then of this one, and the reply to
    /// this one. `last_reply` is that of the command before it on the same key. With `None`, the
    /// command makes its own write.
    fn share(
        &self,
        _pending: Option<&dyn FeatureCommand>,
        _last_reply: &Reply,
    ) -> Option<(Arc<dyn FeatureCommand>, Reply)> {
        None
    }

    /// Returns the partitions of the entities that the client names beside `id`.
    fn other_partitions(&self) -> Vec<PartitionId> {
        Vec::new()
    }

    /// Divides a command that names several partitions into one part for each. Returns `None` if
    /// the replica of `id` runs all of it.
    fn split(&self) -> Result<Option<Vec<CommandPart>>, ServiceError> {
        Ok(None)
    }

    /// Puts the replies to the parts together. Each reply has the positions of its part.
    fn join(&self, _replies: Vec<(Vec<usize>, Reply)>) -> Result<Reply, ServiceError> {
        Err(ServiceError::internal("this command has no parts"))
    }

    /// Counts the writes that the client had read and that `vector` does not cover. The replica
    /// waits for them for a moment.
    fn lacking(&self, _vector: &VersionVector) -> u64 {
        0
    }

    /// Reads the rows of other partitions that the command needs for sure. The replica then fetches
    /// them first, so the command need not run twice.
    fn read_ahead(&self, _rows: &dyn Rows) {}

    /// Returns the command that continues this one after an
    /// [unfinished](FeatureReply::is_unfinished) reply.
    fn resume(&self, _reply: &dyn FeatureReply) -> Option<Arc<dyn FeatureCommand>> {
        None
    }

    /// Gets the `error` of this command when it ran as a follow-up of another. Returns the error of
    /// the whole request, or `None` if the request succeeds without this command.
    fn follow_up_failed(&self, _error: ServiceError) -> Option<ServiceError> {
        None
    }

    /// Returns the change as a hint, if it is safe to merge it later as an offline edit.
    fn hint(&self) -> Option<HintedChange> {
        None
    }
}

/// The operations of a command that belong to one partition.
#[derive(Debug)]
pub struct CommandPart {
    /// The positions of the operations in the whole command.
    pub positions: Vec<usize>,
    /// An entity of the partition.
    pub id: EntityId,
    /// A command with only these operations.
    pub command: Arc<dyn FeatureCommand>,
}
