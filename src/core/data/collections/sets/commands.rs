//! Changes of sets.
//!
//! A command removes a bounded number of members when it deletes or replaces sets. It notes the
//! sets beyond that in its [`CommandWriter`]. It can then [shrink](make_room) them in commits of
//! their own, and run again.

use std::{collections::BTreeSet, fmt::Debug};

use grapevine_api::SetChange;
use grapevine_crdt::raw::GenerationId;
use grapevine_model::{
    EntityId,
    set::{self, SetKey, SetState},
};
use serde::{Deserialize, Serialize};

use super::members::{no_set, set_tag};
use crate::{
    CommandWriter, Lifetime, Preconditions, Reply, ServiceError, WriteReceipt, first_members,
    read_set, to_api,
};

/// The maximum number of members that a command removes in one commit without naming them, all
/// sets together.
pub const MAX_CLEARED_MEMBERS: u64 = 10_000;

/// The approximate size limit for those members.
const MAX_CLEARED_BYTES: usize = 32 * 1_024 * 1_024;

/// The number of members between two checks of that limit.
const MEMBERS_PER_CHECK: usize = 64;

type Result<T> = core::result::Result<T, ServiceError>;

/// A change of a set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SetCommand {
    /// Replaces all members.
    Put {
        /// The key of the set, without a member.
        key: SetKey,
        /// The new members.
        members: Vec<Vec<u8>>,
        /// The change of the deadline.
        lifetime: Lifetime,
    },
    /// Adds and removes members. Without any, it changes the lifetime of a set that exists.
    Patch {
        /// The key of the set, without a member.
        key: SetKey,
        /// The members to add.
        add: Vec<Vec<u8>>,
        /// The members to remove.
        remove: Vec<Vec<u8>>,
        /// The change of the deadline.
        lifetime: Lifetime,
    },
    /// Removes members, as one step of the deletion of a set of any size.
    Remove(SetKey, Vec<Vec<u8>>),
    /// Deletes a set in one commit.
    Delete(SetKey),
}

impl SetCommand {
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Put { .. } => "sets put",
            Self::Patch { .. } => "sets patch",
            Self::Remove(..) | Self::Delete(_) => "sets delete",
        }
    }

    pub(crate) fn run(
        self,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply> {
        let (Self::Put { key, .. }
        | Self::Patch { key, .. }
        | Self::Remove(key, _)
        | Self::Delete(key)) = &self;
        let before = state(key, writer)?;
        let existed = before.size() > 0;
        preconditions.check_write(|| Ok(set_tag(&before)))?;
        let changed = match &self {
            Self::Put {
                members, lifetime, ..
            } => {
                let changed = replace(key, &before, members, writer)?;
                let deadline =
                    lifetime.deadline_after(|| existed.then(|| before.expires_ms().into()));
                if deadline.is_some() {
                    expire(key, deadline, writer)?;
                }
                changed
            }
            Self::Patch {
                add: additions,
                remove: removals,
                lifetime,
                ..
            } => {
                if !existed && additions.is_empty() && removals.is_empty() {
                    return Err(no_set());
                }
                // In the other order, the set could be empty for a moment, and lose its lifetime.
                let mut changed = 0;
                if !additions.is_empty() {
                    changed += add(key, additions, writer)?;
                }
                changed += remove(key, member_ids(key, removals), writer)?;
                if let Lifetime::Set(deadline) = lifetime.resolve(existed)
                    && state(key, writer)?.size() > 0
                {
                    expire(key, deadline, writer)?;
                }
                changed
            }
            Self::Remove(_, members) => remove(key, member_ids(key, members), writer)?,
            Self::Delete(_) => {
                clear_at_once(key, &before, writer)?;
                return Ok(Reply::Deleted);
            }
        };
        // Without a renewal of the set, another node would hide the members.
        let lifetimes = writer.entity(&key.id())?;
        let receipt = WriteReceipt::nothing(&key.id(), &lifetimes);
        writer.written.push(receipt);

        let after = state(key, writer)?;
        Ok(Reply::Set {
            change: SetChange {
                key: key.text().to_owned(),
                size: after.size(),
                changed,
                expires_at: after.expires_ms().map(to_api::time),
            },
            tag: set_tag(&after),
            is_new: !existed && after.size() > 0,
        })
    }
}

fn member_ids(set: &SetKey, members: &[Vec<u8>]) -> BTreeSet<EntityId> {
    members.iter().map(|member| set.member_id(member)).collect()
}

/// Deletes a set, and adds `members`. Returns the number of members that have come or gone.
fn replace(
    set: &SetKey,
    before: &SetState,
    members: &[Vec<u8>],
    writer: &mut CommandWriter<'_, '_>,
) -> Result<u64> {
    let mut unchanged = 0;
    for id in member_ids(set, members) {
        unchanged += u64::from(before.contains(&writer.entity(&id)?));
    }
    // `add` clears an expired set.
    if before.size() > 0 {
        clear_at_once(set, before, writer)?;
    }
    Ok(before.size() + add(set, members, writer)? - 2 * unchanged)
}

/// Like [`clear`], and fails if the set is too large for one commit.
fn clear_at_once(set: &SetKey, state: &SetState, writer: &mut CommandWriter<'_, '_>) -> Result<()> {
    clear(set, state, writer)?;
    if writer.large_sets.contains_key(set) {
        let detail = format!(
            "one write can remove at most {MAX_CLEARED_MEMBERS} members or {MAX_CLEARED_BYTES} \
             bytes; delete this set with a request of its own"
        );
        return Err(ServiceError::too_large(None, detail));
    }
    Ok(())
}

/// Returns the state of a set, with the changes of the writes so far.
pub fn state(set: &SetKey, writer: &CommandWriter<'_, '_>) -> Result<SetState> {
    Ok(read_set(writer.batch.rows(), set, writer.context.now_ms)?)
}

/// Adds members to a set. Returns the number of those that were not in it.
pub fn add(
    set: &SetKey,
    members: &[impl AsRef<[u8]>],
    writer: &mut CommandWriter<'_, '_>,
) -> Result<u64> {
    // Each member repeats the key of its set, and the quota is checked only at the end.
    if members.len() > limit(MAX_CLEARED_MEMBERS) && writer.context.scope().is_limited() {
        let detail =
            format!("a limited token can add at most {MAX_CLEARED_MEMBERS} members at a time");
        return Err(ServiceError::too_large(None, detail));
    }
    let state = state(set, writer)?;
    let mut generation = state.generation();
    if generation.is_none() {
        clear(set, &state, writer)?;
    }
    let mut added = 0;
    for member in members {
        let member = member.as_ref();
        let was_in = writer.write(&set.member_id(member), |edit| {
            let mut cells = set::add(set, member, edit.entity, edit.dot, edit.time);
            let new = GenerationId::new(edit.dot, edit.time);
            set::join(&mut cells, *generation.get_or_insert(new));
            Ok((cells, state.contains(edit.entity)))
        })?;
        added += u64::from(!was_in);
    }
    Ok(added)
}

/// Removes members from a set, expired ones too. Returns the number of those that were in it.
pub fn remove(
    set: &SetKey,
    members: impl IntoIterator<Item = EntityId>,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<u64> {
    let before = state(set, writer)?;
    let mut removed = 0;
    for member in members {
        let was_in = writer.write(&member, |edit| {
            let cells = set::remove(edit.entity, edit.dot);
            Ok((cells, before.contains(edit.entity)))
        })?;
        removed += u64::from(was_in);
    }
    if before.stored() > 0 && state(set, writer)?.stored() == 0 {
        writer.write(&set.id(), |edit| {
            Ok((before.lifetimes().vacate((edit.dot, edit.time)), ()))
        })?;
    }
    Ok(removed)
}

/// Sets the deadline of a set that exists.
pub fn expire(
    set: &SetKey,
    expires_ms: Option<u64>,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<()> {
    let state = state(set, writer)?;
    let now_ms = writer.context.now_ms;
    writer.write(&set.id(), |edit| {
        let lifetimes = state.lifetimes();
        let stamp = (edit.dot, edit.time);
        let cells = lifetimes.expire(&state.in_use(), expires_ms.into(), now_ms, stamp);
        Ok((cells, ()))
    })
}

/// Removes all members of a set, or notes that it has too many for this commit.
pub fn clear(set: &SetKey, state: &SetState, writer: &mut CommandWriter<'_, '_>) -> Result<()> {
    // A set that was shrunk has one member left, so that one always fits.
    match state.stored() {
        0 => return Ok(()),
        1 => {}
        stored if writer.cleared_members + stored > MAX_CLEARED_MEMBERS => {
            writer.large_sets.insert(set.clone(), state.size());
            return Ok(());
        }
        stored => writer.cleared_members += stored,
    }
    let stored = limit(state.stored());
    let members = first_members(writer.batch.rows(), (set, None), None, stored)?;
    for some in members.chunks(MEMBERS_PER_CHECK) {
        if members.len() > 1 && writer.read_bytes >= MAX_CLEARED_BYTES {
            writer.large_sets.insert(set.clone(), state.size());
            break;
        }
        remove(set, some.iter().cloned(), writer)?;
    }
    Ok(())
}

/// Whether a command has deleted all sets that it had to.
#[derive(Debug)]
pub enum Progress {
    /// It has.
    Finished,
    /// Its writes are undone, and some members are removed instead. It must run again, with this
    /// cursor.
    Unfinished(Option<String>),
}

/// Ends a command that may have met sets that are too large for one commit. `cursor` is that of its
/// last run, and `deletes` says whether it deletes keys.
pub fn make_room(
    cursor: Option<&str>,
    deletes: bool,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Progress> {
    if writer.is_in_transaction || writer.large_sets.is_empty() {
        return refuse_large_sets(deletes, writer).map(|()| Progress::Finished);
    }
    writer.batch.roll_back();
    writer.written.clear();
    let large_sets = std::mem::take(&mut writer.large_sets);
    shrink(large_sets.into_keys(), cursor, writer).map(Progress::Unfinished)
}

/// Refuses a command that had to delete too many members, and cannot take several commits.
pub fn refuse_large_sets(deletes: bool, writer: &CommandWriter<'_, '_>) -> Result<()> {
    // A large set that has expired can wait for its clean-up. But a deletion must cancel it, or a
    // renewal on another node would bring it back.
    if writer.large_sets.values().any(|size| deletes || *size > 0) {
        let detail = format!(
            "a command in a transaction can delete sets of at most {MAX_CLEARED_MEMBERS} members \
             together; delete them outside of the transaction"
        );
        return Err(ServiceError::too_large(None, detail));
    }
    Ok(())
}

/// Removes as many members of `sets` as fit in a commit. The first member of each set stays, so
/// that the key keeps its type. `cursor` is the result of the step before.
fn shrink(
    sets: impl Iterator<Item = SetKey>,
    cursor: Option<&str>,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Option<String>> {
    let mut budget = limit(MAX_CLEARED_MEMBERS);
    let mut has_progressed = cursor.is_some();
    // The reads of the command itself were undone.
    writer.read_bytes = 0;
    for set in sets {
        let state = state(&set, writer)?;
        let after = cursor.filter(|cursor| cursor.starts_with(&set.prefix()));
        let members = first_members(writer.batch.rows(), (&set, None), after, budget)?;
        let first = first_members(writer.batch.rows(), (&set, Some(&state)), None, 1)?;
        for member in members {
            if !first.contains(&member) {
                writer.write(&member, |edit| Ok((set::remove(edit.entity, edit.dot), ())))?;
                has_progressed = true;
            }
            budget -= 1;
            if budget == 0 || writer.read_bytes >= MAX_CLEARED_BYTES {
                return Ok(Some(member.key().to_owned()));
            }
        }
    }
    let stuck = || ServiceError::internal("the stored size of a set does not match its members");
    has_progressed.then_some(None).ok_or_else(stuck)
}

fn limit(members: u64) -> usize {
    usize::try_from(members).unwrap_or(usize::MAX)
}
