//! The writes that clients ask for, and the rights that they need.

use grapevine_model::{Collection, EntityId, PartitionId, Role, read_topic_key};
use grapevine_store::Snapshot;
use serde::{Deserialize, Serialize};

use super::{
    ContactCommand, CounterCommand, KeysCommand, KvCommand, MapCommand, OfflineCommand,
    RecoverCommand, Reply, SetCommand, TopicCommand, Writer, transaction,
};
use crate::{Caller, Preconditions, ServiceError, WriteReceipt, audit::AuditEntry, fencing};

/// A change that a client asks for.
#[derive(Clone, Debug, Serialize, Deserialize)]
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
    /// Changes a contact.
    Contact(ContactCommand),
    /// Reads or changes keys, as Redis does.
    Keys(KeysCommand),
    /// Merges an edit that was made offline.
    Offline(Box<OfflineCommand>),
    /// Writes an entity of a backup again.
    Recover(Box<RecoverCommand>),
    /// Makes all of these writes, or none: see [`Service::write_transaction`].
    ///
    /// [`Service::write_transaction`]: crate::Service::write_transaction
    Transaction(Vec<Write>),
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

impl From<SetCommand> for Command {
    fn from(command: SetCommand) -> Self {
        Self::Set(command)
    }
}

impl From<ContactCommand> for Command {
    fn from(command: ContactCommand) -> Self {
        Self::Contact(command)
    }
}

/// A write that a client asks for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Write {
    /// The entity to change.
    pub id: EntityId,
    /// The change.
    pub command: Command,
    /// The conditions that the entity must meet before the change.
    pub preconditions: Preconditions,
}

impl Write {
    /// Returns the partitions of the entities that the client names.
    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        let writes = match &self.command {
            Command::Transaction(writes) => writes.as_slice(),
            _ => std::slice::from_ref(self),
        };
        writes.iter().flat_map(Self::own_partitions)
    }

    fn own_partitions(&self) -> impl Iterator<Item = PartitionId> {
        let (keys, other) = match &self.command {
            Command::Keys(KeysCommand(operations)) => (operations.as_slice(), None),
            Command::Contact(ContactCommand::Merge(other) | ContactCommand::Unmerge(other)) => {
                (&[][..], Some(&other.0))
            }
            _ => (&[][..], None),
        };
        let keys = keys
            .iter()
            .flat_map(|(id, it)| it.other_keys().iter().chain([id]));
        keys.chain(other).chain([&self.id]).map(EntityId::partition)
    }

    /// Returns true if the write needs all its keys at once, so that no replica can make a part of
    /// it.
    pub(super) fn is_indivisible(&self) -> bool {
        match &self.command {
            Command::Keys(command) => command.is_indivisible(),
            command => matches!(command, Command::Transaction(_)),
        }
    }

    /// Returns the entities that this write will probably read.
    pub(super) fn entities(&self) -> impl Iterator<Item = EntityId> {
        let (keys, own) = match &self.command {
            Command::Keys(command) => (Some(command), None),
            _ => (None, Some(self.id.clone())),
        };
        keys.into_iter().flat_map(KeysCommand::entities).chain(own)
    }

    /// Counts the writes that the client had read before this edit and that `snapshot` lacks.
    /// Without them, the client's own edit may be shown as a conflict.
    pub(super) fn lacking(&self, snapshot: &Snapshot) -> u64 {
        let vector = &snapshot.state().partition(self.id.partition()).vector;
        match &self.command {
            Command::Offline(command) => command.edit.version.lacking(vector),
            Command::Contact(ContactCommand::Card(command)) => command.lacking(vector),
            _ => 0,
        }
    }

    /// Returns true if this is the second half of a request, which fails without it.
    pub(super) const fn is_required_step(&self) -> bool {
        matches!(&self.command, Command::Contact(ContactCommand::Step(step)) if step.is_required())
    }

    /// Notes what a replica has written for this write, for later edits of the same request.
    pub(super) fn note_forwarded(&self, receipts: &[WriteReceipt]) {
        if let Command::Offline(command) = &self.command {
            command
                .own()
                .extend(receipts.first().and_then(WriteReceipt::own));
        }
    }

    /// Refuses a write that the access token does not allow.
    pub(super) fn authorize(&self, caller: &Caller) -> Result<(), ServiceError> {
        let only = caller.limit().map(|limit| limit.collection);
        caller.require(self.command.role(only))?;
        if let Some(fence) = &self.preconditions.lease {
            fencing::authorize(caller, &self.id, fence)?;
        }
        match &self.command {
            // The node chose the id, so the id does not say whether the client may write it.
            Command::Contact(ContactCommand::Create { .. }) => {
                caller.check_all(Collection::Contacts, "")
            }
            Command::Topic(_) => match read_topic_key(self.id.key()) {
                Some((topic, _)) => caller.check_all(Collection::Topics, &topic.prefix()),
                None => caller.check(&self.id),
            },
            Command::Keys(command) => command.authorize(caller),
            Command::Transaction(writes) => writes.iter().try_for_each(|it| it.authorize(caller)),
            Command::Kv(_)
            | Command::Map(_)
            | Command::Set(_)
            | Command::Counter(_)
            | Command::Offline(_)
            | Command::Recover(_)
            | Command::Contact(_) => caller.check(&self.id),
        }
    }

    /// Begins the entries of the audit log: one for each entity that this changes.
    pub(super) fn audited(&self, caller: &Caller) -> Vec<AuditEntry> {
        let begin = |id: &EntityId, name| caller.begin(Role::Write, name).with_entity(id);
        match &self.command {
            Command::Keys(command) => {
                let changes = command.changes();
                changes.map(|(id, name)| begin(&id, name)).collect()
            }
            Command::Transaction(writes) => {
                writes.iter().flat_map(|it| it.audited(caller)).collect()
            }
            // An import has one entry for the whole file.
            Command::Contact(ContactCommand::Import(_)) => Vec::new(),
            command => vec![begin(&self.id, command.name())],
        }
    }
}

impl Command {
    /// The role that a client needs. `only` is the collection that its access token is limited to.
    fn role(&self, only: Option<Collection>) -> Role {
        match self {
            Self::Keys(command) => command.role(only),
            Self::Recover(_) => Role::Admin,
            Self::Counter(command) if command.only_adds() => Role::Add,
            // Each write of a transaction is checked too.
            Self::Topic(TopicCommand::Post { .. }) | Self::Transaction(_) => Role::Add,
            Self::Kv(_)
            | Self::Map(_)
            | Self::Set(_)
            | Self::Counter(_)
            | Self::Topic(_)
            | Self::Offline(_)
            | Self::Contact(_) => Role::Write,
        }
    }

    /// The name of the operation in the audit log.
    const fn name(&self) -> &'static str {
        match self {
            Self::Kv(command) => command.name(),
            Self::Counter(command) => command.name(),
            Self::Topic(command) => command.name(),
            Self::Map(command) => command.name(),
            Self::Set(command) => command.name(),
            Self::Contact(command) => command.name(),
            Self::Keys(_) => "keys",
            Self::Offline(_) => "merge",
            Self::Recover(_) => "recover",
            Self::Transaction(_) => "transaction",
        }
    }

    pub(super) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut Writer<'_, '_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        match self {
            Self::Kv(command) => command.run(id, preconditions, writer),
            Self::Counter(command) => command.run(id, preconditions, writer),
            Self::Topic(command) => command.run(id, preconditions, writer),
            Self::Map(command) => command.run(id, preconditions, writer),
            Self::Set(command) => command.run(writer),
            Self::Contact(command) => command.run(id, preconditions, writer),
            Self::Keys(command) => command.run(writer),
            Self::Offline(command) => command.run(id, writer),
            Self::Recover(command) => command.run(id, writer),
            Self::Transaction(commands) => transaction::run(commands, writer),
        }
    }
}
