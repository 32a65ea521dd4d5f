//! The routine change of the cluster secret. These types have only fingerprints, never a secret.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request for the next round of a change of the cluster secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotationBody {
    /// The `old` of an earlier response. If no hub accepts that secret any more, the request
    /// reports success, and begins no further change.
    pub old: Option<String>,
}

/// The progress of a change of the cluster secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RotationProgress {
    /// The fingerprint of the old secret; null if the change could not begin yet.
    pub old: Option<String>,
    /// The fingerprint of the new secret; null if the change could not begin yet.
    pub new: Option<String>,
    /// The rounds that all hubs are known to have completed. After 1, they accept the new secret.
    /// After 2, they send with it. After 3, they refuse the old one, and the change is complete.
    #[schema(maximum = 3)]
    pub completed_rounds: u8,
    /// The names of all hubs.
    pub hubs: Vec<String>,
    /// The hubs for which the next round waits.
    pub blocked_by: Vec<RotationBlocker>,
}

impl RotationProgress {
    /// The number of rounds of a complete change.
    pub const ROUNDS: u8 = 3;
}

/// A hub for which a change of the cluster secret waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RotationBlocker {
    /// The name of the hub.
    pub name: String,
    /// The problem, and how to solve it.
    pub reason: String,
}
