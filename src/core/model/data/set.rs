//! Sets: members that every node can add and remove.
//!
//! Each member is an entity of its own, so a change of a large set costs no more than one of a
//! small set. All members of a set are in one partition. Their keys begin with the key of the set
//! and a zero character. A short text follows as it is, after `=`; any other member follows as its
//! hash, after `#`, and the entity holds its bytes.
//!
//! Each addition names its generation. The entity whose key ends with the zero character has the
//! deadlines of the generations: see [`SharedLifetimes`](grapevine_crdt::raw::SharedLifetimes).
//!
//! Law: an addition that the writer of a removal had not seen survives the removal. So each
//! addition is written, even if the member is in the set already. (An observed-remove set: Shapiro
//! et al., "Conflict-free Replicated Data Types", 2011.)

mod offline;
mod state;

use grapevine_crdt::raw::{
    Cell, Dot, Entity, FieldCell, FieldKey, GenerationId, LwwMapView, Rank, Timestamp,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::map::FieldValue;
use crate::{
    Collection, EntityId, MAX_KEY_BYTES, collections::collection::MEMBER_SEPARATOR,
    data::register::marker,
};

pub use offline::{offline_addition, offline_removal};
pub use state::SetState;

/// The maximum length of the key of a set, in bytes.
pub(crate) const MAX_SET_KEY_BYTES: usize = 512;
/// The maximum length of a member, in bytes.
pub const MAX_MEMBER_BYTES: usize = 65_536;

const TEXT: &str = "=";
const HASH: &str = "#";
/// The attribute that makes a member part of its set.
const MEMBER: &str = "member";

/// The reason why a set or a member is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidSet {
    /// The key is empty, too long, or has a zero character.
    #[error("the key of a set must have 1 to {MAX_SET_KEY_BYTES} bytes, without zero characters")]
    Key,
    /// The member is neither text nor bytes.
    #[error("a member must be a string, or bytes such as {{\"$base64\": \"AP8=\"}}")]
    Member,
    /// The member is too long.
    #[error("a member must have at most {MAX_MEMBER_BYTES} bytes")]
    LongMember,
}

/// The key of a set.
///
/// ```
/// use grapevine_model::set::SetKey;
///
/// let online = SetKey::new("users/online")?;
/// let (ada, bytes) = (online.member_id(b"ada"), online.member_id(&[0xff]));
/// assert_eq!(ada.partition(), bytes.partition());
/// assert_eq!(ada.key(), "users/online\0=ada");
/// # Ok::<(), grapevine_model::set::InvalidSet>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SetKey(String);

impl SetKey {
    /// Checks the key of a set.
    pub fn new(key: impl Into<String>) -> Result<Self, InvalidSet> {
        let key = key.into();
        let is_valid =
            (1..=MAX_SET_KEY_BYTES).contains(&key.len()) && !key.contains(MEMBER_SEPARATOR);
        is_valid.then_some(Self(key)).ok_or(InvalidSet::Key)
    }

    /// Returns the set that an entity belongs to; `None` for an entity of another collection.
    #[must_use]
    pub fn from_id(id: &EntityId) -> Option<Self> {
        let is_set = id.collection() == Collection::Sets;
        is_set.then(|| Self::new(id.display_key()).ok()).flatten()
    }

    /// Returns the key of the set, without any member. A valid key has 1 to 512 bytes.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Returns the prefix of the keys of all members.
    #[must_use]
    pub fn prefix(&self) -> String {
        format!("{}{MEMBER_SEPARATOR}", self.0)
    }

    /// Returns the id that stands for the whole set. Its entity has the deadlines of the set.
    #[must_use]
    pub fn id(&self) -> EntityId {
        self.entity("")
    }

    /// Returns the entity of a member.
    #[must_use]
    pub fn member_id(&self, member: &[u8]) -> EntityId {
        match text_of(self, member) {
            Some(text) => self.entity(&format!("{TEXT}{text}")),
            None => self.entity(&format!("{HASH}{}", blake3::hash(member).to_hex())),
        }
    }

    fn entity(&self, rest: &str) -> EntityId {
        EntityId::new(Collection::Sets, format!("{}{rest}", self.prefix()))
            .expect("the key of a set and a hash fit a key")
    }
}

/// Returns the member as text, if it fits the key of its entity.
fn text_of<'a>(set: &SetKey, member: &'a [u8]) -> Option<&'a str> {
    let left = MAX_KEY_BYTES - set.0.len() - 1 - TEXT.len();
    let text = core::str::from_utf8(member).ok()?;
    (text.len() <= left).then_some(text)
}

/// The member that an entity stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The key of the set.
    pub set: String,
    /// The bytes. `None` if the member was removed, and only its hash is left.
    pub bytes: Option<Vec<u8>>,
    /// True if it is in the set, or has only expired.
    pub is_in: bool,
}

impl Member {
    /// Reads the member that `entity` with this key stands for. Returns `None` for a key that no
    /// node writes.
    #[must_use]
    pub fn read(key: &str, entity: &Entity) -> Option<Self> {
        let (set, rest) = key.split_once(MEMBER_SEPARATOR)?;
        let bytes = if let Some(text) = rest.strip_prefix(TEXT) {
            Some(text.as_bytes().to_vec())
        } else {
            rest.strip_prefix(HASH)?;
            let mut cells = entity.cells_of(&FieldKey::Attribute(MEMBER.into()));
            cells.find_map(|cell| cell.bytes()).map(<[u8]>::to_vec)
        };
        Some(Self {
            set: set.to_owned(),
            bytes,
            is_in: entity.is_visible(),
        })
    }

    /// Returns the member as JSON; null if only its hash is left.
    #[must_use]
    pub fn to_json(&self) -> Value {
        self.bytes.as_deref().map_or(Value::Null, member_json)
    }
}

/// Reads a member from JSON.
pub fn member_of_json(json: Value) -> Result<Vec<u8>, InvalidSet> {
    match FieldValue::from_json(json) {
        Ok(FieldValue::Bytes(bytes)) if bytes.len() <= MAX_MEMBER_BYTES => Ok(bytes),
        Ok(FieldValue::Bytes(_)) => Err(InvalidSet::LongMember),
        Ok(FieldValue::Json(_)) | Err(_) => Err(InvalidSet::Member),
    }
}

/// Returns the member as JSON.
#[must_use]
pub fn member_json(member: &[u8]) -> Value {
    FieldValue::Bytes(member.to_vec()).to_json()
}

/// Returns the cells of the write `dot` at `time` that adds `member`, whose entity is `entity`.
/// The member begins a generation, unless the cells [`join`] another one.
#[must_use]
pub fn add(
    set: &SetKey,
    member: &[u8],
    entity: &Entity,
    dot: Dot,
    time: Timestamp,
) -> Vec<FieldCell> {
    let field = FieldKey::Attribute(MEMBER.into());
    let seen = entity.seen(&field);
    let value = GenerationId::new(dot, time).value(stored(set, member));
    vec![FieldCell::new(field, Rank::at(time), dot, seen, value)]
}

/// Moves the addition among the `cells` of a write into `generation`.
pub fn join(cells: &mut [FieldCell], generation: GenerationId) {
    for FieldCell { cell, .. } in cells {
        if let Some(bytes) = cell.bytes() {
            cell.value = generation.value(bytes.to_vec());
        }
    }
}

/// Returns the bytes that the entity of a member holds: none if the key has them.
fn stored(set: &SetKey, member: &[u8]) -> Vec<u8> {
    match text_of(set, member) {
        Some(_) => Vec::new(),
        None => member.to_vec(),
    }
}

/// Returns the cells of the write `dot` that removes the member of `entity`, or none if it is not
/// in the set. The tombstone has no time, so it never hides a concurrent addition.
#[must_use]
pub fn remove(entity: &Entity, dot: Dot) -> Vec<FieldCell> {
    if entity.is_visible() {
        LwwMapView::new(entity).unset(MEMBER, dot, Timestamp::ZERO)
    } else {
        Vec::new()
    }
}

/// Like [`remove`], for only the additions in the generations that have ended.
#[must_use]
pub fn remove_ended(
    entity: &Entity,
    has_ended: impl Fn(GenerationId) -> bool,
    dot: Dot,
) -> Vec<FieldCell> {
    let field = FieldKey::Attribute(MEMBER.into());
    let Some(stored) = entity.field(&field) else {
        return Vec::new();
    };
    let has_ended = &has_ended;
    let additions = |are_ended: bool| {
        let matches = move |cell: &&Cell| {
            GenerationId::from_cell(cell).is_some_and(|id| has_ended(id) == are_ended)
        };
        stored.cells().filter(matches).map(|cell| cell.dot)
    };
    let seen = stored.seen_except(additions(false));
    if !additions(true).any(|dot| seen.covers(dot)) {
        return Vec::new();
    }
    vec![marker(field, dot, seen)]
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq};
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn merged(entity: &Entity, cells: Vec<FieldCell>) -> Entity {
        let mut entity = entity.clone();
        for cell in cells {
            entity.merge_cell(cell);
        }
        entity
    }

    proptest! {
        /// Two replicas add and remove one member, and exchange what they have now and then.
        #[test]
        fn a_member_is_in_the_set_while_an_addition_is_left_that_no_removal_had_seen(
            steps in proptest::collection::vec((0..2_u8, 0..3_u8), 1..30),
        ) {
            let set = SetKey::new("s").expect("a valid key");
            let mut replicas = [Entity::default(), Entity::default()];
            // For each replica, the additions and the removals that it knows.
            let mut known = [(Vec::new(), Vec::new()), (Vec::new(), Vec::new())];
            for (number, (at, step)) in steps.iter().enumerate() {
                let seq = Seq::new(number as u64 + 1);
                let dot = Dot::new(ReplicaId::from_bytes([*at; 16]), seq);
                // The clock of the second replica is behind.
                let time = Timestamp::from_unix_ms(100 + number as u64 - 50 * u64::from(*at));
                let at = usize::from(*at);
                let cells = match step {
                    0 => {
                        known[at].0.push(number);
                        add(&set, b"m", &replicas[at], dot, time)
                    }
                    1 => {
                        let seen = known[at].0.clone();
                        known[at].1.extend(seen);
                        remove(&replicas[at], dot)
                    }
                    _ => {
                        let other = replicas[1 - at].clone();
                        replicas[at].merge(&other);
                        let (added, removed) = known[1 - at].clone();
                        known[at].0.extend(added);
                        known[at].1.extend(removed);
                        continue;
                    }
                };
                replicas[at] = merged(&replicas[at], cells);
            }
            for (replica, (added, removed)) in replicas.iter().zip(&known) {
                let is_in = added.iter().any(|addition| !removed.contains(addition));
                prop_assert_eq!(replica.is_visible(), is_in);
            }
        }
    }

    #[test]
    fn any_bytes_are_read_back_as_they_were_added() {
        let set = SetKey::new("a/b").expect("a valid key");
        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
        for member in [
            &b""[..],
            b"x",
            b"a/b",
            "é\0".as_bytes(),
            &[0xff, 0],
            &[b'x'; 2_000],
        ] {
            let entity = Entity::default();
            let entity = merged(&entity, add(&set, member, &entity, dot, Timestamp::ZERO));
            let read = Member::read(set.member_id(member).key(), &entity);
            let expected = Member {
                set: "a/b".to_owned(),
                bytes: Some(member.to_vec()),
                is_in: true,
            };
            assert_eq!(read, Some(expected));
            assert_eq!(member_of_json(member_json(member)), Ok(member.to_vec()));
        }
        assert_eq!(member_of_json(json!(7)), Err(InvalidSet::Member));
        for key in ["", "a\0b", &"x".repeat(513)] {
            assert_eq!(SetKey::new(key), Err(InvalidSet::Key));
        }
    }
}
