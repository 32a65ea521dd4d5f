//! A pull: fetches the data of a partition that a peer has and this node lacks, page by page, until
//! this node can claim all of it. To claim writes means to add them to the version vector.
//!
//! Every page is read from a new snapshot of the peer, so the pages of one pass can show different
//! states. A pass whose pages all have the same change count is *clean*: it shows one state. After
//! a pass that is not clean, another pass follows. Its base includes the vector of the first page
//! of the pass before. Only a clean pass is claimed, and only once all earlier pages are durable.
//! `docs/design/protocol.md` has the proof.
//!
//! Bulk data ends a pass, and can take hours. Meanwhile, a *preview* fetches newer writes: it is
//! the next pass without its bulk data. It claims nothing, and the suspended pass goes on after it.
//!
//! On a full disk, the store takes only the deletions of a page. Such a pull is *partial*: it reads
//! the rest of its pass for more deletions, and claims nothing.
//!
//! Invariant: before the claim, cells are applied with [`Claim::Nothing`], or as a page of a
//! bootstrap.

use grapevine_crdt::raw::{Dot, ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{
    Claim, Cursor, DeltaPage, EntityCells, Frontier, HashedVector, Op, PartitionId, PartitionState,
    Presence, Transition,
};

use super::{request_encoding::RequestEncoding, withheld_counters::WithheldCounters};
use crate::{
    PageId,
    engine::{EngineConfig, Now, peers::peer::PullReason, scopes::suspicions::Fetched},
};

/// Maximum number of pages of one pull that wait to be committed. The next page is requested once
/// one of them is durable.
pub const MAX_PAGES_APPLYING: usize = 2;

/// Maximum number of passes of a pull. A pull that needs more is abandoned, and the next probe
/// starts a new one. Each pass brings only what is newer than the last pass, and what the peer
/// itself cannot claim yet.
pub(crate) const MAX_PASSES: u32 = 8;

/// The next action of a pull.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Wait for another event.
    Wait,
    /// Request the next page.
    Request,
    /// Commit this last page, which claims the whole pull.
    Claim(Op, Timestamp),
    /// Nothing was missing: the pull is complete.
    Complete,
    /// Abandon the pull after too many passes, or at the end of a partial one.
    GiveUp,
}

/// The last page of a clean pass.
#[derive(Clone, Debug)]
struct FinalPage {
    entities: Vec<EntityCells>,
    vector: VersionVector,
    frontier: Frontier,
    announced: Timestamp,
}

/// A pass that waits in its bulk data for the end of a preview.
#[derive(Clone, Debug)]
struct SuspendedPass {
    base: HashedVector,
    first: Option<(HashedVector, u64)>,
    cursor: Option<Cursor>,
}

/// The kind of the newest page of a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PageKind {
    Data,
    Preview,
    Bulk,
}

/// A running pull.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub(crate) struct Pull {
    pub(crate) id: u64,
    pub(crate) peer: ReplicaId,
    pub(crate) partition: PartitionId,
    /// True if this node had no data of the partition when the pull began.
    pub(crate) fresh: bool,
    /// True if it fills a bootstrapping partition.
    pub(crate) is_bootstrap: bool,
    /// True if a notice of the peer has begun it.
    pub(crate) follows_notice: bool,
    /// True if the peer is a leaf.
    pub(crate) is_from_leaf: bool,
    /// If that leaf has a scope: its newest vector, and whether this hub may claim its cells.
    pub(crate) fetched: Option<Fetched>,
    /// Once all pages have arrived: a pull with this id, or a later one, brings the peer's horizon.
    pub(crate) horizon_pull_id: Option<u64>,
    /// When the last page was requested.
    pub(crate) requested_ms: u64,
    /// The time of that request, or of the last page that the peer had to send before.
    progress_ms: u64,
    /// The writes that need not be sent in this pass.
    base: HashedVector,
    /// The vector and the change count of the first page of this pass.
    first: Option<(HashedVector, u64)>,
    /// The vector of the newest page, of this pass or an earlier one.
    newest: HashedVector,
    /// How the awaited page was requested.
    pub(crate) encoding: RequestEncoding,
    cursor: Option<Cursor>,
    /// The writes that have arrived, except for bulk data. `None` until a pass reaches bulk data.
    preview_base: Option<HashedVector>,
    suspended: Option<SuspendedPass>,
    page_kind: PageKind,
    /// The number of pages requested.
    next_page: u32,
    /// True if the last of them has not arrived.
    awaiting: bool,
    passes: u32,
    applying: usize,
    /// The next page is requested when fewer pages than this wait to be committed.
    max_applying: usize,
    withheld: WithheldCounters,
    last: Option<FinalPage>,
    claiming: bool,
    /// True if the store has skipped a part of a page.
    is_partial: bool,
}

impl Pull {
    pub(crate) fn new(
        id: u64,
        peer: ReplicaId,
        partition: PartitionId,
        fresh: bool,
        ours: &PartitionState,
        now: Now,
    ) -> Self {
        Self {
            fresh,
            is_bootstrap: ours.presence == Presence::Bootstrapping,
            follows_notice: false,
            is_from_leaf: false,
            fetched: None,
            horizon_pull_id: None,
            id,
            peer,
            partition,
            requested_ms: now.monotonic_ms,
            progress_ms: now.monotonic_ms,
            base: ours.hashed(),
            first: None,
            newest: HashedVector::default(),
            encoding: RequestEncoding::default(),
            cursor: None,
            preview_base: None,
            suspended: None,
            page_kind: PageKind::Data,
            next_page: 0,
            awaiting: false,
            passes: 1,
            applying: 0,
            max_applying: MAX_PAGES_APPLYING,
            withheld: WithheldCounters::default(),
            last: None,
            claiming: false,
            is_partial: false,
        }
    }

    /// Leaves out the writes that an earlier pull from a scoped leaf has fetched.
    pub(crate) fn continue_after(&mut self, earlier: &Fetched) {
        self.base.join(&earlier.vector);
        self.fetched = Some(earlier.clone());
    }

    /// Returns true if the pull waits for this page.
    pub(crate) fn awaits(&self, peer: ReplicaId, id: PageId) -> bool {
        self.awaiting && self.peer == peer && id.is_last_of(self.id, self.next_page, self.partition)
    }

    /// Returns since when the pull has waited for the peer. `None` while it waits for our own
    /// store.
    pub(crate) fn waiting_since_ms(&self) -> Option<u64> {
        self.awaiting.then_some(self.progress_ms)
    }

    /// Records that the peer has answered another request, which was sent at `requested_ms`. The
    /// peer answers in order, so this is progress for all later requests.
    pub(crate) const fn record_other_page(&mut self, requested_ms: u64, now_ms: u64) {
        if self.requested_ms >= requested_ms {
            self.progress_ms = now_ms;
        }
    }

    pub(crate) const fn base(&self) -> &HashedVector {
        &self.base
    }

    pub(crate) const fn cursor(&self) -> Option<Cursor> {
        self.cursor
    }

    pub(crate) const fn reads_records(&self) -> bool {
        matches!(self.cursor, Some(Cursor::Records(_)))
    }

    pub(crate) const fn reads_bulk(&self) -> bool {
        matches!(self.cursor, Some(Cursor::Bulk(_)))
    }

    pub(crate) const fn has_bulk(&self) -> bool {
        self.preview_base.is_some()
    }

    /// Returns true if the pull waits for its turn to request bulk data.
    pub(crate) const fn is_deferred(&self) -> bool {
        self.reads_bulk() && !self.awaiting && self.applying == 0
    }

    /// Returns true if pulls of the partition from other peers wait for this one. They do not wait
    /// for the bulk data of a leaf, which hardly any other node has.
    pub(crate) const fn is_exclusive(&self) -> bool {
        !(self.is_from_leaf && self.has_bulk())
    }

    /// Returns true if the remaining bulk data has come from another peer, or the peer itself is
    /// still fetching it. The peer sends another notice when it has claimed it.
    pub(crate) fn is_redundant(&self, ours: &VersionVector) -> bool {
        let theirs = self.newest.vector();
        ours.includes(theirs) && (self.follows_notice || !self.base.vector().includes(theirs))
    }

    pub(crate) fn follows_preview(&self) -> bool {
        self.page_kind == PageKind::Preview
    }

    pub(crate) fn follows_bulk_page(&self) -> bool {
        self.page_kind == PageKind::Bulk
    }

    pub(crate) const fn preview_base(&self) -> Option<&HashedVector> {
        self.preview_base.as_ref()
    }

    /// Returns false if `reason` shows that the peer has nothing new.
    pub(crate) fn needs_preview(&self, reason: PullReason) -> bool {
        let PullReason::Differs(theirs) = reason else {
            return true;
        };
        theirs.open || self.preview_base().map(HashedVector::hash) != Some(theirs.vector_hash)
    }

    /// Suspends the pass of a deferred pull. The next request is the first of a preview.
    pub(crate) fn begin_preview(&mut self) {
        // The base of a preview would cover the writes that a partial pull has skipped.
        if !self.is_partial
            && let Some(base) = self.preview_base.clone()
        {
            self.suspended = Some(SuspendedPass {
                base: std::mem::replace(&mut self.base, base),
                first: self.first.take(),
                cursor: self.cursor.take(),
            });
        }
    }

    pub(crate) const fn newest(&self) -> &HashedVector {
        &self.newest
    }

    /// Returns the peer's GC frontier once all pages have arrived and wait to be claimed.
    pub(crate) fn frontier(&self) -> Option<&Frontier> {
        self.last.as_ref().map(|last| &last.frontier)
    }

    /// Returns true if the pull has made progress and can go on after a reconnect. At most one
    /// request or its response was lost.
    pub(crate) const fn is_resumable(&self) -> bool {
        let has_pages = self.cursor.is_some() || self.passes > 1 || self.has_bulk();
        !self.claiming && (has_pages || self.last.is_some())
    }

    /// Continues after a reconnect to the same incarnation of the peer. The next request gets a new
    /// number: it may begin a preview, and the response to the last one can still arrive.
    pub(crate) const fn resume(&mut self) {
        self.awaiting = false;
    }

    /// Takes the awaited page with its vector. Returns the cells to apply now with
    /// [`Claim::Nothing`], if there are any.
    pub(crate) fn take(
        &mut self,
        mut page: DeltaPage,
        vector: HashedVector,
        announced: Timestamp,
        config: &EngineConfig,
    ) -> Option<Op> {
        self.awaiting = false;
        self.encoding.reset();
        self.newest = vector;
        self.page_kind = if self.suspended.is_some() {
            PageKind::Preview
        } else if self.reads_bulk() {
            PageKind::Bulk
        } else {
            PageKind::Data
        };
        let (vector, change_count) = self
            .first
            .get_or_insert_with(|| (self.newest.clone(), page.change_count));
        let clean = *change_count == page.change_count && *vector == self.newest;
        // A counter that has changed during a pass can have records that the cursor had already
        // passed. So it waits until the next pass has brought its records.
        let reaches =
            |phase| self.cursor < Some(phase) && page.next.is_none_or(|next| next >= phase);
        let ends_records = reaches(Cursor::Counters(None));
        let ends_data = reaches(Cursor::Bulk(None));
        let released = ends_records.then(|| self.withheld.release());
        if !clean && config.rules.withholds_counters {
            let has_changed = |entity: &mut EntityCells| entity.has_counts_beyond(vector.vector());
            for counter in page.entities.extract_if(.., has_changed) {
                self.withheld.add(counter, config);
            }
        }
        page.entities.extend(released.into_iter().flatten());
        if self.is_partial {
            // Their idempotency records may have been skipped.
            page.entities
                .retain(|entity| !entity.has_counts_beyond(self.base.vector()));
        }
        self.cursor = page
            .next
            .map(|next| skip_later_bulk(next, vector.vector(), &page.vector));
        // A long upload causes many passes. A new pull would fetch all of it again.
        let mut cells = page.entities.iter().flat_map(|entity| &entity.cells);
        if self.page_kind == PageKind::Bulk
            && cells.any(|change| page.vector.covers(change.cell.dot))
        {
            self.passes = 1;
        }
        if ends_data && (page.next.is_some() || self.suspended.is_some()) {
            let mut received = self.base.clone();
            received.join(&self.withheld.without_dropped(vector));
            self.preview_base = Some(received);
        }
        if let Some(pass) = self.suspended.take_if(|_| ends_data) {
            self.base = pass.base;
            self.first = pass.first;
            self.cursor = pass.cursor;
        } else if page.next.is_none() && clean && !self.is_partial {
            self.last = Some(FinalPage {
                entities: page.entities,
                vector: if self
                    .fetched
                    .as_ref()
                    .is_some_and(|fetched| !fetched.is_clean)
                {
                    VersionVector::default()
                } else {
                    page.vector
                },
                frontier: page.frontier.unwrap_or_default(),
                announced,
            });
            return None;
        } else if page.next.is_none() {
            self.base.join(&self.withheld.end_pass(vector));
            self.first = None;
            self.passes += 1;
        }
        if page.entities.is_empty() {
            return None;
        }
        self.applying += 1;
        let op = Op {
            partition: self.partition,
            entities: page.entities,
            claim: if self.is_bootstrap {
                Claim::Transition(Transition::Page)
            } else {
                Claim::Nothing
            },
        };
        self.max_applying = if op.has_records() {
            1
        } else {
            MAX_PAGES_APPLYING
        };
        Some(op)
    }

    /// Records that a page is durable.
    pub(crate) const fn on_applied(&mut self) {
        self.applying = self.applying.saturating_sub(1);
    }

    /// Records that a page did not fit on the disk. Returns false if the pull cannot go on.
    pub(crate) const fn on_skipped(&mut self) -> bool {
        self.is_partial = true;
        self.on_applied();
        !self.is_bootstrap && !self.awaiting && self.last.is_none()
    }

    /// Returns the next action. `ours` is our vector.
    pub(crate) fn next_action(&mut self, ours: &VersionVector, has_space: bool) -> Action {
        if self.awaiting || self.claiming {
            return Action::Wait;
        }
        // A partial pull can claim nothing, so it ends after its first pass.
        if self.passes > MAX_PASSES || (self.is_partial && self.passes > 1) {
            return Action::GiveUp;
        }
        // On a full disk, the store may skip a page. `on_skipped` ends the pull if the next page
        // is already requested, so the pull waits for each commit.
        let max_applying = if has_space { self.max_applying } else { 1 };
        if self.last.is_none() && self.applying < max_applying {
            return Action::Request;
        }
        // The claim covers the earlier pages too, so they must be durable first.
        let Some(last) = self.last.take_if(|_| self.applying == 0) else {
            return Action::Wait;
        };
        // A bootstrap needs its claim even without new data, because the claim ends the bootstrap.
        if last.entities.is_empty() && ours.includes(&last.vector) && !self.is_bootstrap {
            return Action::Complete;
        }
        self.claiming = true;
        let vector = last.vector;
        let frontier = last.frontier;
        let op = Op {
            partition: self.partition,
            entities: last.entities,
            claim: if self.is_bootstrap {
                Claim::Transition(Transition::Complete { vector, frontier })
            } else {
                Claim::Absorb { vector, frontier }
            },
        };
        Action::Claim(op, last.announced)
    }

    /// Counts a request for the next page, or a repeated one, and returns the number of the page.
    pub(crate) const fn request_page(&mut self, now: Now) -> u32 {
        self.requested_ms = now.monotonic_ms;
        self.progress_ms = now.monotonic_ms;
        let page = self.next_page;
        self.next_page = page.saturating_add(1);
        self.awaiting = true;
        page
    }
}

/// Moves a cursor past the bulk data that a replica has written since the `first` page of the pass.
/// That pass is not clean, and the next one would fetch the same data again.
fn skip_later_bulk(cursor: Cursor, first: &VersionVector, newest: &VersionVector) -> Cursor {
    if let Cursor::Bulk(Some(dot)) = cursor
        && (first.get(dot.replica)..newest.get(dot.replica)).contains(&dot.seq)
    {
        return Cursor::Bulk(Some(Dot::new(dot.replica, Seq::new(u64::MAX))));
    }
    cursor
}
