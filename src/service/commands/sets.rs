//! Changes of sets.

use grapevine_api::SetChange;
use grapevine_model::set::{self, SetKey};
use serde::{Deserialize, Serialize};

use super::{Reply, Writer};
use crate::ServiceError;

/// A change of a set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SetCommand {
    /// Adds members.
    Add(SetKey, Vec<Vec<u8>>),
    /// Removes members.
    Remove(SetKey, Vec<Vec<u8>>),
}

impl SetCommand {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Add(..) => "sets add",
            Self::Remove(..) => "sets remove",
        }
    }

    pub(super) fn run(self, writer: &mut Writer<'_, '_, '_, '_>) -> Result<Reply, ServiceError> {
        let (adds, key, members) = match self {
            Self::Add(key, members) => (true, key, members),
            Self::Remove(key, members) => (false, key, members),
        };
        let changed = change(&key, &members, adds, writer)?;
        let key = key.text().to_owned();
        Ok(Reply::Set(SetChange { key, changed }))
    }
}

/// Adds members to a set, or removes them. Returns the number of members that were not in the set
/// before, or that are not any more.
pub(super) fn change(
    set: &SetKey,
    members: &[impl AsRef<[u8]>],
    adds: bool,
    writer: &mut Writer<'_, '_, '_, '_>,
) -> Result<u64, ServiceError> {
    let mut changed = 0;
    for member in members {
        let member = member.as_ref();
        let was_in = writer.write(&set.member_id(member), |edit| {
            let (entity, dot, time) = (edit.entity, edit.dot, edit.time);
            let cells = if adds {
                set::add(set, member, entity, dot, time)
            } else {
                set::remove(entity, dot)
            };
            Ok((cells, entity.is_visible()))
        })?;
        changed += u64::from(was_in != adds);
    }
    Ok(changed)
}
