//! Messages: immutable, and named by the time at which they were posted.
//!
//! Invariant: no node writes different content under an id that is in use.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{Channel, MessageId, data::register::Register};

/// The maximum length of an author's name, in bytes.
pub(crate) const MAX_AUTHOR_BYTES: usize = 256;
/// The maximum length of the body of a message, in bytes.
pub(crate) const MAX_MESSAGE_BYTES: usize = 262_144;

const MESSAGE: Register = Register::new("message");
const TRANSIENT: Register = Register::new("transient");
const REQUEST: Register = Register::new("request");

/// The reason why a message is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    /// The author is empty, has more than `MAX_AUTHOR_BYTES`, or has control characters.
    #[error("author must have 1 to {MAX_AUTHOR_BYTES} bytes and no control characters")]
    Author,
    /// The body is empty or has more than `MAX_MESSAGE_BYTES`.
    #[error("body must be a text of 1 to {MAX_MESSAGE_BYTES} bytes")]
    Body,
    /// The message for a channel has more than `MAX_MESSAGE_BYTES`.
    #[error("a message must have at most {MAX_MESSAGE_BYTES} bytes")]
    Payload,
}

/// The content of a new message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MessageDraft {
    /// 1 to 256 bytes without control characters.
    pub author: String,
    /// The text, or the encoded bytes.
    pub body: String,
    /// The digest of the idempotency key of the request that posted it.
    pub request: Option<[u8; 16]>,
    /// True if `body` is the base64 of the published bytes.
    pub is_base64: bool,
    /// The escaped name of the [`Channel`], if it is not that of the topic.
    pub channel: Option<String>,
}

impl MessageDraft {
    /// Checks the content of a new message.
    pub fn new(author: String, body: String) -> Result<Self, InvalidMessage> {
        check_author(&author)?;
        if !(1..=MAX_MESSAGE_BYTES).contains(&body.len()) {
            return Err(InvalidMessage::Body);
        }
        Ok(Self {
            author,
            body,
            request: None,
            is_base64: false,
            channel: None,
        })
    }

    /// Checks a message for a channel. It can have any bytes, or none.
    pub fn published(
        author: String,
        channel: Channel<'_>,
        payload: &[u8],
    ) -> Result<Self, InvalidMessage> {
        check_author(&author)?;
        if payload.len() > MAX_MESSAGE_BYTES {
            return Err(InvalidMessage::Payload);
        }
        // JSON needs six bytes for each of these, so a change could become too large to be sent.
        let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
        let text = str::from_utf8(payload).ok();
        let text = text.filter(|_| !payload.iter().any(is_binary));
        Ok(Self {
            author,
            body: text.map_or_else(|| STANDARD.encode(payload), str::to_owned),
            request: None,
            is_base64: text.is_none(),
            channel: channel.label(),
        })
    }

    /// Returns the bytes that were published as `body`; `None` if they cannot be decoded.
    #[must_use]
    pub fn payload(body: String, is_base64: bool) -> Option<Vec<u8>> {
        if is_base64 {
            STANDARD.decode(body).ok()
        } else {
            Some(body.into_bytes())
        }
    }

    /// Reads the content of a message. Returns `None` if it does not exist or was removed.
    #[must_use]
    pub fn read(entity: &Entity) -> Option<Self> {
        entity.is_visible().then(|| MESSAGE.read(entity))?
    }

    /// Returns the cell of the write `dot` at `time` that marks a message as transient. It is then
    /// kept only for a short time.
    #[must_use]
    pub fn mark_transient(dot: Dot, time: Timestamp) -> FieldCell {
        TRANSIENT.put(&(), dot, time)
    }

    /// Returns when a message was marked as transient; `None` if it was not, or is removed.
    #[must_use]
    pub fn transient_since_ms(entity: &Entity) -> Option<u64> {
        let mark = entity.field(&TRANSIENT.key())?.winner();
        (entity.is_visible() && mark.bytes().is_some()).then(|| mark.rank.time().unix_ms())
    }

    /// Replaces the author by a name without control characters. A long name is cut off.
    pub fn set_author(&mut self, mut author: String) {
        while author.len() > MAX_AUTHOR_BYTES {
            author.pop();
        }
        self.author = author;
    }

    /// Returns a digest of the author and the body.
    #[must_use]
    pub fn digest(&self) -> [u8; 16] {
        let mut hasher = blake3::Hasher::new_derive_key("grapevine 2026 posted message");
        hasher.update(&self.author.len().to_be_bytes());
        hasher.update(self.author.as_bytes());
        hasher.update(self.body.as_bytes());
        let mut digest = [0; 16];
        hasher.finalize_xof().fill(&mut digest);
        digest
    }

    /// Returns the cell of the write `dot` at `time` that posts the message.
    #[must_use]
    pub fn post(&self, dot: Dot, time: Timestamp) -> FieldCell {
        MESSAGE.put(self, dot, time)
    }
}

fn check_author(author: &str) -> Result<(), InvalidMessage> {
    let fits = (1..=MAX_AUTHOR_BYTES).contains(&author.len());
    let is_valid = fits && !author.chars().any(char::is_control);
    is_valid.then_some(()).ok_or(InvalidMessage::Author)
}

/// The message that was posted under an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostRecord {
    /// The id that the message got when it was first posted with this idempotency key.
    pub id: MessageId,
    /// The [`MessageDraft::digest`] of its content.
    pub digest: [u8; 16],
}

impl PostRecord {
    /// Reads what was posted under the key. Returns `None` if nothing was, or if the message was
    /// removed.
    #[must_use]
    pub fn read(entity: &Entity) -> Option<Self> {
        entity.is_visible().then(|| REQUEST.read(entity))?
    }

    /// Returns the cell of the write `dot` at `time` that stores this.
    #[must_use]
    pub fn put(&self, dot: Dot, time: Timestamp) -> FieldCell {
        REQUEST.put(self, dot, time)
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{LwwMapView, ReplicaId, Seq};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ids_are_sorted_by_the_hybrid_time_that_they_contain(
            times in proptest::collection::vec(any::<u64>(), 2),
            chances in proptest::collection::vec(any::<u64>(), 2),
        ) {
            let id = |index: usize| MessageId::new(Timestamp::from_u64(times[index]), chances[index]);
            prop_assert_eq!(id(0).time(), Timestamp::from_u64(times[0]));
            prop_assert_eq!(MessageId::parse(&id(0).to_string()), Some(id(0)));
            if times[0] != times[1] {
                prop_assert_eq!(id(0).cmp(&id(1)), times[0].cmp(&times[1]));
                prop_assert_eq!(id(0).to_string().cmp(&id(1).to_string()), times[0].cmp(&times[1]));
            }
            prop_assert!(MessageId::first_at(Timestamp::from_u64(times[0])) <= id(0));
        }
    }

    #[test]
    fn ids_of_another_form_are_refused() {
        for text in [
            "",
            "0123456789ab7cdebc00000000000000",
            "01234567-89AB-7cde-bc00-000000000000",
            "01234567-89ab-4cde-bc00-000000000000",
        ] {
            assert_eq!(MessageId::parse(text), None, "{text}");
        }
    }

    #[test]
    fn the_encoding_of_a_message_does_not_change_and_a_removal_hides_it() {
        let draft =
            MessageDraft::new("ada".to_owned(), "hi".to_owned()).expect("the message is valid");
        let dot = |seq| Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq));
        let id = MessageId::new(Timestamp::from_unix_ms(1_000), 0);
        let mut entity = Entity::default();
        let cell = draft.post(dot(1), Timestamp::from_unix_ms(5));
        assert_eq!(
            cell.cell.bytes(),
            Some(&b"\x01\x03ada\x02hi\x00\x00\x00"[..])
        );
        entity.merge_cell(cell);
        assert_eq!(MessageDraft::read(&entity), Some(draft));
        assert_eq!(crate::rfc3339(id.time()), "1970-01-01T00:00:01.000Z");
        for cell in LwwMapView::new(&entity).remove(dot(2)) {
            entity.merge_cell(cell);
        }
        assert_eq!(MessageDraft::read(&entity), None);
    }
}
