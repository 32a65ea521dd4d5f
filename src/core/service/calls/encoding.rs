//! Decodes the commands and replies in a call, also those of features.
//!
//! The core does not know the types of a feature. So it copies the CBOR of such a value, and asks
//! the [`Features`] of the node to decode it.

use std::{cell::RefCell, fmt};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Error, MapAccess, Visitor},
};
use serde_transcode::Transcoder;

use crate::{Command, Features, Reply, ServiceError, cbor, commands::EncodedOfflineCommand};

thread_local! {
    /// The features for the value that this thread decodes. `Deserialize` has no argument for them.
    static FEATURES: RefCell<Option<Features>> = const { RefCell::new(None) };
}

impl Features {
    /// Decodes CBOR that may contain commands and replies.
    pub fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, ServiceError> {
        let outer = FEATURES.replace(Some(self.clone()));
        let value = cbor::decode(bytes);
        FEATURES.set(outer);
        value
    }
}

fn features<E: Error>() -> Result<Features, E> {
    let features = FEATURES.with_borrow(Clone::clone);
    features.ok_or_else(|| E::custom("only `Features::decode` can decode this value"))
}

/// The CBOR of a value of any type.
struct Encoded(Vec<u8>);

impl<'de> Deserialize<'de> for Encoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut bytes = Vec::new();
        cbor::encode_typed(&Transcoder::new(deserializer), &mut bytes).map_err(Error::custom)?;
        Ok(Self(bytes))
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(CommandVisitor)
    }
}

struct CommandVisitor;

impl<'de> Visitor<'de> for CommandVisitor {
    type Value = Command;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map from a tag to a command")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Command, A::Error> {
        let tag: Option<String> = map.next_key()?;
        Ok(match tag.as_deref().unwrap_or_default() {
            "" => return Err(Error::invalid_length(0, &self)),
            "Kv" => Command::Kv(map.next_value()?),
            "Counter" => Command::Counter(map.next_value()?),
            "Topic" => Command::Topic(map.next_value()?),
            "Map" => Command::Map(map.next_value()?),
            "Set" => Command::Set(map.next_value()?),
            "Recover" => Command::Recover(map.next_value()?),
            "LoadMetadata" => Command::LoadMetadata(map.next_value()?),
            "Unbind" => Command::Unbind(map.next_value()?),
            "ReserveKey" => Command::ReserveKey(map.next_value()?),
            "Transaction" => Command::Transaction(map.next_value()?),
            "Offline" => {
                let command: EncodedOfflineCommand = map.next_value()?;
                let edit = features()?.read_edit(&command.source);
                Command::Offline(Box::new(command.with_edit(edit.map_err(Error::custom)?)))
            }
            tag => {
                let Encoded(bytes) = map.next_value()?;
                let unknown = || Error::custom(format!("no feature knows this {tag} command"));
                Command::Feature(
                    features()?
                        .decode_command(tag, &bytes)
                        .ok_or_else(unknown)?,
                )
            }
        })
    }
}

/// A reply of the core, in the encoding that serde derives.
#[derive(Deserialize)]
struct CoreReply(#[serde(with = "Reply")] Reply);

impl Serialize for Reply {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Feature(reply) => erased_serde::serialize(&**reply, serializer),
            core => Self::serialize(core, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Reply {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Encoded(bytes) = Encoded::deserialize(deserializer)?;
        match cbor::decode(&bytes) {
            Ok(CoreReply(reply)) => Ok(reply),
            Err(error) => features()?
                .decode_reply(&bytes)
                .ok_or_else(|| Error::custom(error)),
        }
    }
}
