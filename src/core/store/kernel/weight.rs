//! Estimates the size of an operation in the write-ahead log.

use grapevine_crdt::raw::{FieldCell, Value};
use grapevine_model::{Claim, EntityCells, Op, Transition};

const CELL_BYTES: usize = 64;
const DOT_BYTES: usize = 24;

/// Returns the approximate size of an operation in the write-ahead log, in bytes.
pub(super) fn op_bytes(op: &Op) -> usize {
    claim_bytes(&op.claim) + op.entities.iter().map(entity_bytes).sum::<usize>()
}

fn claim_bytes(claim: &Claim) -> usize {
    match claim {
        Claim::Nothing | Claim::Repair | Claim::Restore | Claim::Index(_) => 0,
        Claim::Absorb { vector, frontier }
        | Claim::Transition(Transition::Complete { vector, frontier }) => {
            (vector.len() + frontier.vector.len()) * DOT_BYTES
        }
        Claim::Advance { .. } | Claim::Transition(_) => DOT_BYTES,
        Claim::Collect { stable, ids } => {
            stable.len() * DOT_BYTES + ids.iter().map(|id| id.key().len()).sum::<usize>()
        }
        Claim::Rejoin(rejoin) => {
            let entries = rejoin.stored.iter();
            let entries = entries.map(|(id, dots)| id.key().len() + dots.len() * DOT_BYTES);
            let vectors = rejoin.vector.len() + rejoin.frontier.vector.len();
            vectors * DOT_BYTES + entries.sum::<usize>()
        }
    }
}

fn entity_bytes(entity: &EntityCells) -> usize {
    let cells = entity.cells.iter().map(|FieldCell { cell, .. }| {
        let value = match &cell.value {
            Value::Bytes(_) | Value::Part(_) => cell.value.size(),
            Value::Dots(dots) => dots.len() * DOT_BYTES,
            Value::Tombstone => 0,
        };
        CELL_BYTES + cell.seen.len() * DOT_BYTES + value
    });
    entity.id.key().len() + cells.sum::<usize>()
}
