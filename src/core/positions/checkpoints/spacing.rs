//! Makes checkpoints rarer in a fleet, so that their bytes do not grow with it.
//!
//! A checkpoint names every member that has written, and goes to every leaf. So a hub waits longer
//! in proportion to the number of leaves. A leaf is one of many writers, and waits by the square.

/// Checkpoints cost about as much as with this many leaves.
const BASE_LEAVES: u64 = 5;

/// The size of the fleet, and the role of this node in it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Spacing {
    pub(super) leaves: u64,
    pub(super) is_leaf: bool,
}

impl Spacing {
    /// Scales the time, or the number of writes, between two checkpoints.
    pub(super) fn scale(self, distance: u64) -> u64 {
        let factor = (self.leaves / BASE_LEAVES).max(1);
        let writers = if self.is_leaf { factor } else { 1 };
        distance.saturating_mul(factor).saturating_mul(writers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_are_rarer_only_with_many_leaves() {
        let seconds = |leaves| [false, true].map(|is_leaf| Spacing { leaves, is_leaf }.scale(10));
        assert_eq!(seconds(0), [10, 10]);
        assert_eq!(seconds(9), [10, 10]);
        assert_eq!(seconds(200), [400, 16_000]);
    }
}
