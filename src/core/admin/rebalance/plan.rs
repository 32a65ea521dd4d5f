//! Computes a new layout from a survey, and checks that it can work.

use grapevine_api::{MemberMoves, RebalancePlan, Replacement};
use grapevine_data::ServiceError;
use grapevine_model::{
    FeatureSet, Layout, LayoutMember, PartitionId, PartitionSet, PlacementError, PlacementLimits,
};
use grapevine_sharding::Capacity;
use uuid::Uuid;

use super::survey::{Survey, layout_member, numbers, refusal};
use crate::Layouts;

const BYTES_PER_MIB: u64 = 1 << 20;

/// Spreads the partitions over the members. The stores in `leaving` get none.
///
/// If owners were only removed, or one is absent, this is a *repair*: it makes the missing copies
/// and moves nothing else.
pub(super) async fn spread(
    layouts: &Layouts,
    survey: &Survey,
    replication_factor: Option<u8>,
    leaving: &[Uuid],
) -> Result<Layout, ServiceError> {
    const FIELD: &str = "replication_factor";
    let previous = survey.layout().cloned();
    let previous_copies = previous.as_ref().map(|layout| layout.replication_factor);
    let copies = replication_factor.or(previous_copies).ok_or_else(|| {
        let detail = "the cluster has no layout yet; give a replication factor, such as 3";
        ServiceError::conflict(Some(FIELD), detail)
    })?;
    let keeps_copies = previous_copies == Some(copies);
    if let Some(absent) = survey
        .absent()
        .find(|member| member.entry.weight > 0 && !keeps_copies)
    {
        let name = &absent.entry.name;
        return Err(refusal(format!(
            "the member {name} does not respond, and a new replication factor needs all members; \
             start it, or run `grapevine cluster forget {name}` if it is lost"
        )));
    }
    let mut members = Vec::new();
    let mut limits = PlacementLimits::default();
    for surveyed in &survey.members {
        let entry = &surveyed.entry;
        let capacity = surveyed.capacity.as_ref();
        let stored = survey
            .layout()
            .and_then(|layout| layout.member(entry.store_id));
        let mut member = match (capacity, stored) {
            (Some(_), _) => layout_member(entry.clone()),
            (None, Some(member)) => member.clone(),
            // A node whose first layout names it takes its partitions for whole, even empty ones.
            (None, None) => continue,
        };
        if leaving.contains(&member.store) {
            member.weight = 0;
        }
        if capacity.is_none_or(|capacity| capacity.write_fault.is_some()) {
            limits.unavailable.push(member.store);
        }
        limits.is_repair |= capacity.is_none() && member.weight > 0;
        members.push((member, surveyed.present));
    }
    limits.is_repair |= keeps_copies
        && previous
            .as_ref()
            .is_some_and(|layout| only_loses_owners(layout, &members));
    layouts
        .local
        .long_read(move || {
            Layout::compute(&members, copies, previous.as_ref(), &limits).map_err(|error| {
                match error {
                    PlacementError::ReplicationFactor => {
                        ServiceError::invalid(FIELD, error.to_string())
                    }
                    _ => refusal(error.to_string()),
                }
            })
        })
        .await
}

fn only_loses_owners(previous: &Layout, members: &[(LayoutMember, PartitionSet)]) -> bool {
    let before: Vec<_> = previous
        .members
        .iter()
        .filter(|member| member.weight > 0)
        .collect();
    let after: Vec<_> = members
        .iter()
        .filter(|(member, _)| member.weight > 0)
        .collect();
    after.len() < before.len() && after.iter().all(|(member, _)| before.contains(&member))
}

/// Returns the store that is replaced, and the layout after that.
pub(super) fn replace(
    survey: &Survey,
    Replacement { old, new }: &Replacement,
) -> Result<(Uuid, Layout), ServiceError> {
    let layout = survey.layout().ok_or_else(|| {
        refusal(format!(
            "the cluster has no layout, so every member has all data; run `grapevine cluster \
             forget {old}`"
        ))
    })?;
    let owns = |store| !layout.partitions_of(store).is_empty();
    let lost = layout
        .members
        .iter()
        .find(|member| member.name == *old && owns(member.store));
    let lost = lost.ok_or_else(|| refusal(format!("no owner of partitions has the name {old}")))?;
    let listed = survey
        .members
        .iter()
        .filter(|member| member.entry.store_id == lost.store);
    if listed
        .flat_map(|member| &member.statuses)
        .any(|status| status.alive)
    {
        return Err(refusal(format!(
            "the member {old} is alive; stop it first, or use `grapevine cluster leave`"
        )));
    }
    let successor = survey
        .members
        .iter()
        .find(|member| member.entry.name == *new && member.capacity.is_some());
    let reason = match successor.map(|member| &member.entry) {
        None => "is not a running member; start it first",
        Some(entry) if entry.weight == 0 => "has the weight 0; start it with another weight",
        Some(entry) if owns(entry.store_id) => {
            "owns partitions already; name a new node, or forget the lost one and rebalance"
        }
        Some(entry) => {
            return Ok((
                lost.store,
                layout.with_replacement(lost.store, &layout_member(entry.clone())),
            ));
        }
    };
    Err(refusal(format!("{new} {reason}")))
}

/// Returns the moves that lead to `layout`. Fails if a member has too little space for them.
pub(super) fn moves(
    survey: &Survey,
    layout: &Layout,
    lost: PartitionSet,
) -> Result<RebalancePlan, ServiceError> {
    let disk_bytes = |partition| {
        let capacities = survey.members.iter().flat_map(|member| &member.capacity);
        capacities
            .map(|capacity| capacity.disk_bytes(partition))
            .max()
            .unwrap_or(0)
    };
    let mut members = Vec::new();
    for surveyed in &survey.members {
        let entry = &surveyed.entry;
        let capacity = surveyed.capacity.as_ref();
        let owned = layout.partitions_of(entry.store_id);
        let missing = owned.difference(surveyed.present);
        let moves = MemberMoves {
            name: entry.name.clone(),
            zone: entry.zone.clone(),
            weight: layout
                .member(entry.store_id)
                .map_or(entry.weight, |member| member.weight),
            owns: owned.len(),
            bootstraps: missing.len(),
            releases: capacity.map_or(0, |capacity| capacity.present.difference(owned).len()),
            needed_bytes: missing.iter().map(disk_bytes).fold(0, u64::saturating_add),
            available_bytes: capacity.and_then(Capacity::available_bytes),
        };
        // A member that is stuck in an earlier rebalance must not block the one that relieves it.
        if !survey
            .layout()
            .is_some_and(|layout| layout.partitions_of(entry.store_id).includes(owned))
        {
            check_space(
                &moves,
                capacity.and_then(|capacity| capacity.write_fault.clone()),
            )?;
        }
        members.push(moves);
    }
    Ok(RebalancePlan {
        applied: false,
        replication_factor: layout.replication_factor,
        members,
        lost: numbers(lost),
        absent: survey
            .absent()
            .map(|member| member.entry.name.clone())
            .collect(),
        warnings: zone_warnings(&layout.members),
    })
}

/// Names the members that lack a zone although others have one.
pub(super) fn zone_warnings(members: &[LayoutMember]) -> Vec<String> {
    let has_zones = members.iter().any(|member| !member.zone.is_empty());
    let lacking = members
        .iter()
        .filter(|member| has_zones && member.weight > 0 && member.zone.is_empty());
    let warning = |LayoutMember { name, .. }: &LayoutMember| {
        format!(
            "{name} has no zone, so it counts as a further zone and can get far more than its share; \
         start it with `--zone`"
        )
    };
    lacking.map(warning).collect()
}

/// Refuses moves that need more space than the member has. Releases free nothing in time: they
/// follow the bootstraps.
fn check_space(moves: &MemberMoves, write_fault: Option<String>) -> Result<(), ServiceError> {
    let available = moves.available_bytes.unwrap_or(u64::MAX);
    let reason = match write_fault {
        _ if moves.needed_bytes > available => format!(
            "they need about {} MiB, and it has {} MiB",
            moves.needed_bytes.div_ceil(BYTES_PER_MIB),
            available / BYTES_PER_MIB
        ),
        Some(fault) if moves.bootstraps > 0 => fault,
        _ => return Ok(()),
    };
    Err(refusal(format!(
        "the member {} has too little disk space for {} more partitions: {reason}; give it more \
         space or a lower weight, or add nodes",
        moves.name, moves.bootstraps
    )))
}

/// Refuses an owner that lacks a feature of another member, because that member would send it
/// requests that it cannot serve.
pub(super) fn check_features(survey: &Survey, leaving: &[Uuid]) -> Result<(), ServiceError> {
    let entries = survey.members.iter().map(|member| &member.entry);
    let members = entries.filter(|member| !leaving.contains(&member.store_id));
    for owner in members.clone().filter(|member| member.weight > 0) {
        let lacking = owner.features.missing();
        for other in members.clone() {
            let missing = other.features.intersection(lacking);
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

pub(super) fn check_loss(lost: PartitionSet, accepted: &[u8]) -> Result<(), ServiceError> {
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
