//! Runs a command on keys: in a commit, or on a snapshot. With a layout, the keys of each partition
//! go to their own replica.

use std::{any::Any, collections::BTreeMap, sync::Arc};

use grapevine_model::{Collection, EntityId, FeatureName, PartitionId, Role};
use grapevine_service::{
    Caller, CommandPart, CommandWriter, Feature, FeatureCommand, FeatureReply, Preconditions,
    Reader, Reply, ServiceError, cbor, check_reply_size,
    set_commands::{self, Progress},
};

use super::{
    KeyOperation, KeyReply, KeysCommand, KeysReply,
    command::id_in,
    copy::sets_too_large,
    lookup::{KeyData as _, KeyEntities, LookupScope, SnapshotData},
};

/// A longer value is written at once, so that it counts for the size of its commit.
const MAX_SHARED_BYTES: usize = 4 * 1_024;

/// A command such as `RENAME` has this many operations. A client cannot split it, so only commands
/// with more have a time limit.
const MAX_UNTIMED_OPERATIONS: usize = 2;

/// The hooks of Redis, for the service.
pub const FEATURE: &dyn Feature = &Hooks;

#[derive(Debug)]
struct Hooks;

impl Feature for Hooks {
    fn name(&self) -> FeatureName {
        FeatureName::Redis
    }

    fn decode_command(&self, bytes: &[u8]) -> Result<Arc<dyn FeatureCommand>, ServiceError> {
        Ok(Arc::new(cbor::decode::<KeysCommand>(bytes)?))
    }

    fn decode_reply(&self, bytes: &[u8]) -> Option<Reply> {
        cbor::decode::<KeysReply>(bytes).ok().map(Reply::from)
    }
}

impl FeatureCommand for KeysCommand {
    fn feature(&self) -> FeatureName {
        FeatureName::Redis
    }

    fn changes(&self, _id: &EntityId) -> Vec<(EntityId, &'static str)> {
        let changes = self.0.iter().filter_map(|(id, operation)| {
            let name = operation.name()?;
            let target = id_in(id, operation.collection(Collection::Kv));
            Some((target.unwrap_or_else(|_| id.clone()), name))
        });
        changes.collect()
    }

    fn run(
        self: Arc<Self>,
        _id: &EntityId,
        _preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let (operations, cursor) = match self.0.split_last() {
            Some(((_, KeyOperation::Resume(cursor)), rest)) => (rest, Some(cursor.as_str())),
            Some(_) | None => (&self.0[..], None),
        };
        let replies = run_once(operations, writer)?;
        if !self.is_read()
            && operations
                .iter()
                .any(|(_, operation)| !operation.other_keys().is_empty())
        {
            // Making room could shrink a source, which the next run would then copy.
            set_commands::refuse_large_sets(true, writer).map_err(|_| sets_too_large())?;
        }
        let reply = match set_commands::make_room(cursor, self.deletes(), writer)? {
            Progress::Finished => KeysReply::Keys(replies),
            Progress::Unfinished(cursor) => {
                let resume =
                    cursor.map(|cursor| (operations[0].0.clone(), KeyOperation::Resume(cursor)));
                KeysReply::Unfinished(Self(operations.iter().cloned().chain(resume).collect()))
            }
        };
        Ok(reply.into())
    }

    fn read(&self, reader: &Reader, read_bytes: &mut usize) -> Result<Reply, ServiceError> {
        let mut source = SnapshotData::new(reader, read_bytes);
        self.check_access(&reader.caller)?;
        let replies = collect(self.0.iter().map(|(id, operation)| match operation {
            KeyOperation::Read(query) => {
                source.check()?;
                if self.0.len() > MAX_UNTIMED_OPERATIONS {
                    source.check_step()?;
                }
                let entities = KeyEntities::find(id, &mut source, LookupScope::Visible)?;
                query.evaluate(id, &entities.visible(&mut source)?, &mut source)
            }
            _ => Err(ServiceError::internal("a read must change nothing")),
        }));
        Ok(KeysReply::Keys(replies?).into())
    }

    fn role(&self) -> Role {
        let roles = self.0.iter().map(|(_, operation)| operation.role(true));
        roles.max().unwrap_or(Role::Write)
    }

    fn authorize(&self, _id: &EntityId, caller: &Caller) -> Result<(), ServiceError> {
        self.check_access(caller)
    }

    fn can_share(&self) -> bool {
        match &self.0[..] {
            [(_, KeyOperation::Add(_))] => true,
            [(_, KeyOperation::Set { encoded, exists })] => {
                exists.is_none() && encoded.size() <= MAX_SHARED_BYTES
            }
            _ => false,
        }
    }

    fn share(
        &self,
        pending: Option<&dyn FeatureCommand>,
        last_reply: &Reply,
    ) -> Option<(Arc<dyn FeatureCommand>, Reply)> {
        let KeysReply::Keys(last) = last_reply.as_feature()? else {
            return None;
        };
        let pending =
            pending.and_then(|command| (command as &dyn Any).downcast_ref::<Self>()?.0.first());
        let sum = match pending {
            Some((_, KeyOperation::Add(sum))) => *sum,
            _ => 0,
        };
        match (self.0.first()?, last.first()?) {
            ((_, KeyOperation::Set { .. }), KeyReply::Done) => {
                Some((Arc::new(self.clone()), last_reply.clone()))
            }
            ((id, KeyOperation::Add(by)), KeyReply::Number(number)) => {
                let both = Self(vec![(id.clone(), KeyOperation::Add(sum.checked_add(*by)?))]);
                let reply = KeysReply::Keys(vec![KeyReply::Number(number.checked_add(*by)?)]);
                Some((Arc::new(both), reply.into()))
            }
            _ => None,
        }
    }

    fn other_partitions(&self) -> Vec<PartitionId> {
        let keys = self
            .0
            .iter()
            .flat_map(|(id, operation)| [id].into_iter().chain(operation.other_keys()));
        // The first key is that of the write.
        keys.skip(1).map(EntityId::partition).collect()
    }

    fn split(&self) -> Result<Option<Vec<CommandPart>>, ServiceError> {
        if self.is_indivisible() {
            return Err(ServiceError::CrossPartition);
        }
        let mut by_partition: BTreeMap<_, (Vec<usize>, Vec<_>)> = BTreeMap::new();
        for (position, operation) in self.0.iter().enumerate() {
            let (positions, operations) = by_partition.entry(operation.0.partition()).or_default();
            positions.push(position);
            operations.push(operation.clone());
        }
        let parts = by_partition
            .into_values()
            .map(|(positions, operations)| CommandPart {
                positions,
                id: operations[0].0.clone(),
                command: Arc::new(Self(operations)),
            });
        Ok(Some(parts.collect()))
    }

    fn join(&self, parts: Vec<(Vec<usize>, Reply)>) -> Result<Reply, ServiceError> {
        let mut replies = BTreeMap::new();
        for (positions, reply) in parts {
            let Some(KeysReply::Keys(more)) = reply.into_feature() else {
                return Err(ServiceError::internal(
                    "a command on keys has another reply",
                ));
            };
            replies.extend(positions.into_iter().zip(more));
        }
        let reply = KeysReply::Keys(replies.into_values().collect());
        check_reply_size(reply.bytes())?;
        Ok(reply.into())
    }

    fn resume(&self, reply: &dyn FeatureReply) -> Option<Arc<dyn FeatureCommand>> {
        match (reply as &dyn Any).downcast_ref()? {
            KeysReply::Unfinished(command) => Some(Arc::new(command.clone())),
            KeysReply::Keys(_) => None,
        }
    }
}

/// Runs the operations. The sets that are too large to be deleted stay as they are.
fn run_once(
    operations: &[(EntityId, KeyOperation)],
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Vec<KeyReply>, ServiceError> {
    // The result of all further changes, once an operation has stopped the command.
    let mut skipped: Option<KeyReply> = None;
    collect(operations.iter().map(|(id, operation)| {
        if let Some(reply) = &skipped
            && !matches!(operation, KeyOperation::Read(_))
        {
            return Ok(reply.clone());
        }
        if operations.len() > MAX_UNTIMED_OPERATIONS {
            writer.check_time()?;
        }
        let reply = operation.run(id, writer)?;
        if operation.stops_command(&reply) {
            skipped = Some(reply.clone());
        }
        Ok(reply)
    }))
}

/// Collects the results of the operations of one command. Fails if the values are too large
/// together.
fn collect(
    replies: impl ExactSizeIterator<Item = Result<KeyReply, ServiceError>>,
) -> Result<Vec<KeyReply>, ServiceError> {
    let mut bytes = 0;
    let mut collected = Vec::with_capacity(replies.len());
    for reply in replies {
        let reply = reply?;
        bytes += reply.bytes();
        check_reply_size(bytes)?;
        collected.push(reply);
    }
    Ok(collected)
}
