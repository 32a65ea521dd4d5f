//! The rules that keep garbage collection and rejoins safe. Each has a name.

macro_rules! rules {
    ($visibility:vis) => {
        /// Which rules are followed. Nodes follow all of them. Simulations turn one off to show why
        /// it is needed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(
            clippy::struct_excessive_bools,
            reason = "each rule is switched on its own"
        )]
        pub struct Rules {
            /// Nothing is collected before our vector includes the newest report of every member in
            /// full.
            $visibility covers_reports: bool,
            /// Nothing is collected before every member has reported its vectors, including those
            /// that are away.
            $visibility waits_for_absent: bool,
            /// Data that arrived after the member list was read is not collected.
            $visibility reads_the_member_list: bool,
            /// A newer report replaces the older one, and a reconnect forgets all earlier reports.
            $visibility replaces_reports: bool,
            /// After an eviction, a report counts only if its origin had settled with the eviction.
            $visibility waits_for_settled: bool,
            /// A push is stored before the writes in front of it only if it depends on none of them.
            $visibility checks_early_pushes: bool,
            /// No pages are exchanged with a peer that is behind the GC frontier.
            $visibility checks_frontier_of_pulls: bool,
            /// No push is accepted from a peer that is behind the GC frontier.
            $visibility checks_frontier_of_pushes: bool,
            /// An evicted store rejoins before it exchanges deltas, whatever peer it meets first.
            $visibility rejoins_evicted: bool,
            /// Two evicted stores do not exchange deltas either, whichever members evicted them.
            $visibility keeps_evicted_apart: bool,
        }
    };
}

// Only tests can switch a rule off.
#[cfg(feature = "testing")]
rules!(pub);
#[cfg(not(feature = "testing"))]
rules!(pub(crate));

impl Default for Rules {
    fn default() -> Self {
        Self {
            covers_reports: true,
            waits_for_absent: true,
            reads_the_member_list: true,
            replaces_reports: true,
            waits_for_settled: true,
            checks_early_pushes: true,
            checks_frontier_of_pulls: true,
            checks_frontier_of_pushes: true,
            rejoins_evicted: true,
            keeps_evicted_apart: true,
        }
    }
}
