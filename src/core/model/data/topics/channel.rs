//! Channels: names of any bytes, under which Redis clients publish.
//!
//! The messages of a channel are in a topic. A name that no topic can have is escaped and
//! shortened, so several channels can share a topic. Such a message names its channel.

use percent_encoding::{
    AsciiSet, CONTROLS, percent_decode_str, percent_encode, percent_encode_byte,
};

use super::topic::MAX_TOPIC_BYTES;
use crate::{FAMILY_SEPARATOR, Topic};

/// The maximum length of the name of a channel, in bytes.
const MAX_CHANNEL_BYTES: usize = 4_096;
/// The topic of the channel whose name is empty.
const EMPTY: &str = "%";
/// The characters that are escaped where a message names its channel.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// The reason why a channel is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the name of a channel must have at most {MAX_CHANNEL_BYTES} bytes")]
pub struct InvalidChannel;

/// The name of a channel.
///
/// ```
/// use grapevine_model::Channel;
///
/// assert_eq!(Channel::new(b"news")?.topic().name(), "news");
/// assert_eq!(Channel::new(b"socket.io#/#")?.topic().name(), "socket.io#%2F#");
/// # Ok::<(), grapevine_model::InvalidChannel>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Channel<'a>(&'a [u8]);

impl<'a> Channel<'a> {
    /// Checks the length of a name.
    pub const fn new(name: &'a [u8]) -> Result<Self, InvalidChannel> {
        if name.len() > MAX_CHANNEL_BYTES {
            return Err(InvalidChannel);
        }
        Ok(Self(name))
    }

    /// Returns the topic that has the messages of this channel.
    #[must_use]
    pub fn topic(self) -> Topic {
        let name = Some(escape(self.0)).filter(|name| !name.is_empty());
        Topic::new(name.unwrap_or_else(|| EMPTY.to_owned())).expect("the name is escaped and short")
    }

    /// Returns the prefix of the topics of all channels that begin with `prefix`.
    #[must_use]
    pub fn topic_prefix(prefix: &str) -> String {
        escape(prefix.as_bytes())
    }

    /// Returns true if a topic can have messages of channels with other names.
    #[must_use]
    pub fn may_differ_from(topic: &str) -> bool {
        // A shortened name lacks a whole character, which has at most 4 bytes.
        topic.contains('%') || topic.len() + 4 > MAX_TOPIC_BYTES
    }

    /// Returns the name of the channel of a message in `topic`. `label` is
    /// [`MessageDraft::channel`](crate::MessageDraft::channel).
    #[must_use]
    pub fn name_in(topic: &str, label: Option<&str>) -> Vec<u8> {
        match label {
            Some(escaped) => percent_decode_str(escaped).collect(),
            None => topic.as_bytes().to_vec(),
        }
    }

    /// Returns the text by which a message names this channel; `None` if the topic has that name.
    pub(crate) fn label(self) -> Option<String> {
        let is_topic = self.topic().name().as_bytes() == self.0;
        (!is_topic).then(|| percent_encode(self.0, ESCAPED).to_string())
    }
}

/// Escapes the bytes that the name of a topic cannot have, and drops the end if it is too long.
fn escape(name: &[u8]) -> String {
    let mut escaped = String::new();
    for chunk in name.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character == FAMILY_SEPARATOR || character.is_control() {
                let bytes = character.to_string().into_bytes();
                escaped.extend(bytes.into_iter().map(percent_encode_byte));
            } else {
                escaped.push(character);
            }
        }
        escaped.extend(chunk.invalid().iter().copied().map(percent_encode_byte));
    }
    while escaped.len() > MAX_TOPIC_BYTES {
        escaped.pop();
    }
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::MessageDraft;

    proptest! {
        #[test]
        fn any_channel_and_any_bytes_are_read_back_from_a_message(
            prefix in "[a/%é\\n]{0,80}",
            rest in vec(any::<u8>(), 0..100),
            payload in vec(any::<u8>(), 0..4),
        ) {
            let name = [prefix.as_bytes(), &rest].concat();
            let channel = Channel::new(&name).expect("a short name");
            prop_assert!(channel.topic().name().starts_with(&Channel::topic_prefix(&prefix)));
            let draft = MessageDraft::published("ada".to_owned(), channel, &payload);
            let message = draft.expect("a short message");
            let topic = channel.topic();
            prop_assert!(message.channel.is_none() || Channel::may_differ_from(topic.name()));
            prop_assert_eq!(Channel::name_in(topic.name(), message.channel.as_deref()), name);
            prop_assert_eq!(MessageDraft::payload(message.body, message.is_base64), Some(payload));
        }
    }
}
