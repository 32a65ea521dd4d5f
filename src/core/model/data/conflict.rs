//! Conflicts in the form that all collections share. Each collection finds its own in its cells.

use core::cmp::Reverse;
use std::collections::BTreeSet;

use grapevine_crdt::raw::{Cell, Dot, Rank, ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::short_hash;

/// So many of the 32 digits of an id name the value that lost.
const POSITION_DIGITS: usize = 24;

/// One write to a field, as users see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The value, in the shape in which the item shows it; null for a deletion.
    pub value: Json,
    /// True if the write deleted the field.
    pub deleted: bool,
    /// The replica id of the writer.
    pub replica: ReplicaId,
    /// The name of the access token that made the write.
    pub author: Option<String>,
    /// The time of the write.
    pub at: Timestamp,
}

/// A value that lost a merge although the winner's writer had not seen it, and the value that is
/// shown instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The id of the conflict in its item, the same on every node. It is lower-case hexadecimal.
    /// It names both values, so a person who chooses never replaces a value that came later.
    pub id: String,
    /// The position of the conflict in the list.
    pub position: ConflictPosition,
    /// The name of the field, as users see it.
    pub field: String,
    /// In a map: the names that lead from the field to a nested value.
    pub members: Vec<String>,
    /// The element of the field, if it has elements, such as the id of an entry in a list.
    pub element: Option<String>,
    /// The value that lost.
    pub lost: Version,
    /// The value that is shown. `None` if a removal in a map hides the other one.
    pub winner: Option<Version>,
}

/// The position of a conflict among those of its item: sorted by attribute, then the latest
/// write first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConflictPosition {
    /// The name under which the collection stores the value.
    pub attribute: String,
    /// The write that lost.
    pub order: Reverse<(Rank, Dot)>,
}

impl ConflictPosition {
    /// The position of `cell`, which lost in `attribute`.
    #[must_use]
    pub fn new(attribute: &str, cell: &Cell) -> Self {
        Self {
            attribute: attribute.to_owned(),
            order: Reverse((cell.rank, cell.dot)),
        }
    }

    /// Returns the [id](Conflict::id) of the conflict at this position, beside a `visible` value.
    #[must_use]
    pub fn id_beside(&self, visible: Option<&Version>) -> String {
        let value = visible.map_or(&Json::Null, |version| &version.value);
        let hash = format!("{:032x}", short_hash(value.to_string().as_bytes()));
        self.id() + &hash[POSITION_DIGITS..]
    }

    /// Returns true if `id` names the conflict at this position, beside any visible value.
    #[must_use]
    pub fn has_id(&self, id: &str) -> bool {
        id.starts_with(&self.id())
    }

    /// Returns the part of the [id](Conflict::id) that names the value that lost.
    #[must_use]
    pub fn id(&self) -> String {
        let (rank, dot) = self.order.0;
        let mut bytes = dot.replica.as_bytes().to_vec();
        bytes.extend_from_slice(&dot.seq.get().to_be_bytes());
        bytes.extend_from_slice(&rank.get().to_be_bytes());
        bytes.extend_from_slice(self.attribute.as_bytes());
        format!("{:032x}", short_hash(&bytes))[..POSITION_DIGITS].to_owned()
    }
}

/// Lists an offline edit once, although two nodes have applied it because a response was lost.
///
/// Both writes have the same value, and the *mark* of the edit in the lowest bits of their ranks.
/// The edit marker would show that too, but each node garbage-collects it at another time.
#[derive(Debug, Default)]
pub struct DuplicateFilter(BTreeSet<(String, u64, Vec<u8>)>);

impl DuplicateFilter {
    /// Returns false if an earlier call had the same edit. `value` returns the value that lost.
    pub fn is_first(
        &mut self,
        position: ConflictPosition,
        value: impl FnOnce() -> Vec<u8>,
    ) -> bool {
        let (rank, _) = position.order.0;
        let mark = rank.get() & u64::from(u16::MAX);
        // Nearly all online writes have zeros there. Two people who wrote the same are both listed.
        mark == 0 || self.0.insert((position.attribute, mark, value()))
    }
}

/// How to resolve a conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Settlement {
    /// Show the value that lost.
    Choose,
    /// Keep the value that is shown.
    Dismiss,
}
