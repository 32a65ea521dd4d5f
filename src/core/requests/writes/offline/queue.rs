//! Keeps the edits of each entity in their order, also if a transaction must be sent again.
//!
//! A transaction that waits for quota, or for an earlier edit, makes the later edits of all its
//! entities wait too (invariant 38). So a unit that depends on a transaction runs in a later round
//! than the transaction. A request without transactions has one round.

use std::collections::{BTreeMap, VecDeque};

use grapevine_data::{Reply, ServiceError, Write, WriteList};
use grapevine_model::{Collection, EditOutcome, EntityId};

/// The entity of one edit, and the index of its result.
pub(super) struct EditTarget {
    pub(super) index: usize,
    pub(super) id: EntityId,
    pub(super) is_version_trusted: bool,
}

/// The *units* of a request that have not run: its transactions, and its edits without a
/// transaction.
#[derive(Default)]
pub(super) struct UnitQueue {
    units: VecDeque<(Vec<EditTarget>, Write)>,
    /// The entities with an edit that the client must send again.
    refusals: BTreeMap<EntityId, ServiceError>,
}

impl UnitQueue {
    pub(super) fn push(&mut self, targets: Vec<EditTarget>, write: Write) {
        self.units.push_back((targets, write));
    }

    /// Takes the units that can run without the results of each other.
    pub(super) fn next_round(&mut self) -> Option<(Vec<Vec<EditTarget>>, WriteList)> {
        let mut is_in_transaction = BTreeMap::<&EntityId, bool>::new();
        let count = self
            .units
            .iter()
            .take_while(|(targets, write)| {
                let is_independent = ordered_entities(targets)
                    .filter_map(|id| is_in_transaction.get(id).copied())
                    .all(|follows_transaction| {
                        !follows_transaction && !write.is_edit_transaction()
                    });
                is_in_transaction
                    .extend(ordered_entities(targets).map(|id| (id, write.is_edit_transaction())));
                is_independent
            })
            .count();
        let round = self.units.drain(..count).map(|(targets, write)| {
            let refusal = ordered_entities(&targets).find_map(|id| self.refusals.get(id).cloned());
            (targets, refusal.map_or(Ok(write), Err))
        });
        (count > 0).then(|| round.unzip())
    }

    /// Records the reply to a unit, for the later rounds.
    pub(super) fn note_reply(
        &mut self,
        targets: &[EditTarget],
        reply: &Result<Reply, ServiceError>,
    ) {
        let behind = || ServiceError::EditTransactionRefused(Box::new(EditOutcome::Behind));
        let refusal = match reply {
            Err(error @ ServiceError::QuotaExceeded { .. }) => error.clone(),
            Err(ServiceError::EditTransactionRefused(outcome))
                if **outcome == EditOutcome::Behind =>
            {
                behind()
            }
            Ok(Reply::Merged {
                outcome: EditOutcome::Behind,
                ..
            }) => behind(),
            _ => return,
        };
        self.refusals
            .extend(ordered_entities(targets).map(|id| (id.clone(), refusal.clone())));
    }
}

/// Leaves out counters, because counts have the same sum in any order.
fn ordered_entities(targets: &[EditTarget]) -> impl Iterator<Item = &EntityId> {
    let ids = targets.iter().map(|target| &target.id);
    ids.filter(|id| id.collection() != Collection::Counters)
}
