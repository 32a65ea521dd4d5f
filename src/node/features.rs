//! Connects the features to the node. Apart from the public methods of a feature, only
//! this folder depends on Cargo features.
//!
//! A node uses the features that were compiled in and that [`NodeConfig::features`] names. `checks`
//! finds them, `running` starts and stops them, and `routes` adds their HTTP routes. `contacts` has
//! the details of the address book, and `redis` has the threads of the Redis server.

#![cfg_attr(
    not(all(
        feature = "carddav",
        feature = "redis",
        feature = "lease",
        feature = "web"
    )),
    allow(
        unused,
        clippy::pedantic,
        reason = "without a feature, some arguments and steps are not needed"
    )
)]

mod checks;
mod conflicts;
#[cfg(feature = "contacts")]
mod contacts;
#[cfg(feature = "redis")]
mod redis;
mod routes;
mod running;

pub use checks::BUILT_FEATURES;
pub(crate) use checks::{check_layout, select};
pub(crate) use conflicts::contact_has_conflicts;
pub(crate) use routes::missing_features;
pub use running::store_hooks;
pub(crate) use running::{RunningFeatures, StartingFeatures, add_hooks};
