//! The registry: the invitations of a cluster, and the keys that have joined with them.
//!
//! It is replicated data that only hubs write. `join` decides who may join, by a link or by a
//! bundle. `admin` creates invitations and locks leaves out. `scopes` changes their prefixes.
//!
//! Invariants: an entry counts only with a MAC under the hubs' key, so a new hubs' key ends all
//! entries. No entry has a secret. A revocation wins every merge. One hub never accepts too many
//! uses of an invitation, or two keys for one name. Hubs that are apart can, and then
//! [`RegistrySnapshot::conflicts`] reports it.
//!
//! This module must not know how a request has arrived.
//!
//! The uses of an invitation are the keys that name it. A revocation records their number, so a
//! later use on another hub is detected without a clock.

mod admin;
mod bundle_grant;
mod closing;
mod entry;
mod handle;
mod join;
mod joining_hubs;
mod late_joins;
mod node_token;
mod returning;
mod scopes;
mod snapshot;
mod writes;

pub use admin::{LockOut, RegistryError};
pub use bundle_grant::BundleGrant;
pub use entry::{InvitationEntry, InvitationId, InvitationTerms, KeyEntry, describe_entry};
pub use handle::{KeyState, Registry};
pub use scopes::{PrefixAddition, WritePrefixes};
pub use snapshot::{InvitationState, RegistrySnapshot};
