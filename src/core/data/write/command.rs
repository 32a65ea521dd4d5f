//! The writes that clients ask for, and the rights that they need.

use std::{any::Any, fmt::Debug, sync::Arc};

use grapevine_model::{
    Collection, EntityId, FeatureName, IdempotencyKey, PartitionId, Role, read_topic_key,
};
use grapevine_store::Snapshot;
use serde::{Deserialize, Serialize};

use crate::{
    AuditEntry, Caller, CounterCommand, EditSource, FeatureCommand, HintedChange, KvCommand,
    Lifetime, MapCommand, Metadata, OfflineCommand, Preconditions, RecoverCommand, ServiceError,
    SetCommand, TopicCommand, write::fences,
};

/// A change that a client asks for.
#[derive(Clone, Debug, Serialize, Deserialize)]
// `EncodedWrite` uses the derived code, and adds the variants that it skips.
#[serde(remote = "Self")]
pub enum Command {
    /// Changes a key-value.
    Kv(KvCommand),
    /// Changes a counter.
    Counter(CounterCommand),
    /// Changes a topic.
    Topic(TopicCommand),
    /// Changes a map.
    Map(MapCommand),
    /// Changes a set. The id of the write stands for the whole set.
    Set(SetCommand),
    /// Merges an edit that was made offline.
    #[serde(skip)]
    Offline(Box<OfflineCommand>),
    /// Writes an entity of a backup again.
    Recover(Box<RecoverCommand>),
    /// Writes the metadata of a dump.
    LoadMetadata(Box<Metadata>),
    /// Unbinds a key-value or a map from its lease, in this epoch or a later one.
    Unbind(u64),
    /// Deletes an entity with its conflicts, as one step of the purge of a prefix.
    Purge,
    /// Records the idempotency key of a batch, so that no other batch can use it.
    ReserveKey(IdempotencyKey),
    /// Makes all of these writes, or none. With a layout, they must be in one partition.
    #[serde(skip)]
    Transaction(Vec<Write>),
    /// A command of a feature.
    #[serde(skip)]
    Feature(Arc<dyn FeatureCommand>),
}

impl From<KvCommand> for Command {
    fn from(command: KvCommand) -> Self {
        Self::Kv(command)
    }
}

impl From<CounterCommand> for Command {
    fn from(command: CounterCommand) -> Self {
        Self::Counter(command)
    }
}

impl From<MapCommand> for Command {
    fn from(command: MapCommand) -> Self {
        Self::Map(command)
    }
}

impl From<TopicCommand> for Command {
    fn from(command: TopicCommand) -> Self {
        Self::Topic(command)
    }
}

impl From<SetCommand> for Command {
    fn from(command: SetCommand) -> Self {
        Self::Set(command)
    }
}

impl<T: FeatureCommand> From<T> for Command {
    fn from(command: T) -> Self {
        Self::Feature(Arc::new(command))
    }
}

/// A write that a client asks for.
#[derive(Clone, Debug)]
pub struct Write {
    /// The entity to change.
    pub id: EntityId,
    /// The operation that the writer thread runs on that entity.
    pub command: Command,
    /// The conditions that the entity must meet before the change.
    pub preconditions: Preconditions,
}

impl Write {
    /// A write without preconditions.
    pub fn new(id: EntityId, command: impl Into<Command>) -> Self {
        Self {
            id,
            command: command.into(),
            preconditions: Preconditions::default(),
        }
    }

    /// Returns the writes of a transaction, or else this write.
    #[must_use]
    pub fn parts(&self) -> &[Self] {
        match &self.command {
            Command::Transaction(writes) => writes,
            _ => std::slice::from_ref(self),
        }
    }

    /// Like [`Self::parts`].
    pub fn parts_mut(&mut self) -> &mut [Self] {
        match self.command {
            Command::Transaction(ref mut writes) => writes,
            _ => std::slice::from_mut(self),
        }
    }

    /// Returns this offline edit, or those of this transaction.
    pub fn offline_edits(&self) -> impl Iterator<Item = &OfflineCommand> {
        self.parts().iter().filter_map(|part| match &part.command {
            Command::Offline(command) => Some(&**command),
            _ => None,
        })
    }

    /// Returns true for a transaction of offline edits.
    #[must_use]
    pub fn is_edit_transaction(&self) -> bool {
        matches!(self.command, Command::Transaction(_)) && self.offline_edits().next().is_some()
    }

    /// Returns the partitions of the entities that the client names.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.parts().iter().flat_map(|write| {
            let others = write
                .command
                .feature()
                .map(FeatureCommand::other_partitions);
            others.into_iter().flatten().chain([write.id.partition()])
        })
    }

    /// Returns the feature that a replica needs to make this write, if it needs one.
    pub fn required_feature(&self) -> Option<FeatureName> {
        match &self.command {
            Command::Feature(command) => Some(command.feature()),
            Command::Transaction(writes) => writes.iter().find_map(Self::required_feature),
            _ => self.id.collection().feature(),
        }
    }

    /// Counts the writes that the client had read before this edit and that `snapshot` lacks.
    /// Without them, the client's own edit may be shown as a conflict.
    pub fn lacking(&self, snapshot: &Snapshot) -> u64 {
        let vector = &snapshot.state().partition(self.id.partition()).vector;
        match &self.command {
            Command::Offline(command) => command.edit.version.lacking(vector),
            Command::Feature(command) => command.lacking(vector),
            Command::Transaction(writes) => {
                writes.iter().map(|write| write.lacking(snapshot)).sum()
            }
            _ => 0,
        }
    }

    /// Returns true for an offline edit that is no hint.
    #[must_use]
    pub fn is_client_edit(&self) -> bool {
        matches!(self.command, Command::Offline(_)) && !self.is_hint()
    }

    /// Returns true for the delivery of a hint.
    #[must_use]
    pub fn is_hint(&self) -> bool {
        let Command::Offline(command) = &self.command else {
            return false;
        };
        matches!(command.source, EditSource::Hint(_))
    }

    /// Returns the change that can wait as a hint, or the reason why this write cannot wait.
    pub fn hint(&self) -> Result<HintedChange, &'static str> {
        match &self.command {
            _ if self.preconditions != Preconditions::default() => {
                Err("only a replica can check its condition or its lease")
            }
            Command::Kv(KvCommand::Put(value, Lifetime::Set(None))) => {
                Ok(HintedChange::Put(value.clone()))
            }
            Command::Kv(KvCommand::Put(..)) => Err("it has a lifetime"),
            Command::Kv(KvCommand::Delete) => Ok(HintedChange::Delete),
            command => command
                .feature()
                .and_then(FeatureCommand::hint)
                .ok_or("its result depends on the stored data"),
        }
    }

    /// Refuses a write that the access token does not allow.
    fn authorize(&self, caller: &Caller) -> Result<(), ServiceError> {
        let role = self.command.role();
        let rights = caller.rights();
        rights.require(role)?;
        if let Some(fence) = &self.preconditions.lease {
            fences::authorize(caller, &self.id, fence)?;
        }
        match &self.command {
            Command::Topic(_) => match read_topic_key(self.id.key()) {
                Some((topic, _)) => rights.check_all_for(role, Collection::Topics, &topic.prefix()),
                None => rights.check_for(role, &self.id),
            },
            // The key belongs to the access token, but its record needs a prefix with a quota.
            Command::ReserveKey(_) => rights.require_any_key(role),
            Command::Feature(command) => command.authorize(&self.id, caller),
            Command::Transaction(writes) => {
                writes.iter().try_for_each(|write| write.authorize(caller))
            }
            Command::Kv(_)
            | Command::Map(_)
            | Command::Set(_)
            | Command::Counter(_)
            | Command::Offline(_)
            | Command::Unbind(_)
            | Command::Purge
            | Command::LoadMetadata(_)
            | Command::Recover(_) => rights.check_for(role, &self.id),
        }
    }

    /// Returns true for the purge of a counter, which the audit log records as an admin operation.
    #[must_use]
    pub const fn is_purge(&self) -> bool {
        matches!(self.command, Command::Counter(CounterCommand::Purge))
    }

    /// Begins the entries of the audit log: one for each entity that this changes.
    #[must_use]
    pub fn audited(&self, caller: &Caller) -> Vec<AuditEntry> {
        let role = if self.is_purge() {
            Role::Admin
        } else {
            Role::Write
        };
        let begin = |id: &EntityId, name| caller.audit().begin(role, name).with_entity(id);
        let name = match &self.command {
            Command::Kv(command) => command.name(),
            Command::Counter(command) => command.name(),
            Command::Topic(command) => command.name(),
            Command::Map(command) => command.name(),
            Command::Set(command) => command.name(),
            Command::Offline(_) => "merge",
            Command::Recover(_) => "recover",
            Command::LoadMetadata(_) => "load metadata",
            Command::Unbind(_) => "unbind",
            Command::Purge => "purge",
            Command::ReserveKey(_) => return Vec::new(),
            Command::Transaction(writes) => {
                return writes
                    .iter()
                    .flat_map(|write| write.audited(caller))
                    .collect();
            }
            Command::Feature(command) => {
                let changes = command.changes(&self.id).into_iter();
                return changes.map(|(id, name)| begin(&id, name)).collect();
            }
        };
        vec![begin(&self.id, name)]
    }
}

impl Command {
    /// Returns the command of a feature, if this is one.
    #[must_use]
    pub fn feature(&self) -> Option<&dyn FeatureCommand> {
        match self {
            Self::Feature(command) => Some(&**command),
            _ => None,
        }
    }

    /// Returns the command of a feature, if it has the type `T`.
    #[must_use]
    pub fn as_feature<T: FeatureCommand>(&self) -> Option<&T> {
        (self.feature()? as &dyn Any).downcast_ref()
    }

    /// The role that a client needs.
    fn role(&self) -> Role {
        match self {
            Self::Feature(command) => command.role(),
            Self::Recover(_)
            | Self::LoadMetadata(_)
            | Self::Unbind(_)
            | Self::Purge
            | Self::Counter(CounterCommand::Purge) => Role::Admin,
            Self::Counter(CounterCommand::Read | CounterCommand::ReadCorrected) => Role::Read,
            Self::Counter(command) if command.only_adds() => Role::Add,
            // Each write of a transaction is checked too.
            Self::Topic(TopicCommand::Post { .. }) | Self::ReserveKey(_) | Self::Transaction(_) => {
                Role::Add
            }
            Self::Kv(_)
            | Self::Map(_)
            | Self::Set(_)
            | Self::Counter(_)
            | Self::Topic(_)
            | Self::Offline(_) => Role::Write,
        }
    }
}

/// Writes in their order. A write that could not be parsed, or that was refused, has its error.
pub type WriteList = Vec<Result<Write, ServiceError>>;

/// Replaces each write that the access token does not allow by the refusal.
pub fn authorize_all(writes: &mut WriteList, caller: &Caller) {
    for entry in writes {
        if let Ok(write) = entry
            && let Err(refusal) = write.authorize(caller)
        {
            *entry = Err(refusal);
        }
    }
}
