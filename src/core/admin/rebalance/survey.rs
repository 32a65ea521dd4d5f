//! Asks the members for their partitions, their disk space and their links.

use std::{sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use grapevine_cluster::{Member, MemberList, MemberStatus, Route};
use grapevine_data::ServiceError;
use grapevine_model::{Condition, Layout, LayoutMember, PartitionId, PartitionSet, StoredLayout};
use grapevine_sharding::Capacity;
use tokio::time::{Instant, sleep};

use crate::Layouts;

/// The longest wait until a stored layout is on all members, or in the shard map of this node.
pub(super) const LAYOUT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for the response of a member.
const CAPACITY_TIMEOUT: Duration = Duration::from_secs(5);
/// A survey that lacks a member is repeated for this long: it may have just started.
const LINK_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest wait until the members of a large cluster have dialled each other.
const FULL_MESH_TIMEOUT: Duration = Duration::from_secs(20);
/// The time between two surveys during these waits.
const SURVEY_PERIOD: Duration = Duration::from_millis(100);

/// The state of the cluster before a change of its layout.
pub(super) struct Survey {
    /// The layout that all responding members have.
    pub(super) stored: Option<Arc<StoredLayout>>,
    /// All members, by name.
    pub(super) members: Vec<SurveyedMember>,
}

pub(super) struct SurveyedMember {
    pub(super) entry: Member,
    /// The status of each of its incarnations on the member list.
    pub(super) statuses: Vec<MemberStatus>,
    /// `None` if it is *absent*: it is down, or its disk cannot store a layout.
    pub(super) capacity: Option<Capacity>,
    /// The partitions that it has. For an absent member, those that it may have.
    pub(super) present: PartitionSet,
}

impl Survey {
    /// Asks the members until those that respond have the layout of this node. Without it, a new
    /// node would report its empty partitions as replicas.
    pub(super) async fn take(layouts: &Layouts) -> Result<Self, ServiceError> {
        let began = Instant::now();
        let is_connecting = match layouts.local.cluster.driver() {
            Some(driver) => driver.topology.request_full_mesh().await,
            None => false,
        };
        loop {
            let survey = Self::ask_all(layouts).await;
            let is_complete = survey
                .as_ref()
                .is_ok_and(|survey| survey.absent().next().is_none());
            let timeout = if is_connecting && survey.is_err() {
                FULL_MESH_TIMEOUT
            } else {
                LINK_TIMEOUT
            };
            if is_complete || began.elapsed() >= timeout {
                let survey = survey?;
                let id = survey.stored.as_ref().map(|stored| stored.id);
                let differs = |member: &&SurveyedMember| {
                    member
                        .capacity
                        .as_ref()
                        .is_some_and(|capacity| capacity.layout != id)
                };
                let Some(member) = survey.members.iter().find(differs) else {
                    return Ok(survey);
                };
                if began.elapsed() >= LAYOUT_TIMEOUT {
                    let name = &member.entry.name;
                    return Err(refusal(format!(
                        "the member {name} has another layout; try again later"
                    )));
                }
            }
            sleep(SURVEY_PERIOD).await;
        }
    }

    async fn ask_all(layouts: &Layouts) -> Result<Self, ServiceError> {
        let member_list = MemberList::new(layouts.local.store.clone());
        let list = layouts
            .local
            .long_read(move || Ok(member_list.read()?))
            .await?;
        if let Some(replica) = list.unreadable.first() {
            return Err(refusal(format!(
                "the entry of the member {replica} has not arrived in full; try again later, or \
                 run `grapevine cluster forget {replica}`"
            )));
        }
        let mut entries: Vec<_> = list.clone().into_stores().into_values().collect();
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        let statuses = layouts.local.cluster.members().await;
        let store = |status: &MemberStatus| Some(list.members.get(&status.replica)?.store_id);
        let responses = entries.into_iter().map(|entry| {
            let own = statuses
                .iter()
                .filter(|status| store(status) == Some(entry.store_id));
            ask(layouts, own.cloned().collect(), entry)
        });
        let members = try_join_all(responses).await?;
        let stored = layouts.local.store.snapshot().state().layout().cloned();
        Ok(Self { stored, members })
    }

    pub(super) fn layout(&self) -> Option<&Layout> {
        self.stored.as_ref().map(|stored| &*stored.layout)
    }

    pub(super) fn absent(&self) -> impl Iterator<Item = &SurveyedMember> {
        self.members
            .iter()
            .filter(|member| member.capacity.is_none())
    }

    /// Returns the partitions that no member has, not even an absent one.
    pub(super) fn lost(&self) -> PartitionSet {
        let present = self.members.iter().map(|member| member.present);
        present.fold(PartitionSet::USER, PartitionSet::difference)
    }
}

/// Asks one member. Fails if it is alive, but lacks a direct link to another member.
async fn ask(
    layouts: &Layouts,
    statuses: Vec<MemberStatus>,
    entry: Member,
) -> Result<SurveyedMember, ServiceError> {
    let name = &entry.name;
    let store = entry.store_id;
    check_link(&entry, statuses.last().map(|status| &status.route))?;
    let mut conditions = statuses.iter().filter_map(|status| status.condition);
    let (present, capacity) =
        if conditions.any(Condition::can_commit) || store == layouts.local.store_id() {
            let capacity = layouts.capacities.ask(store, CAPACITY_TIMEOUT).await;
            let capacity = capacity.map_err(|error| {
                refusal(format!(
                    "the member {name} does not respond ({error}); try again later"
                ))
            })?;
            if let Some(other) = capacity.relayed.first() {
                return Err(indirect(other, &format!("has no direct link to {name}")));
            }
            (capacity.present, Some(capacity))
        } else {
            let reported = layouts
                .router
                .shard_maps()
                .borrow()
                .as_ref()
                .and_then(|map| {
                    let node = map.nodes.get(&store).filter(|node| node.layout.is_some())?;
                    Some(
                        node.present
                            .union(node.bootstrapping)
                            .union(map.layout.partitions_of(store)),
                    )
                });
            (reported.unwrap_or(PartitionSet::USER), None)
        };
    Ok(SurveyedMember {
        entry,
        statuses,
        capacity,
        present,
    })
}

fn check_link(entry: &Member, route: Option<&Route>) -> Result<(), ServiceError> {
    let reason = match route {
        _ if entry.is_leaf => "has a metered link",
        Some(Route::Relayed(_)) => "has no direct link to this node",
        Some(Route::Bundle) => "exchanges only bundles",
        Some(Route::Local | Route::Direct | Route::Unreachable) | None => return Ok(()),
    };
    Err(indirect(&entry.name, reason))
}

fn indirect(name: &str, reason: &str) -> ServiceError {
    refusal(format!(
        "the member {name} {reason}, but the members of a sharded cluster must reach each other; \
         connect it, or let the cluster forget it"
    ))
}

pub(super) fn refusal(detail: String) -> ServiceError {
    ServiceError::conflict(None, detail)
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
