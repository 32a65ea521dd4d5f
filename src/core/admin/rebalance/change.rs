//! Stores a new layout: for a rebalance, a replacement, or a node that leaves.
//!
//! Invariants: a refused change writes nothing. A partition counts as lost only if no member has
//! it, not even an absent one. A layout is stored only on top of the one from which it was
//! computed.

use std::time::Duration;

use futures_util::future::BoxFuture;
use grapevine_api::{RebalanceBody, RebalancePlan, Replacement};
use grapevine_cluster::MemberList;
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{Layout, PartitionSet, Role, StoredLayout};
use grapevine_store::WriteMode;
use tokio::time::{Instant, timeout, timeout_at};
use uuid::Uuid;

use super::{
    plan,
    survey::{LAYOUT_TIMEOUT, Survey, refusal},
};
use crate::Layouts;

/// The number of times that a replacement stores its layout. Of two changes at the same time, only
/// the later one stays.
const MAX_REPLACE_ATTEMPTS: usize = 4;

impl Layouts {
    /// Spreads the partitions over the members, or replaces one member. Returns when this node has
    /// stored the layout.
    pub fn rebalance<'a>(
        &'a self,
        caller: &'a Caller,
        body: &'a RebalanceBody,
    ) -> BoxFuture<'a, Result<RebalancePlan, ServiceError>> {
        Box::pin(async move {
            self.local.require_hub_admin(caller)?;
            self.local.require_cluster()?;
            let audited =
                (!body.dry_run).then(|| caller.audit().begin(Role::Admin, "cluster rebalance"));
            let plan = match &body.replace {
                Some(_) if body.replication_factor.is_some() || !body.accept_loss.is_empty() => {
                    Err(ServiceError::invalid(
                        "replace",
                        "a replacement takes neither replication_factor nor accept_loss",
                    ))
                }
                Some(names) => self.replace(caller, names, body.dry_run).await,
                None => self.spread(body, None).await,
            };
            if let Some(audited) = audited {
                audited.end(&plan);
            }
            plan
        })
    }

    /// Makes this node leave its cluster within `wait`. With a layout, it first gives its
    /// partitions to the other members.
    pub fn leave_cluster<'a>(
        &'a self,
        caller: &'a Caller,
        wait: Duration,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            caller.rights().require(Role::Admin)?;
            self.local.require_cluster()?;
            self.local.check_clock()?;
            let audited = caller.audit().begin(Role::Admin, "cluster leave");
            let until = Instant::now() + wait;
            let left = async {
                self.move_partitions(until).await?;
                self.cluster.leave(until).await
            };
            audited.record(left.await)
        })
    }

    async fn move_partitions(&self, until: Instant) -> Result<(), ServiceError> {
        let store = &self.local.store;
        let local = store.identity().store_id;
        let layout = || store.snapshot().state().layout().cloned();
        let owned = || Some(layout()?.layout.partitions_of(local).len());
        match owned() {
            None => return Ok(()),
            Some(0) => {}
            Some(_) => drop(self.spread(&RebalanceBody::default(), Some(local)).await?),
        }
        let present = || store.snapshot().state().present();
        let remaining = || present().intersection(PartitionSet::USER).len();
        let ended = store.wait_for(|_| remaining() == 0 || owned() != Some(0));
        let _checked_below = self.local.unless_closing(timeout_at(until, ended)).await?;
        match remaining() {
            _ if owned() != Some(0) => Err(concurrent_change()),
            0 => Ok(()),
            remaining => Err(ServiceError::NotConverged(format!(
                "this node still has {remaining} partitions; they keep moving, so repeat the request \
             later. `grapevine cluster layout` shows the progress"
            ))),
        }
    }

    /// Makes a plan, and stores its layout unless it is a dry run. `leaving` gets no partition.
    async fn spread(
        &self,
        body: &RebalanceBody,
        leaving: Option<Uuid>,
    ) -> Result<RebalancePlan, ServiceError> {
        let mut survey = Survey::take(self).await?;
        let mut lost = survey.lost();
        if !lost.is_empty() {
            // A partition may have moved between two responses. Its new owner shows it now.
            survey = Survey::take(self).await?;
            lost = lost.intersection(survey.lost());
        }
        let mut leaving = Vec::from_iter(leaving);
        if !leaving.is_empty() {
            leaving.extend(earlier_leavers(&survey)?);
        }
        plan::check_features(&survey, &leaving)?;
        let mut layout = plan::spread(self, &survey, body.replication_factor, &leaving).await?;
        layout.accepted_loss = lost;
        let mut plan = plan::moves(&survey, &layout, lost)?;
        if body.dry_run {
            return Ok(plan);
        }
        plan::check_loss(lost, &body.accept_loss)?;
        let is_same = |old: &Layout| old.members == layout.members && old.owners == layout.owners;
        plan.applied = !lost.is_empty() || !survey.layout().is_some_and(is_same);
        if plan.applied && !self.store_layout(&survey, layout).await? {
            return Err(concurrent_change());
        }
        Ok(plan)
    }

    async fn replace(
        &self,
        caller: &Caller,
        names: &Replacement,
        is_dry_run: bool,
    ) -> Result<RebalancePlan, ServiceError> {
        let mut survey = Survey::take(self).await?;
        for _ in 0..MAX_REPLACE_ATTEMPTS {
            let (old, layout) = plan::replace(&survey, names)?;
            let removed: Vec<_> = survey
                .members
                .extract_if(.., |member| member.entry.store_id == old)
                .collect();
            plan::check_features(&survey, &[])?;
            let mut plan = plan::moves(&survey, &layout, survey.lost())?;
            if is_dry_run {
                return Ok(plan);
            }
            for status in removed.iter().flat_map(|member| &member.statuses) {
                self.cluster.forget_member(caller, status.replica).await?;
            }
            plan.applied = self.store_layout(&survey, layout).await?;
            survey = Survey::take(self).await?;
            if plan.applied
                && survey
                    .layout()
                    .is_some_and(|layout| layout.member(old).is_none())
            {
                return Ok(plan);
            }
        }
        Err(concurrent_change())
    }

    /// Returns false, and keeps the layout, if it has changed since `survey`.
    async fn store_layout(&self, survey: &Survey, layout: Layout) -> Result<bool, ServiceError> {
        let _writing = self.local.begin_writing()?;
        let copies = layout.replication_factor;
        let lost = layout.accepted_loss;
        if !lost.is_empty() {
            let recorded = MemberList::new(self.local.store.clone())
                .record_loss()
                .await;
            recorded.map_err(|error| ServiceError::Unavailable(error.to_string()))?;
        }
        let expected = survey.stored.as_ref().map(|stored| stored.id);
        let write = self
            .local
            .store
            .write(WriteMode::Queued, Layout::entity_id(), move |edit| {
                if StoredLayout::from_entity(edit.entity).map(|stored| stored.id) != expected {
                    return Ok::<_, ServiceError>((Vec::new(), None));
                }
                Ok((vec![layout.to_cell(edit.dot, edit.time)], Some(edit.time)))
            });
        let Some(time) = write.await? else {
            return Ok(false);
        };
        tracing::info!(copies, ?lost, "stored a new layout");
        let mut maps = self.router.shard_maps();
        let published = maps.wait_for(|map| map.as_ref().is_some_and(|map| map.id.time >= time));
        // The layout is durable, so the request has succeeded in any case.
        let _late = timeout(LAYOUT_TIMEOUT, published).await;
        Ok(true)
    }
}

/// Returns the members that have given away their partitions. Fails while one is still doing so.
fn earlier_leavers(survey: &Survey) -> Result<Vec<Uuid>, ServiceError> {
    let mut leavers = Vec::new();
    for member in survey
        .members
        .iter()
        .filter(|member| member.entry.weight > 0)
    {
        let stored = survey
            .layout()
            .and_then(|layout| layout.member(member.entry.store_id));
        if let Some(leaver) = stored.filter(|stored| stored.weight == 0) {
            if member.capacity.is_some() && !member.present.is_empty() {
                return Err(refusal(format!(
                    "the member {} is leaving; wait until it has left, or run `grapevine cluster \
                     rebalance` to keep it",
                    leaver.name
                )));
            }
            leavers.push(leaver.store);
        }
    }
    Ok(leavers)
}

fn concurrent_change() -> ServiceError {
    refusal("another command has changed the layout at the same time; try again".to_owned())
}
