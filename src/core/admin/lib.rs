//! The operations of admins. Each subject is a type, with the parts that it needs.
//!
//! * Access: `tokens`, `users`, `invitations`, `schemas` and `secret_rotation`.
//! * The cluster: `cluster` shows and changes the members, and `rebalance` the layout.
//! * Copies of the data: `backups`, `bundles`, `recovery` and `metadata`.
//! * Jobs that change many keys: `purge`, `prune_files` and `unbind`. They share `job`.

mod backups;
mod bundles;
mod cluster;
mod health;
mod invitation_terms;
mod invitations;
mod job;
mod leaf_bundles;
mod metadata;
mod prune_files;
mod purge;
mod rebalance;
mod recovery;
mod schemas;
mod scopes;
mod secret_rotation;
mod token_rights;
mod tokens;
mod unbind;
mod users;

pub use backups::Backups;
pub use bundles::{BundleImport, Bundles};
pub use cluster::{ClusterAdmin, Convergence};
pub use health::{HealthCheck, NodeHealth, log_level, set_log_level};
pub use invitations::Invitations;
pub use job::Jobs;
pub use metadata::{DumpMetadata, MetadataItem};
pub use prune_files::UnusedFiles;
pub use purge::Purges;
pub use rebalance::Layouts;
pub use recovery::{Recoveries, Recovery};
pub use schemas::SchemaAdmin;
pub use secret_rotation::coordinator::SecretRotation;
pub use token_rights::grant_draft;
pub use tokens::Tokens;
pub use unbind::Unbinding;
pub use users::UserRules;
