//! Fencing tokens: each holder of a lease gets a greater one than all holders before.

use std::fmt;

use grapevine_model::TOKEN_LIMIT;
use serde::{Deserialize, Serialize};

/// A fencing token: a number that is greater for every new holder of a lease. It fits into a JSON
/// number exactly.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct FencingToken(pub(crate) u64);

impl FencingToken {
    /// The token with this number.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the token as a number. A later holder has a greater one.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the token floor for a new ensemble, if `self` is the last known token of the old
    /// one. The old ensemble may have given out more tokens, so this adds a margin. Returns `None`
    /// if too few tokens would be left for the new ensemble.
    pub(crate) fn after_ensemble(self) -> Option<Self> {
        let token = self.0.saturating_add(TOKENS_PER_ENSEMBLE);
        (token <= TOKEN_LIMIT - TOKENS_PER_ENSEMBLE).then_some(Self(token))
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The voters normally raise their tokens above the fence of a lease. They refuse that for a fence
/// of this value or more, because the remaining tokens are reserved for later ensembles. Such a
/// fence "leaves no room".
pub(crate) const FENCE_LIMIT: u64 = TOKEN_LIMIT - (TOKENS_PER_ENSEMBLE << 8);

/// How many tokens a new ensemble leaves out: enough for 34 years with 1,000 holders a second.
const TOKENS_PER_ENSEMBLE: u64 = 1 << 40;

/// More tokens than an ensemble can give out in a millisecond. The tokens from [`FENCE_LIMIT`] on
/// last for 80 years at this rate.
pub(crate) const MAX_TOKENS_PER_MS: i128 = 100;

/// The number of extra tokens that a restore skips. It covers 15 commands with `--anew` after the
/// backup, because each of them skips `TOKENS_PER_ENSEMBLE`.
pub(crate) const TOKENS_PER_RESTORE: u64 = 15 * TOKENS_PER_ENSEMBLE;
