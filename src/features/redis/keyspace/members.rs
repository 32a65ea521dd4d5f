//! Reads of many members: intersections, unions and differences of sets, and random members.

use std::collections::BTreeSet;

use grapevine_model::{EntityId, set::Member};
use serde::{Deserialize, Serialize};

use grapevine_service::{ServiceError, check_reply_size, first_members, sample_members};

use super::{
    KeyReply, KeyType,
    lookup::{KeyData, KeyEntities, LookupScope, MAX_READ_BYTES, SetSummary},
    random::choose,
};

/// The size that each read of a member counts beside its bytes.
const READ_BYTES: usize = 64;

type Result<T> = core::result::Result<T, ServiceError>;

/// A way to combine sets. An absent key counts as an empty set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetOperation {
    /// The members that are in all sets.
    Intersection,
    /// The members that are in any set.
    Union,
    /// The members of the first set that are in no other.
    Difference,
}

/// Reads members, within the limit of one command.
struct MemberReader<'a, S> {
    source: &'a mut S,
    bytes: usize,
}

impl<S: KeyData> MemberReader<'_, S> {
    fn count(&mut self, bytes: usize) -> Result<()> {
        self.source.note_read(bytes);
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > MAX_READ_BYTES {
            let detail = "the sets are too large for this command; read them page by page";
            return Err(ServiceError::too_large(None, detail));
        }
        Ok(())
    }

    fn bytes_of(&mut self, members: &[EntityId]) -> Result<Vec<Vec<u8>>> {
        let read = members.iter().map(|id| {
            let member = Member::read(id.key(), &self.source.entity(id)?);
            let bytes = member.and_then(|member| member.bytes).unwrap_or_default();
            self.count(bytes.len()).map(|()| bytes)
        });
        read.collect()
    }

    fn all(&mut self, set: Option<&SetSummary>) -> Result<Vec<Vec<u8>>> {
        let Some(SetSummary { key, state, .. }) = set else {
            return Ok(Vec::new());
        };
        let size = usize::try_from(state.size()).unwrap_or(usize::MAX);
        self.count(size.saturating_mul(READ_BYTES))?;
        let members = first_members(self.source.rows(), (key, Some(state)), None, size)?;
        self.bytes_of(&members)
    }

    /// Returns those of `members` that are in `set`, or with `are_in` false those that are not.
    fn filter(
        &mut self,
        members: Vec<Vec<u8>>,
        set: &SetSummary,
        are_in: bool,
    ) -> Result<Vec<Vec<u8>>> {
        self.count(members.len() * READ_BYTES)?;
        let mut retained = Vec::new();
        for member in members {
            let entity = self.source.entity(&set.key.member_id(&member))?;
            retained.extend((set.state.contains(&entity) == are_in).then_some(member));
        }
        Ok(retained)
    }
}

impl SetOperation {
    /// Combines the sets with these keys.
    pub(super) fn evaluate<'a>(
        self,
        keys: impl Iterator<Item = &'a EntityId>,
        source: &mut impl KeyData,
    ) -> Result<KeyReply> {
        let mut sets = Vec::new();
        for id in keys {
            source.check()?;
            source.check_step()?;
            let entities = KeyEntities::find(id, source, LookupScope::Visible)?;
            let visible = entities.visible(source)?;
            if visible.has_other_type(Some(KeyType::Set)) {
                return Ok(KeyReply::WrongType);
            }
            sets.push(entities.set.filter(|set| set.state.size() > 0));
        }
        if self == Self::Intersection {
            sets.sort_by_cached_key(|set| set.as_ref().map(|set| set.state.size()));
        }
        let mut sets = sets.iter();
        let mut reader = MemberReader { source, bytes: 0 };
        let mut members = reader.all(sets.next().and_then(Option::as_ref))?;
        for set in sets.flatten() {
            reader.source.check_step()?;
            match self {
                Self::Intersection => members = reader.filter(members, set, true)?,
                Self::Difference => members = reader.filter(members, set, false)?,
                Self::Union => members.extend(reader.all(Some(set))?),
            }
        }
        let members: BTreeSet<_> = members.into_iter().collect();
        Ok(KeyReply::Members(members.into_iter().collect()))
    }
}

/// Returns random members of a set: see [`choose`].
pub(super) fn random_members(
    set: Option<&SetSummary>,
    count: i64,
    source: &mut impl KeyData,
) -> Result<Vec<Vec<u8>>> {
    let Some(SetSummary { key, state, .. }) = set.filter(|_| count != 0) else {
        return Ok(Vec::new());
    };
    let sample = |count| {
        let members = sample_members(source.rows(), (key, state), count)?;
        let members = MemberReader { source, bytes: 0 }.bytes_of(&members)?;
        check_reply_size(members.iter().map(Vec::len).sum()).map(|()| members)
    };
    choose((state.size(), count), sample, Vec::len)
}
