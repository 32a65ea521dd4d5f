//! Writes and replies on their way to another node.
//!
//! The core does not know the types of a feature. So such a value travels as a byte string, and the
//! receiver asks its [`Features`] to decode that.

use std::fmt::Debug;

use bytes::Bytes;
use grapevine_model::{EntityId, FeatureName};
use serde::{Deserialize, Serialize};

use crate::{
    Command, Features, Preconditions, Reply, ServiceError, Write, cbor,
    offline::command::EncodedOfflineCommand,
};

/// A [`Write`] in a form that CBOR can carry.
#[derive(Debug, Serialize, Deserialize)]
pub struct EncodedWrite(EntityId, EncodedCommand, Preconditions);

#[derive(Debug, Serialize, Deserialize)]
enum EncodedCommand {
    Core(#[serde(with = "Command")] Command),
    Offline(Box<EncodedOfflineCommand>),
    Transaction(Vec<EncodedWrite>),
    /// The feature of the command, and its CBOR.
    Feature(FeatureName, Bytes),
}

impl EncodedWrite {
    /// Encodes the commands of features in `write`.
    pub fn new(write: Write) -> Result<Self, ServiceError> {
        let command = match write.command {
            Command::Offline(command) => EncodedCommand::Offline(Box::new((*command).into())),
            Command::Transaction(writes) => {
                EncodedCommand::Transaction(try_map(writes, Self::new)?)
            }
            Command::Feature(command) => {
                EncodedCommand::Feature(command.feature(), cbor::to_vec(&*command)?.into())
            }
            core => EncodedCommand::Core(core),
        };
        Ok(Self(write.id, command, write.preconditions))
    }

    /// Fails if the write needs a feature that is not among `features`.
    pub fn decode(self, features: &Features) -> Result<Write, ServiceError> {
        let Self(id, command, preconditions) = self;
        let command = match command {
            EncodedCommand::Core(command) => command,
            EncodedCommand::Offline(command) => {
                let edit = features.read_edit(&command.source);
                let edit = edit.map_err(ServiceError::internal)?;
                Command::Offline(Box::new(command.with_edit(edit)))
            }
            EncodedCommand::Transaction(writes) => {
                Command::Transaction(try_map(writes, |write| write.decode(features))?)
            }
            EncodedCommand::Feature(name, bytes) => features.decode_command(name, &bytes)?,
        };
        Ok(Write {
            id,
            command,
            preconditions,
        })
    }
}

/// A [`Reply`] in a form that CBOR can carry.
#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "it is as large as its reply")]
pub enum EncodedReply {
    /// A reply of the core that contains no other reply.
    Core(#[serde(with = "Reply")] Reply),
    /// See [`Reply::Replayed`].
    Replayed(Box<Self>),
    /// See [`Reply::Transaction`].
    Transaction(Vec<Self>),
    /// The CBOR of the reply of a feature.
    Feature(Bytes),
}

impl EncodedReply {
    /// Encodes the replies of features in `reply`.
    pub fn new(reply: Reply) -> Result<Self, ServiceError> {
        Ok(match reply {
            Reply::Replayed(first) => Self::Replayed(Box::new(Self::new(*first)?)),
            Reply::Transaction(replies) => Self::Transaction(try_map(replies, Self::new)?),
            Reply::Feature(reply) => Self::Feature(cbor::to_vec(&*reply)?.into()),
            core => Self::Core(core),
        })
    }

    /// Fails if the reply needs a feature that is not among `features`.
    pub fn decode(self, features: &Features) -> Result<Reply, ServiceError> {
        Ok(match self {
            Self::Core(reply) => reply,
            Self::Replayed(first) => Reply::Replayed(Box::new(first.decode(features)?)),
            Self::Transaction(replies) => {
                Reply::Transaction(try_map(replies, |reply| reply.decode(features))?)
            }
            Self::Feature(bytes) => features.decode_reply(&bytes)?,
        })
    }
}

/// Converts all `items`, or returns the first error.
pub fn try_map<T, U>(
    items: Vec<T>,
    convert: impl Fn(T) -> Result<U, ServiceError>,
) -> Result<Vec<U>, ServiceError> {
    items.into_iter().map(convert).collect()
}
