//! The fitness of a hub says how well it can store the writes of a leaf, and pass them on.
//!
//! Invariant: all leaves order the hubs in the same way, and none moves to a hub that is less fit.
//! So while the fitness of the hubs stays the same, no leaf returns to a hub that it has left.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The fitness of a hub. A greater value is better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HubFitness {
    /// Its disk is full, hangs or fails.
    CannotStore,
    /// It reaches at most half of the hubs.
    Minority {
        /// The number of hubs that it reaches, itself included.
        hubs: usize,
        /// The greatest store id among them. If two sides of a network partition have the same
        /// size, all leaves choose the same one, and so still get each other's writes.
        tie_breaker: Option<Uuid>,
    },
    /// It stores writes, and reaches most hubs.
    #[default]
    Fit,
}

impl HubFitness {
    /// The fitness of a hub that does not know its cluster yet.
    pub const UNMET: Self = Self::Minority {
        hubs: 0,
        tie_breaker: None,
    };

    /// Returns the problem, as words that follow the name of the hub.
    #[must_use]
    pub const fn problem(self) -> Option<&'static str> {
        match self {
            Self::CannotStore => Some("cannot store writes"),
            Self::Minority { .. } => Some("cannot pass writes on to most hubs"),
            Self::Fit => None,
        }
    }
}
