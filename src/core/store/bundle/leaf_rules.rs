//! Decides how the system data in a bundle passes between a hub and a leaf with a key.
//!
//! The rule is that of links, [`LeafId::may_send`]. A hub leaves out a partition that breaks it.
//! Its next bundle has that partition whole, and the leaf resets its own from there.
//!
//! The leaf resets only if the bundle is newer than all that it would drop, so an old file undoes
//! no revocation.

use std::sync::Arc;

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{EntityCells, LeafId, LeafScope, PartitionId, PartitionSet, RejoinCause};

use super::{
    format::{BundleError, BundleHeader, PartitionHead},
    head::{Admission, Plan},
    scope_rules,
};
use crate::{DeltaBudget, Snapshot, State, Store, StoreError};

const PAGE: DeltaBudget = DeltaBudget {
    entities: 1_000,
    bytes: 1024 * 1024,
};

/// The check of a leaf's bundle, during its first reading.
pub(super) struct LeafCheck {
    leaf: LeafId,
    pub(super) scope: Option<Arc<LeafScope>>,
    store: Store,
    ours: State,
    refused: PartitionSet,
}

impl LeafCheck {
    /// Returns `None` unless a leaf with a key has written the bundle. The caller of the import
    /// compares the header with the signature.
    pub(super) fn new(header: &BundleHeader, store: &Store) -> Result<Option<Self>, BundleError> {
        if !LeafId::is_leaf_store(header.store) {
            return Ok(None);
        }
        let ours = store.snapshot().state().clone();
        let scope = ours.scope(&header.node).cloned();
        if scope.is_some() != LeafId::is_scoped_store(header.store) {
            return Err(BundleError::Scoped);
        }
        Ok(Some(Self {
            leaf: LeafId::new(&header.node),
            scope,
            store: store.clone(),
            ours,
            refused: PartitionSet::EMPTY,
        }))
    }

    pub(super) fn check_page(&mut self, head: &PartitionHead, entities: &[EntityCells]) {
        if !self.allows(head, entities) && !self.allows(head, &self.without_stored(entities)) {
            self.refused.insert(head.partition);
        }
    }

    /// Leaves out the cells that this hub stores, because a leaf sends unclaimed ones back.
    fn without_stored(&self, entities: &[EntityCells]) -> Vec<EntityCells> {
        let snapshot = self.store.snapshot();
        let mut entities = entities.to_vec();
        for entity in entities.iter_mut().filter(|entity| entity.fence.is_none()) {
            if let Ok(Some(stored)) = snapshot.entity(&entity.id) {
                entity.cells.retain(|change| {
                    !stored
                        .cells_of(&change.field)
                        .any(|cell| *cell == change.cell)
                });
            }
        }
        entities
    }

    /// Returns the plan for a partition in which this node takes only the leaf's own writes. It is
    /// never a rejoin or a repair.
    pub(super) fn plan(&self, head: &PartitionHead) -> Result<Option<Plan>, BundleError> {
        let ours = &self.ours.partition(head.partition).vector;
        let is_allowed = self.allows(head, &[]) && !self.refused.contains(head.partition);
        if PartitionSet::SYSTEM.contains(head.partition) {
            let is_complete = ours.includes(&head.base) && ours.includes(&head.frontier.vector);
            let is_taken = is_complete && is_allowed;
            return Ok(Some(if is_taken {
                Plan::OwnEntries
            } else {
                Plan::Defer
            }));
        }
        if self.scope.is_none() {
            return Ok(None);
        }
        match ours.lag_behind(&scope_rules::without_mark(&head.base)) {
            0 if is_allowed => Ok(Some(Plan::OwnEntries)),
            0 => Ok(Some(Plan::Unclaimed)),
            missing => Err(BundleError::Base { missing }),
        }
    }

    /// Returns the plan for a partition of user data, if the leaf is no member.
    pub(super) fn plan_on_behalf(&self, head: &PartitionHead) -> Result<Plan, BundleError> {
        let ours = &self.ours.partition(head.partition).vector;
        let missing = ours.lag_behind(&scope_rules::without_mark(&head.base));
        if missing > 0 {
            return Err(BundleError::Base { missing });
        }
        // A write of another node may have replaced one of the leaf. If this hub lacks it, a claim
        // would break invariant 1.
        let is_clean = if self.scope.is_some() {
            self.allows(head, &[]) && !self.refused.contains(head.partition)
        } else {
            let mut ahead = head.vector.raised_above(ours);
            ours.includes(&head.frontier.vector) && ahead.all(|(writer, _)| self.leaf.owns(writer))
        };
        let leaf = self.leaf;
        Ok(Plan::OnBehalf { leaf, is_clean })
    }

    fn allows(&self, head: &PartitionHead, entities: &[EntityCells]) -> bool {
        let ours = &self.ours.partition(head.partition).vector;
        match &self.scope {
            Some(scope) if PartitionSet::USER.contains(head.partition) => {
                ours.includes(&scope_rules::without_mark(&head.frontier.vector))
                    && scope.is_clean(ours, &head.vector, entities)
            }
            Some(_) | None => self
                .leaf
                .may_send(head.partition, ours, &head.vector, entities),
        }
    }
}

/// Returns the plan of a leaf for a partition of the system, or for any with a scope. Each rejoin
/// of it is a reset.
pub(super) fn plan_at_leaf(
    leaf: LeafId,
    snapshot: &Snapshot,
    head: &PartitionHead,
    admission: Admission,
) -> Result<Plan, BundleError> {
    let ours = snapshot.state().partition(head.partition);
    let plan = head.plan(ours, admission)?;
    // The hub was restored, or the bundle is old. A reset would take a write prefix away.
    let scopes = snapshot.state().scopes();
    if head.partition != PartitionId::member_list()
        && let Some(scope) = scopes.and_then(|scopes| scopes.iter().next())
        && scope.has_more_additions(head.vector.get(LeafScope::MARK))
    {
        return Ok(Plan::Defer);
    }
    if !head.base.is_empty() || !ours.damaged.is_empty() {
        return Ok(plan);
    }
    // The pages of a reset change the scope mark of the vector, and only its end that of the GC
    // frontier. So an earlier import has ended in the middle.
    let last_mark = ours.frontier.vector.get(LeafScope::MARK);
    if PartitionSet::USER.contains(head.partition)
        && ours.vector.get(LeafScope::MARK) != last_mark
        && head.vector.get(LeafScope::MARK) >= last_mark
    {
        return Ok(Plan::Rejoin(RejoinCause::Frontier));
    }
    Ok(match newest_refused_write(leaf, snapshot, head)? {
        Some(time) if time <= head.clock => Plan::Rejoin(RejoinCause::Frontier),
        // The bundle is old. A reset would undo later revocations.
        Some(_) if matches!(plan, Plan::Rejoin(_)) => Plan::Skip,
        Some(_) | None => plan,
    })
}

/// Returns the time of the newest write that the writer of the bundle lacks and would refuse.
fn newest_refused_write(
    leaf: LeafId,
    snapshot: &Snapshot,
    head: &PartitionHead,
) -> Result<Option<Timestamp>, StoreError> {
    let partition = head.partition;
    let hub = &head.vector;
    let ours = snapshot.state().partition(partition);
    let is_accepted = hub.includes(&ours.frontier.vector)
        && (PartitionSet::USER.contains(partition)
            || leaf.may_send(partition, hub, &ours.vector, &[]));
    let mut newest = (!is_accepted).then(|| ours.frontier.rank.time());
    if ours.vector.get(LeafScope::MARK) > hub.get(LeafScope::MARK) {
        newest = newest.max(Some(scope_rules::scope_time(snapshot)?));
    }
    let mut cursor = None;
    loop {
        let page = snapshot.delta(partition, hub, cursor, PAGE)?;
        for entity in &page.entities {
            for change in &entity.cells {
                let dot = change.cell.dot;
                let is_taken = if PartitionSet::USER.contains(partition) {
                    leaf.owns(dot.replica) || !ours.vector.covers(dot)
                } else {
                    leaf.may_write(&entity.id, &change.field, &change.cell, [&ours.vector, hub])
                };
                if !is_taken {
                    newest = newest.max(Some(change.cell.rank.time()));
                }
            }
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(newest);
        }
    }
}
