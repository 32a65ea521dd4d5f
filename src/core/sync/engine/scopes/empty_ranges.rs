//! Empty ranges: ranges of dots in which a scoped leaf may read no cell. `downloads` sends them.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{CausalContext, Dot, ReplicaId, Seq};
use grapevine_model::{CommitRecord, LeafScope, PartitionId, ScopeFilter};

/// The empty ranges that one leaf has not been sent yet, as `(after, upto)`.
#[derive(Debug, Default)]
pub(crate) struct EmptyRanges(BTreeMap<PartitionId, BTreeMap<ReplicaId, (Seq, Seq)>>);

impl EmptyRanges {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// After a gap, the leaf has to pull anyway, so the older range is dropped.
    pub(super) fn add(&mut self, record: &CommitRecord) {
        let ranges = self.0.entry(record.partition).or_default();
        let earlier = ranges.get(&record.replica);
        let joined = earlier.filter(|(after, upto)| (*after..=*upto).contains(&record.after));
        let after = joined.map_or(record.after, |(after, _)| *after);
        ranges.insert(record.replica, (after, record.upto));
    }

    pub(super) fn take(
        &mut self,
        partition: PartitionId,
        filter: &ScopeFilter,
    ) -> Vec<CommitRecord> {
        let ranges = self.0.remove(&partition).into_iter().flatten();
        let to_record = |(replica, (after, upto))| CommitRecord {
            partition,
            replica,
            after,
            upto,
            needs: needs(filter, &CausalContext::default()),
            entities: Vec::new(),
        };
        ranges.map(to_record).collect()
    }
}

/// Returns the writes that the leaf needs before a record. It needs the scope mark too, because the
/// record lacks the cells of any other version of its scope.
pub(super) fn needs(filter: &ScopeFilter, writes: &CausalContext) -> CausalContext {
    let visible = writes.iter().filter(|dot| filter.is_visible(dot.replica));
    let mark = Dot::new(LeafScope::MARK, filter.scope.version());
    visible
        .chain(Some(mark).filter(|mark| mark.seq > Seq::ZERO))
        .collect()
}
