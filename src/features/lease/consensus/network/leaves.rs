//! The calls about leases that a hub accepts from a leaf with a key (invariant 42).
//!
//! A leaf may do as much as a client with the role `write`. It takes no part in Raft, and changes
//! no voters.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;

use super::messages::{LeaderCommand, LeaseCall};
use crate::{Leasing, membership::ensemble::Ensembles};

impl Leasing {
    /// Returns the call to run for `leaf`, or `None` if it is refused.
    pub(crate) async fn admit_call(&self, leaf: ReplicaId, call: LeaseCall) -> Option<LeaseCall> {
        match call {
            // An invented ensemble would stop the real one.
            LeaseCall::Exchange(..) => {
                Some(LeaseCall::Exchange(Ensembles::default(), BTreeMap::new()))
            }
            LeaseCall::Data(_) => Some(call),
            LeaseCall::LeaderCommand {
                ensembles,
                command,
                may_relay,
            } => Some(LeaseCall::LeaderCommand {
                ensembles,
                command: self.admit_command(leaf, command).await?,
                may_relay,
            }),
            LeaseCall::Fences
            | LeaseCall::Accept(_)
            | LeaseCall::Prepare(..)
            | LeaseCall::Join { .. }
            | LeaseCall::Raft { .. }
            | LeaseCall::Proposals
            | LeaseCall::Members
            | LeaseCall::RecordFloor => None,
        }
    }

    async fn admit_command(
        &self,
        leaf: ReplicaId,
        mut command: LeaderCommand,
    ) -> Option<LeaderCommand> {
        let data = self.0.data.get()?;
        match &mut command {
            LeaderCommand::Acquire { acquisition, .. } => {
                acquisition.fence = data.verify_acquisition(acquisition)?;
            }
            LeaderCommand::Release { name, session, .. } => {
                let previous = self.0.participant.voter()?.last_release(name);
                *session = data.verify_release(leaf, session, previous).await?;
            }
            LeaderCommand::Renew { .. }
            | LeaderCommand::LastRelease { .. }
            | LeaderCommand::Observe { .. }
            | LeaderCommand::List { .. } => {}
            LeaderCommand::Reconfigure { .. } | LeaderCommand::TakeOver(_) => return None,
        }
        Some(command)
    }
}
