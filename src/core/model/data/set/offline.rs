//! Additions and removals that clients made offline.
//!
//! An addition joins the set that its node has when the edit arrives, and expires with it.

use std::sync::Arc;

use grapevine_crdt::raw::{
    FieldCell, FieldKey, GenerationId, OfflineWrite, Rank, Value as CellValue,
};

use super::{MEMBER, SetKey, stored};
use crate::{
    EditOutcome, MergeContext, Mutation, OfflineEdit, OfflineOperation, offline_edit::apply_once,
};

/// An offline edit of a set.
#[derive(Debug)]
enum Operation {
    /// Adds the member, whose entity holds these bytes.
    Add(Vec<u8>),
    Remove,
}

/// Returns the operation that adds `member` to `set`.
#[must_use]
pub fn offline_addition(set: &SetKey, member: &[u8]) -> Arc<dyn OfflineOperation> {
    Arc::new(Operation::Add(stored(set, member)))
}

/// Returns the operation that removes a member.
#[must_use]
pub fn offline_removal() -> Arc<dyn OfflineOperation> {
    Arc::new(Operation::Remove)
}

impl OfflineOperation for Operation {
    fn decide(
        &self,
        edit: &OfflineEdit,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Mutation, EditOutcome) {
        let field = FieldKey::Attribute(MEMBER.into());
        let dot = context.dot;
        apply_once(
            offline,
            FieldKey::Attribute(edit.marker().into()),
            dot,
            || {
                let observation = edit.observation(context.own);
                let stored = context.entity.field(&field);
                let cells = context.entity.cells_of(&field);
                let additions = cells.filter(|cell| cell.bytes().is_some());
                let unobserved = additions
                    .map(|cell| cell.dot)
                    .filter(|dot| !observation.covers(*dot))
                    // Additions without a version would pile up. The new one keeps the member.
                    .take(match self {
                        Self::Add(_) => grapevine_crdt::raw::MAX_CONFLICTS,
                        Self::Remove => usize::MAX,
                    });
                let seen = stored.map_or_default(|field| field.seen_except(unobserved));
                let (rank, value) = match self {
                    Self::Add(bytes) => {
                        let generation = GenerationId::new(dot, context.time);
                        // The additions that the client had read may be replaced here.
                        let observed = context
                            .entity
                            .cells_of(&field)
                            .filter(|cell| observation.covers(cell.dot))
                            .map(|cell| cell.rank)
                            .fold(Rank::at(observation.time()), Rank::max);
                        let offline = OfflineWrite {
                            observed,
                            ..*offline
                        };
                        (offline.rank(&field), generation.value(bytes.clone()))
                    }
                    // A tombstone cannot cancel an addition that arrives later.
                    Self::Remove if edit.lacks_read_writes(context.entity, context.vector) => {
                        return (Vec::new(), EditOutcome::Behind);
                    }
                    Self::Remove if !context.entity.is_visible() => {
                        return (Vec::new(), EditOutcome::AlreadyThere);
                    }
                    Self::Remove if observation.is_empty() => {
                        return (Vec::new(), EditOutcome::without_version());
                    }
                    Self::Remove => (Rank::default(), CellValue::Tombstone),
                };
                let cell = FieldCell::new(field, rank, dot, seen, value);
                (vec![cell], EditOutcome::Applied(Vec::new()))
            },
        )
    }
}
