//! Computes, checks and stores a new layout. The members then move the partitions by themselves.
//!
//! Invariants: a refused rebalance writes nothing. Every member responds before a layout is stored,
//! so a partition counts as lost only if no member has it.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use grapevine_api::{MemberMoves, RebalanceBody, RebalancePlan};
use grapevine_cluster::{Member, MemberList, MemberListSnapshot, Route};
use grapevine_model::{
    FeatureName, FeatureSet, Layout, LayoutMember, PartitionId, PartitionSet, PlacementError, Role,
    StoredLayout,
};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use uuid::Uuid;

use super::capacity::{CAPACITY_TIMEOUT, Capacity, CapacityCall};
use crate::{Caller, Service, ServiceError, long_read};

/// The longest wait until a stored layout is on all members, or in the shard map of this node.
const LAYOUT_TIMEOUT: Duration = Duration::from_secs(5);
/// A failed survey is repeated for this long: members that have just met may still lack a link.
const LINK_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two surveys during these waits.
const SURVEY_PERIOD: Duration = Duration::from_millis(100);
const BYTES_PER_MIB: u64 = 1 << 20;

/// All members, by name, each with its response.
type Survey = Vec<(LayoutMember, Capacity)>;

impl Service {
    /// Spreads the partitions over the members. Returns when this node has stored the layout.
    pub fn rebalance<'a>(
        &'a self,
        caller: &'a Caller,
        body: &'a RebalanceBody,
    ) -> BoxFuture<'a, Result<RebalancePlan, ServiceError>> {
        Box::pin(async move {
            caller.require(Role::Admin)?;
            self.require_cluster()?;
            if body.dry_run {
                return self.change_layout(body, None).await;
            }
            let audited = caller.begin(Role::Admin, "cluster rebalance");
            let plan = self.change_layout(body, None).await;
            audited.end(&plan);
            plan
        })
    }

    /// Gives the partitions of this node to the other members, and waits until it has released
    /// them. Does nothing without a layout.
    pub(crate) async fn hand_over_partitions(&self, until: Instant) -> Result<(), ServiceError> {
        let Some(map) = self.router.map() else {
            return Ok(());
        };
        if !map.layout.partitions_of(map.local).is_empty() {
            self.change_layout(&RebalanceBody::default(), Some(map.local))
                .await?;
        }
        let mut commits = self.store.changes();
        loop {
            let snapshot = self.store.snapshot();
            let present = snapshot.state().present().intersection(PartitionSet::USER);
            // Another rebalance may have made this node an owner again.
            let stored = snapshot.state().layout();
            let owned = stored.map(|it| it.layout.partitions_of(map.local));
            let remaining = present.union(owned.unwrap_or_default()).len();
            drop(snapshot);
            if remaining == 0 {
                return Ok(());
            }
            let changed = self
                .unless_closing(timeout_at(until, commits.changed()))
                .await?;
            if !matches!(changed, Ok(Ok(()))) || Instant::now() >= until {
                return Err(ServiceError::NotConverged(format!(
                    "this node still has {remaining} partitions; they keep moving, so repeat the \
                     request later. `grapevine cluster layout` shows the progress"
                )));
            }
        }
    }

    /// Refuses a request that the owners of partitions must help with, unless all of them have
    /// `feature`. They may lack it if this node has joined since the last rebalance.
    pub fn require_on_owners(&self, feature: FeatureName) -> Result<(), ServiceError> {
        if self
            .router
            .map()
            .is_some_and(|map| !map.replica_features.contains(feature))
        {
            return Err(ServiceError::Unavailable(format!(
                "some owners of partitions lack the feature `{}`; start them with a build that has it",
                feature.as_str()
            )));
        }
        Ok(())
    }

    /// Returns the newest entry of each store on the member list.
    pub async fn member_entries(&self) -> Result<BTreeMap<Uuid, Member>, ServiceError> {
        Ok(self.member_list().await?.into_stores())
    }

    async fn member_list(&self) -> Result<MemberListSnapshot, ServiceError> {
        let member_list = MemberList::new(self.store.clone());
        long_read(move || Ok(member_list.read()?)).await
    }

    /// Makes a plan, and stores its layout unless it is a dry run. `leaving` gets no partition.
    async fn change_layout(
        &self,
        body: &RebalanceBody,
        leaving: Option<Uuid>,
    ) -> Result<RebalancePlan, ServiceError> {
        let mut survey = self.survey_under_layout().await?;
        let mut staying = self.member_entries().await?;
        staying.retain(|store, _| Some(*store) != leaving);
        check_features(&staying)?;
        let mut lost = lost_partitions(&survey);
        if !lost.is_empty() {
            // A partition may have moved between two responses. Its new owner shows it now.
            survey = self.survey_under_layout().await?;
            lost = lost.intersection(lost_partitions(&survey));
        }
        for (member, _) in survey
            .iter_mut()
            .filter(|(it, _)| Some(it.store) == leaving)
        {
            member.weight = 0;
        }
        let previous = self.stored_layout().map(|it| Layout::clone(&it.layout));
        let mut layout = compute_layout(&survey, body.replication_factor, previous.clone()).await?;
        layout.accepted_loss = lost;
        let mut plan = plan(&survey, &layout);
        check_space(&plan, &survey)?;
        if body.dry_run {
            return Ok(plan);
        }
        check_loss(lost, &body.accept_loss)?;
        let is_same = |old: Layout| old.members == layout.members && old.owners == layout.owners;
        if !lost.is_empty() || !previous.is_some_and(is_same) {
            self.store_layout(layout).await?;
            plan.applied = true;
        }
        Ok(plan)
    }

    pub(super) fn stored_layout(&self) -> Option<Arc<StoredLayout>> {
        self.store.snapshot().state().layout().cloned()
    }

    /// Asks all members until they have the layout of this node. Without it, a new node would
    /// report its empty partitions as replicas.
    fn survey_under_layout(&self) -> BoxFuture<'_, Result<Survey, ServiceError>> {
        Box::pin(async move {
            let began = Instant::now();
            loop {
                let survey = match self.survey().await {
                    Err(_) if began.elapsed() < LINK_TIMEOUT => {
                        sleep(SURVEY_PERIOD).await;
                        continue;
                    }
                    survey => survey?,
                };
                let id = self.stored_layout().map(|stored| stored.id);
                let Some((member, _)) = survey.iter().find(|(_, it)| it.layout != id) else {
                    return Ok(survey);
                };
                if began.elapsed() >= LAYOUT_TIMEOUT {
                    let name = &member.name;
                    let detail = format!("the member {name} has another layout; try again later");
                    return Err(refusal(detail));
                }
                sleep(SURVEY_PERIOD).await;
            }
        })
    }

    /// Asks all members. Fails unless each of them has a direct link to every other.
    async fn survey(&self) -> Result<Survey, ServiceError> {
        let list = self.member_list().await?;
        if let Some(replica) = list.unreadable.first() {
            return Err(refusal(format!(
                "the entry of the member {replica} has not arrived in full; try again later, or \
                 remove it with `grapevine cluster forget {replica}`"
            )));
        }
        let mut entries: Vec<_> = list.into_stores().into_values().collect();
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        let statuses = self.cluster.members().await;
        for entry in &entries {
            let status = statuses.iter().rfind(|status| status.name == entry.name);
            check_link(entry, status.map(|status| &status.route))?;
        }
        let responses = entries.into_iter().map(|entry| async move {
            let name = &entry.name;
            let capacity = self
                .call(entry.store_id, &CapacityCall, CAPACITY_TIMEOUT)
                .await;
            let capacity = capacity.map_err(|error| {
                refusal(format!(
                    "the member {name} does not respond ({error}); start it, or remove it with \
                     `grapevine cluster forget {name}`"
                ))
            })?;
            if let Some(other) = capacity.relayed.first() {
                return Err(indirect(other, &format!("has no direct link to {name}")));
            }
            Ok((layout_member(entry), capacity))
        });
        join_all(responses).await.into_iter().collect()
    }

    async fn store_layout(&self, layout: Layout) -> Result<(), ServiceError> {
        let _writing = self.begin_writing()?;
        let (copies, lost) = (layout.replication_factor, layout.accepted_loss);
        if !lost.is_empty() {
            let members = MemberList::new(self.store.clone());
            let recorded = members.record_loss().await;
            recorded.map_err(|error| ServiceError::Unavailable(error.to_string()))?;
        }
        let write = self.store.write(Layout::entity_id(), move |edit| {
            Ok::<_, Infallible>((vec![layout.to_cell(edit.dot, edit.time)], edit.time))
        });
        let time = write.await?;
        tracing::info!(copies, ?lost, "stored a new layout");
        let mut maps = self.router.changes();
        let published = maps.wait_for(|map| map.as_ref().is_some_and(|map| map.id.time >= time));
        // The layout is durable, so the request has succeeded in any case.
        let _late = timeout(LAYOUT_TIMEOUT, published).await;
        Ok(())
    }
}

pub(super) fn layout_member(entry: Member) -> LayoutMember {
    LayoutMember {
        store: entry.store_id,
        name: entry.name,
        zone: entry.zone,
        weight: entry.weight,
    }
}

pub(super) fn numbers(partitions: PartitionSet) -> Vec<u8> {
    partitions.iter().map(PartitionId::get).collect()
}

/// Refuses an owner that lacks a feature of another member, because that member would send it
/// requests that it cannot serve.
fn check_features(members: &BTreeMap<Uuid, Member>) -> Result<(), ServiceError> {
    for owner in members.values().filter(|member| member.weight > 0) {
        let lacking = owner.features().missing();
        for other in members.values() {
            let missing = other.features().intersection(lacking);
            if missing != FeatureSet::NONE {
                return Err(refusal(format!(
                    "the member {} cannot own partitions, because it lacks features that the \
                     member {} has: {missing}; start it with `--weight 0`, or give both the same \
                     features",
                    owner.name, other.name
                )));
            }
        }
    }
    Ok(())
}

fn check_link(entry: &Member, route: Option<&Route>) -> Result<(), ServiceError> {
    let reason = match route {
        _ if entry.metered => "has a metered link",
        Some(Route::Relayed(_)) => "has no direct link to this node",
        Some(Route::Bundle) => "exchanges only bundles",
        Some(Route::Local | Route::Direct | Route::Unreachable) | None => return Ok(()),
    };
    Err(indirect(&entry.name, reason))
}

fn indirect(name: &str, reason: &str) -> ServiceError {
    refusal(format!(
        "the member {name} {reason}, but the members of a sharded cluster must reach each other; \
         connect it, or remove it from the cluster"
    ))
}

fn refusal(detail: String) -> ServiceError {
    ServiceError::conflict(None, detail)
}

fn lost_partitions(survey: &Survey) -> PartitionSet {
    let present = survey.iter().map(|(_, capacity)| capacity.present);
    present.fold(PartitionSet::USER, PartitionSet::difference)
}

async fn compute_layout(
    survey: &Survey,
    replication_factor: Option<u8>,
    previous: Option<Layout>,
) -> Result<Layout, ServiceError> {
    const FIELD: &str = "replication_factor";
    let copies = replication_factor.or(previous.as_ref().map(|it| it.replication_factor));
    let copies = copies.ok_or_else(|| {
        let detail = "the cluster has no layout yet; give a replication factor, such as 3";
        ServiceError::conflict(Some(FIELD), detail)
    })?;
    let members = survey
        .iter()
        .map(|(it, capacity)| (it.clone(), capacity.present));
    let members: Vec<_> = members.collect();
    long_read(move || {
        Layout::compute(&members, copies, previous.as_ref()).map_err(|error| match error {
            PlacementError::ReplicationFactor => ServiceError::invalid(FIELD, error.to_string()),
            _ => refusal(error.to_string()),
        })
    })
    .await
}

fn plan(survey: &Survey, layout: &Layout) -> RebalancePlan {
    let disk_bytes = |partition| {
        let sizes = survey.iter().map(|(_, it)| it.disk_bytes(partition));
        sizes.max().unwrap_or(0)
    };
    let moves = survey.iter().map(|(member, capacity)| {
        let owned = layout.partitions_of(member.store);
        let missing = owned.difference(capacity.present);
        MemberMoves {
            name: member.name.clone(),
            zone: member.zone.clone(),
            weight: member.weight,
            owns: owned.len(),
            bootstraps: missing.len(),
            releases: capacity.present.difference(owned).len(),
            needed_bytes: missing.iter().map(disk_bytes).fold(0, u64::saturating_add),
            available_bytes: capacity.available_bytes(),
        }
    });
    RebalancePlan {
        applied: false,
        replication_factor: layout.replication_factor,
        members: moves.collect(),
        lost: numbers(layout.accepted_loss),
    }
}

/// Refuses a plan that needs more space than a member has. Releases free nothing in time: they
/// follow the bootstraps.
fn check_space(plan: &RebalancePlan, survey: &Survey) -> Result<(), ServiceError> {
    for (moves, (_, capacity)) in plan.members.iter().zip(survey) {
        let available = moves.available_bytes.unwrap_or(u64::MAX);
        let reason = match &capacity.write_fault {
            _ if moves.needed_bytes > available => format!(
                "they need about {} MiB, and it has {} MiB",
                moves.needed_bytes.div_ceil(BYTES_PER_MIB),
                available / BYTES_PER_MIB
            ),
            Some(fault) if moves.bootstraps > 0 => fault.clone(),
            _ => continue,
        };
        return Err(refusal(format!(
            "the member {} has too little disk space for {} more partitions: {reason}; give it \
             more space or a lower weight, or add nodes",
            moves.name, moves.bootstraps
        )));
    }
    Ok(())
}

fn check_loss(lost: PartitionSet, accepted: &[u8]) -> Result<(), ServiceError> {
    let accepted = accepted.iter().copied().map(PartitionId::new).collect();
    let lost = lost.difference(accepted);
    if lost.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "no member has the partitions {:?}; start a node with their data, restore a backup, or \
         give them up with `grapevine cluster rebalance --accept-loss`",
        numbers(lost)
    );
    Err(ServiceError::conflict(Some("accept_loss"), detail))
}
