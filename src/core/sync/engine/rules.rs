//! The rules that keep garbage collection, rejoins and moves of partitions safe. Each has a name.
//!
//! `docs/design/terms.md` explains their words, and `docs/design/invariants.md` has their numbers.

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
            /// After an eviction, a report counts only if its origin had applied all that it had
            /// received from the evicted member.
            $visibility waits_for_settled: bool,
            /// A leaf collects only if its vector includes the report of its hub.
            $visibility covers_hub: bool,
            /// A leaf collects only if it has the member list that its hub used.
            $visibility compares_members: bool,
            /// A push is stored before the writes in front of it only if it depends on none of
            /// them.
            $visibility checks_early_pushes: bool,
            /// No pages are exchanged with a peer that is behind the GC frontier.
            $visibility checks_frontier_of_pulls: bool,
            /// No push is accepted from a peer that is behind the GC frontier.
            $visibility checks_frontier_of_pushes: bool,
            /// An evicted store rejoins before it exchanges deltas, whatever peer it meets first.
            $visibility rejoins_evicted: bool,
            /// Two evicted stores do not exchange deltas either, whichever members evicted them.
            $visibility keeps_evicted_apart: bool,
            /// Only a present partition is the source of a bootstrap (invariant 13).
            $visibility serves_whole_partitions: bool,
            /// User data is exchanged only under the same layout (invariant 14).
            $visibility compares_layouts: bool,
            /// A release needs the confirmation of every owner (invariant 15).
            $visibility waits_for_confirmations: bool,
            /// A confirmation includes unclaimed cells (invariant 16).
            $visibility confirms_unclaimed: bool,
            /// The store releases only the confirmed state, under the same layout (invariant 17).
            $visibility rechecks_releases: bool,
            /// An incarnation does not bootstrap a partition that it has released (invariant 18).
            $visibility renews_incarnation: bool,
            /// Nothing is collected before all members have our layout, and all owners the
            /// partition (invariant 19).
            $visibility waits_for_owners: bool,
            /// An evicted store serves no bootstrap, confirms nothing and releases nothing
            /// (invariant 20).
            $visibility excludes_evicted_replicas: bool,
            /// A bootstrap or a rejoin waits for the horizon of its source (invariant 21).
            $visibility waits_for_horizon: bool,
            /// A barrier uses only reports that were made after it began.
            $visibility waits_for_poll: bool,
            /// A report with unclaimed cells counts only if this node has the same ones.
            $visibility compares_unclaimed: bool,
            /// A copy of a damaged counter that has come too early is tried again.
            $visibility retains_copies: bool,
            /// Pulls and rejoins store no counter before its idempotency records.
            $visibility withholds_counters: bool,
            /// The next pass of a pull fetches the counters that were dropped, because too many
            /// waited for their records.
            $visibility refetches_counters: bool,
            /// Of the system's data, a hub takes only a leaf's own entries (invariant 42).
            $visibility restricts_leaves: bool,
            /// Of user data, a hub takes only a scoped leaf's own writes, in its write prefixes.
            $visibility restricts_uploads: bool,
            /// A hub claims the writes of a scoped leaf only in a clean partition.
            $visibility claims_when_clean: bool,
            /// Garbage collection waits for a scoped leaf, for the writers that it sees.
            $visibility waits_for_scoped_leaves: bool,
            /// A scoped leaf gives up writes of other nodes only if no hub has them any more.
            $visibility waits_for_lost_writes: bool,
        }
    };
}

// A release build cannot switch a rule off. A Cargo feature could ensure that too, but then the
// tests would compile this crate again, and all crates above it.
#[cfg(debug_assertions)]
rules!(pub);
#[cfg(not(debug_assertions))]
rules!(pub(crate));

impl Default for Rules {
    fn default() -> Self {
        Self {
            covers_reports: true,
            waits_for_absent: true,
            reads_the_member_list: true,
            replaces_reports: true,
            waits_for_settled: true,
            covers_hub: true,
            compares_members: true,
            checks_early_pushes: true,
            checks_frontier_of_pulls: true,
            checks_frontier_of_pushes: true,
            rejoins_evicted: true,
            keeps_evicted_apart: true,
            serves_whole_partitions: true,
            compares_layouts: true,
            waits_for_confirmations: true,
            confirms_unclaimed: true,
            rechecks_releases: true,
            renews_incarnation: true,
            waits_for_owners: true,
            excludes_evicted_replicas: true,
            waits_for_horizon: true,
            waits_for_poll: true,
            compares_unclaimed: true,
            retains_copies: true,
            withholds_counters: true,
            refetches_counters: true,
            restricts_leaves: true,
            restricts_uploads: true,
            claims_when_clean: true,
            waits_for_scoped_leaves: true,
            waits_for_lost_writes: true,
        }
    }
}
