//! Invariant 3: data and vector change together, in one row of the write-ahead log, and the index,
//! the digest and the count of unclaimed cells follow from them.

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{Claim, LeafScope, PartitionId, RejoinKind, Transition};
use grapevine_store::WalEntry;

use super::{Observation, to_check};
use crate::{reference::partition_contents::PartitionContents, world::World};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    for (number, partition) in to_check(world, observed) {
        let node = &world.nodes[number];
        let at = |what: String| format!("node {number}, partition {partition}: {what}");
        let state = node.state.partition(partition);
        let contents = PartitionContents::from_rows(&node.rows, partition);
        contents.check_state(state).map_err(at)?;
        if let Observation::Published { before, commit, .. } = observed {
            let vector = &before.state.partition(partition).vector;
            let mut claimed = claim(partition, vector.clone(), commit, &state.vector);
            // The dots of a rejoin depend on the held cells.
            for replica in issuers(commit) {
                claimed.advance(replica, state.vector.get(replica));
            }
            if claimed != state.vector {
                return Err(at(format!("{:?} instead of {claimed:?}", state.vector)));
            }
        }
    }
    Ok(())
}

fn issuers(commit: &WalEntry) -> impl Iterator<Item = ReplicaId> {
    commit.ops.iter().filter_map(|op| match &op.claim {
        Claim::Rejoin(rejoin) => rejoin.rewrite.map(|rewrite| rewrite.replica),
        Claim::Nothing
        | Claim::Advance { .. }
        | Claim::Absorb { .. }
        | Claim::Repair
        | Claim::Restore
        | Claim::Index(_)
        | Claim::Collect { .. }
        | Claim::Transition(_) => None,
    })
}

/// Returns the vector after a commit, from the claims of the commit alone. Only a reset needs the
/// real vector `after`, because it may stay below its claim.
fn claim(
    partition: PartitionId,
    mut vector: VersionVector,
    commit: &WalEntry,
    after: &VersionVector,
) -> VersionVector {
    for op in commit.ops.iter().filter(|op| op.partition == partition) {
        match &op.claim {
            Claim::Advance { replica, upto, .. } => vector.advance(*replica, *upto),
            Claim::Absorb {
                vector: claimed, ..
            }
            | Claim::Transition(Transition::Complete {
                vector: claimed, ..
            }) => vector.join(claimed),
            Claim::Rejoin(rejoin) => match rejoin.kind {
                RejoinKind::Merge => vector.join(&rejoin.vector),
                RejoinKind::OnBehalf => {}
                RejoinKind::ResetPage(..) => {
                    vector.advance(LeafScope::MARK, after.get(LeafScope::MARK));
                }
                RejoinKind::Reset(leaf) | RejoinKind::ResetEnd(leaf) => {
                    let is_own = |replica| leaf.may_be_ahead(partition, replica);
                    vector = vector
                        .iter()
                        .filter(|(replica, _)| is_own(*replica))
                        .collect();
                    vector.join(&rejoin.vector.meet(after));
                }
            },
            Claim::Transition(Transition::Release(_)) => vector = VersionVector::default(),
            Claim::Nothing
            | Claim::Repair
            | Claim::Restore
            | Claim::Index(_)
            | Claim::Collect { .. }
            | Claim::Transition(_) => {}
        }
    }
    vector
}

#[test]
fn the_check_finds_an_incomplete_commit() {
    super::fault_test::assert_finds(
        super::Invariant::Together,
        crate::world::fault::Fault::TearsCommits,
    );
}
