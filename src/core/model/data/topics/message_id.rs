//! A message id is a UUID v7 (RFC 9562, section 5.7) that contains a hybrid logical time: 48 bits
//! of milliseconds, then the 16 bits of the counter, then random bits. So ids have the same order
//! on every node. A message whose author had read another message sorts after it.

use core::fmt;

use grapevine_crdt::raw::Timestamp;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The id of a message within its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MessageId([u8; 16]);

impl MessageId {
    /// Creates the id of a message posted at `time`. The random number `chance` makes it different
    /// from ids that other nodes create at that time.
    #[must_use]
    pub fn new(time: Timestamp, chance: u64) -> Self {
        let raw = time.as_u64();
        let millis = raw >> 16;
        let counter = raw & 0xffff;
        let high = (millis << 16) | 0x7000 | (counter >> 4);
        let low = (0b10 << 62) | ((counter & 0xf) << 58) | (chance >> 6);
        Self(*Uuid::from_u64_pair(high, low).as_bytes())
    }

    /// Returns the lowest id of a message posted at `time` or later.
    #[must_use]
    pub fn first_at(time: Timestamp) -> Self {
        Self::new(time, 0)
    }

    /// Reads an id: a UUID v7 in its hyphenated form, in lower case.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let uuid = Uuid::try_parse(text).ok()?;
        let id = Self(*uuid.as_bytes());
        let usual = uuid.get_version_num() == 7 && id.to_string() == text;
        usual.then_some(id)
    }

    /// Returns the time at which the message was posted.
    #[must_use]
    pub fn time(&self) -> Timestamp {
        let number = u128::from_be_bytes(self.0);
        let part = |shift: u32, mask: u128| u64::try_from((number >> shift) & mask).unwrap_or(0);
        let millis = part(80, 0xffff_ffff_ffff);
        let counter = part(64, 0xfff) << 4 | part(58, 0xf);
        Timestamp::from_u64(millis << 16 | counter)
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(Uuid::from_bytes(self.0).as_hyphenated(), f)
    }
}
