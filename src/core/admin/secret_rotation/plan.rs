//! Reads the progress of a rotation from the states of the hubs.

use grapevine_secret::{Rotation, RotationState};

/// Returns the rotation to continue. Two admins can begin with different new secrets. Every hub
/// then chooses the same: the one that some hub sends with, or else the lowest fingerprint.
pub(super) fn current_rotation(states: impl Iterator<Item = RotationState>) -> Option<Rotation> {
    let candidates = states.filter_map(|state| match state {
        RotationState::SendsNew(rotation) => Some((0, rotation)),
        RotationState::AcceptsNew(rotation) => Some((1, rotation)),
        RotationState::Idle(_) => None,
    });
    candidates.min().map(|(_, rotation)| rotation)
}

/// Returns the number of rounds that a hub has completed; `None` if it has other secrets.
pub(super) fn completed_rounds(state: RotationState, rotation: Rotation) -> Option<u8> {
    match state {
        RotationState::Idle(secret) if secret == rotation.old => Some(0),
        RotationState::Idle(secret) => (secret == rotation.new).then_some(3),
        RotationState::AcceptsNew(its) if its == rotation => Some(1),
        RotationState::AcceptsNew(its) => (its.old == rotation.old).then_some(0),
        RotationState::SendsNew(its) => (its == rotation).then_some(2),
    }
}

/// Returns true if a hub accepts the secret with this fingerprint.
pub(super) fn accepts(state: RotationState, fingerprint: &str) -> bool {
    let secrets = match state {
        RotationState::Idle(secret) => [secret; 2],
        RotationState::AcceptsNew(its) | RotationState::SendsNew(its) => [its.old, its.new],
    };
    secrets
        .iter()
        .any(|secret| secret.to_string() == fingerprint)
}
