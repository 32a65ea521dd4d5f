//! Deliberate faults. They prove that the checks find them.

use grapevine_sync::engine::Rules;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Every page of a pull claims its vector.
    ClaimsEarly,
    /// Pages do not say that the partition changed between them.
    HidesChangeCounts,
    /// A restarted node goes on from an old copy of its disk under its old replica id.
    ReusesIncarnation,
    /// Sometimes the state of a commit is published without its rows.
    TearsCommits,
    /// A page leaves out the cells that the server has not claimed.
    OmitsUnclaimed,
    /// A hub sends no expired idempotency record to a leaf.
    OmitsExpiredRecords,
    /// Each page of a pull has all counters, although their idempotency records may follow.
    SendsCountersEarly,
    /// A node collects although it lacks unclaimed cells of a member.
    CollectsWithoutUnclaimed,
    /// A node merges the copy of a damaged counter although it has new counts.
    MergesEarlyCopies,
    /// A node tries only the newest copy of a damaged counter.
    DiscardsEarlyCopies,
    /// Pulls and rejoins store each counter when it arrives.
    StoresCountersAtOnce,
    /// A pull does not fetch the counters again that had no space to wait.
    ForgetsDroppedCounters,
    /// Cells of a peer overwrite the held ones.
    Overwrites,
    /// A deletion on the member list counts before the write has completely arrived.
    CountsWhatIsNotWhole,
    /// A node imports bundles by or for an evicted node.
    ImportsFromTheEvicted,
    /// A node imports a bundle that depends on writes which the node lacks.
    ImportsWithoutTheBase,
    /// A node does not compare its digests with those in a bundle.
    IgnoresBundleDigests,
    /// After its return, a site trusts the partitions that it cannot compare.
    SendsDeltasAfterReturn,
    /// A restart forgets the partitions that the next bundles must have whole.
    ForgetsBundleRepairs,
    /// Writes are acknowledged before they are durable.
    AcksEarly,
    /// A restarted node forgets the high-water mark of its clock.
    ForgetsClock,
    /// Sometimes an entity is lost between the network and the writer.
    LosesEntities,
    /// A node collects what every member has, whatever else the members hold.
    CollectsWhatAllHave,
    /// A node does not wait for members that have reported nothing.
    CollectsWithoutTheAbsent,
    /// A node also collects what arrived after it read the member list.
    CollectsBeforeReading,
    /// A node applies a record that depends on writes which the node lacks.
    TakesWithoutTheRest,
    /// A peer's new report is merged with its old one and does not replace it.
    JoinsReports,
    /// After an eviction, a node uses a report whose origin had not read of the eviction.
    TrustsUnsettledReports,
    /// A leaf collects although it lacks writes that its hub had.
    CollectsBehindTheHub,
    /// A leaf collects although it knows members for which its hub has not waited.
    CollectsWithOtherMembers,
    /// A node shows a pushed write before the earlier writes to its entity.
    ShowsPushesTooEarly,
    /// A node gives up a page that takes long, although its bytes keep arriving.
    CountsDuration,
    /// A node sends pages to, and accepts pages from, a peer below the GC frontier.
    PullsBelowTheFrontier,
    /// A node accepts pushes from a peer below the GC frontier.
    PushesBelowTheFrontier,
    /// An evicted node syncs without a rejoin.
    ReturnsAsAnybody,
    /// Evicted nodes sync with each other.
    MeetsAmongTheEvicted,
    /// A leaf stays with any hub that responds.
    IgnoresFitness,
    /// Two sides with the same number of hubs are equally fit.
    BreaksNoTies,
    /// A node sends a damaged entity to its peers.
    ServesDamage,
    /// A leaf evicts silent members.
    EvictsAsLeaf,
    /// A hub evicts silent members although it reaches no majority of the hubs.
    EvictsInMinority,
    /// A leaf has a vote, like a hub.
    CountsLeaves,
    /// An ephemeral node is treated like any other hub.
    IgnoresEphemeral,
    /// The clock sample of a connected peer expires.
    ExpiresLiveClocks,
    /// A node deletes by the age that its wall clock shows.
    AgesByWallClock,
    /// A node takes its wall clock for confirmed when it starts.
    TrustsClockAtStart,
    /// Confirmed time stands still while no hub agrees.
    IgnoresRunningTime,
    /// A write of a client gets the time of a wall clock that has fallen back.
    WritesInThePast,
    /// A restart resets the measured silence of members.
    ForgetsSilence,
    /// Silence counts while the observer is in a minority.
    CountsSilenceInMinority,
    /// A rejoin keeps what the other side has dropped.
    RejoinsWithoutDropping,
    /// A rejoin writes no edit again.
    RejoinsWithoutIssuing,
    /// A rejoin takes no edit for older than the GC frontier.
    IgnoresLateEdits,
    /// A rejoin raises old edits above the GC frontier, and no hold keeps that down.
    RaisesLateEdits,
    /// A machine that went back to a snapshot writes on under its old incarnation although the
    /// clock leapt.
    IgnoresLeaps,
    /// A node that creates an entity of which it holds nothing writes no clearing.
    MakesWithoutClearing,
    /// A request with a key counts each time it arrives.
    CountsRetries,
    /// A reset subtracts a little more than it has seen.
    ForgetsTooMuch,
    /// An edit claims to have seen what its writer has not.
    ClaimsToHaveSeen,
    /// Offline edits are ordered by their arrival.
    RanksByArrival,
    /// Deletions are collected as soon as every member knows them, even if clients do not.
    ForgetsTooEarly,
    /// The horizon rises while a member is absent, as after the end of its hold.
    HoldsNothing,
    /// A node treats every position as a current one.
    TakesPositionsForNew,
    /// A node writes a checkpoint without the preimages of its hashes.
    OmitsPreimages,
    /// A node bootstraps from a node that is still bootstrapping.
    ServesWhileBootstrapping,
    /// Nodes with different layouts exchange user data.
    IgnoresLayouts,
    /// A node releases a partition as soon as its owners report it.
    ReleasesUnconfirmed,
    /// An owner confirms a release whenever the vectors are equal.
    ConfirmsOnlyVectors,
    /// The writer releases a partition that has changed since its confirmation.
    ReleasesWithoutRecheck,
    /// An incarnation bootstraps a partition that it has released.
    KeepsIncarnation,
    /// A node collects although an owner lacks the partition.
    CollectsDuringMoves,
    /// An evicted store takes part in moves.
    TrustsEvictedReplicas,
    /// A bootstrap ends without the horizon of its source.
    IgnoresHorizons,
    /// A barrier trusts reports from before its beginning.
    IgnoresPolls,
    /// A hub takes all system data from a leaf with a key.
    TrustsLeaves,
    /// A hub puts all cells into the pages for a scoped leaf.
    SendsAllToShops,
    /// A hub pushes ranges without their cells to a scoped leaf.
    EmptiesPushesToShops,
    /// A hub takes all user data from a scoped leaf.
    TrustsShops,
    /// A hub claims the writes of a scoped leaf in a partition that is not clean.
    ClaimsUnclean,
    /// Garbage collection does not wait for scoped leaves.
    CollectsWithoutShops,
    /// A hub resets a scoped leaf without asking the other hubs.
    ResetsAtOnce,
    /// The next reset of a scoped leaf does not write lost values again.
    DropsLostValues,
}

/// The number of random runs in which a check must find a fault.
const MAX_SEEDS: u64 = 100;

impl Fault {
    /// Checks that `is_found` is true for the seed of some random run.
    pub(crate) fn assert_found(self, mut is_found: impl FnMut(u64) -> bool) {
        let first = self.known_seed();
        let mut seeds = (first..MAX_SEEDS).chain(0..first);
        let Some(seed) = seeds.find(|seed| is_found(*seed)) else {
            panic!("the check does not find {self:?} in {MAX_SEEDS} seeds");
        };
        println!("the check finds {self:?} with seed {seed}");
    }

    /// The seed with which the search begins. If a change to the simulation makes a search slow,
    /// enter the seed that its test prints.
    const fn known_seed(self) -> u64 {
        match self {
            Self::CountsRetries => 7,
            Self::CollectsWithoutTheAbsent => 5,
            Self::HoldsNothing => 4,
            Self::RaisesLateEdits => 25,
            _ => 0,
        }
    }

    /// Returns true if nodes do not remember deletions for clients. If they did, a run would be too
    /// short to show that a node did not wait for a member.
    pub(crate) fn forgets_at_once(fault: Option<Self>) -> bool {
        matches!(
            fault,
            Some(
                Self::ForgetsTooEarly | Self::CollectsWhatAllHave | Self::CollectsWithoutTheAbsent
            )
        )
    }

    /// A release build cannot switch a rule off.
    #[cfg(not(debug_assertions))]
    pub(crate) fn rules(fault: Option<Self>) -> Rules {
        assert!(
            fault.is_none(),
            "use `--profile simulation`, not `--release`"
        );
        Rules::default()
    }

    /// The rules that engines follow under this fault.
    #[cfg(debug_assertions)]
    pub(crate) fn rules(fault: Option<Self>) -> Rules {
        Rules {
            covers_reports: fault != Some(Self::CollectsWhatAllHave),
            waits_for_absent: fault != Some(Self::CollectsWithoutTheAbsent),
            reads_the_member_list: fault != Some(Self::CollectsBeforeReading),
            replaces_reports: fault != Some(Self::JoinsReports),
            waits_for_settled: fault != Some(Self::TrustsUnsettledReports),
            covers_hub: fault != Some(Self::CollectsBehindTheHub),
            compares_members: fault != Some(Self::CollectsWithOtherMembers),
            checks_early_pushes: fault != Some(Self::ShowsPushesTooEarly),
            checks_frontier_of_pulls: fault != Some(Self::PullsBelowTheFrontier),
            checks_frontier_of_pushes: fault != Some(Self::PushesBelowTheFrontier),
            rejoins_evicted: fault != Some(Self::ReturnsAsAnybody),
            keeps_evicted_apart: fault != Some(Self::MeetsAmongTheEvicted),
            serves_whole_partitions: fault != Some(Self::ServesWhileBootstrapping),
            compares_layouts: fault != Some(Self::IgnoresLayouts),
            waits_for_confirmations: fault != Some(Self::ReleasesUnconfirmed),
            confirms_unclaimed: fault != Some(Self::ConfirmsOnlyVectors),
            rechecks_releases: fault != Some(Self::ReleasesWithoutRecheck),
            renews_incarnation: fault != Some(Self::KeepsIncarnation),
            waits_for_owners: fault != Some(Self::CollectsDuringMoves),
            excludes_evicted_replicas: fault != Some(Self::TrustsEvictedReplicas),
            waits_for_horizon: fault != Some(Self::IgnoresHorizons),
            waits_for_poll: fault != Some(Self::IgnoresPolls),
            compares_unclaimed: fault != Some(Self::CollectsWithoutUnclaimed),
            retains_copies: fault != Some(Self::DiscardsEarlyCopies),
            withholds_counters: fault != Some(Self::StoresCountersAtOnce),
            refetches_counters: fault != Some(Self::ForgetsDroppedCounters),
            restricts_leaves: fault != Some(Self::TrustsLeaves),
            restricts_uploads: fault != Some(Self::TrustsShops),
            claims_when_clean: fault != Some(Self::ClaimsUnclean),
            waits_for_scoped_leaves: fault != Some(Self::CollectsWithoutShops),
            waits_for_lost_writes: fault != Some(Self::ResetsAtOnce),
        }
    }
}
