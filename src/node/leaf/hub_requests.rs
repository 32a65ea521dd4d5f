//! The requests of a leaf to its hub. A leaf gets no reports of other members. So it asks for their
//! state when somebody looks, and its hub runs its barriers.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use grapevine_cluster::{MemberStatus, Route, calls::Call, driver::CallLinks};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Condition, EntityId, Root};
use grapevine_sync::engine::BarrierKind;
use serde::{Deserialize, Serialize};

/// The time for a request and its response to cross a slow link.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks for the members as the hub sees them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MembersCall;

impl Call for MembersCall {
    const NAME: &'static str = "members";
    type Response = HubView;
    type Error = HubBusy;
}

/// Waits at most `within` until the live members have passed a barrier.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BarrierCall {
    /// If this is set, the members need only the writes that this leaf has. Otherwise they need
    /// the writes of all members.
    pub(crate) leaver: Option<ReplicaId>,
    pub(crate) within: Duration,
}

impl Call for BarrierCall {
    const NAME: &'static str = "barrier";
    type Response = BarrierResult;
    type Error = HubBusy;
}

/// Names entities of the leaf whose dots were used twice. Often only the leaf can notice that, but
/// the operator watches the hubs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReusedDotsCall(pub(crate) Vec<EntityId>);

impl ReusedDotsCall {
    /// Maximum number of entities in one call.
    pub(crate) const MAX_ENTITIES: usize = 50;
}

impl Call for ReusedDotsCall {
    const NAME: &'static str = "reused-dots";
    type Response = ();
    type Error = HubBusy;
}

/// The error has the members that have not passed a barrier.
pub(crate) type BarrierResult = Result<(), BTreeSet<ReplicaId>>;

/// Too many calls of leaves wait at the hub.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HubBusy;

/// Returns `None` if no hub responds.
pub(crate) async fn fetch_hub_view(links: &CallLinks) -> Option<HubView> {
    let (hub, _) = links.hub_connection().await?;
    hub.call(&MembersCall, RESPONSE_TIMEOUT).await.ok()
}

/// Sends the hub some of the `found` entities that are not `reported` yet, and adds them there.
pub(crate) async fn report_reused_dots(
    links: &CallLinks,
    found: &BTreeSet<EntityId>,
    reported: &mut BTreeSet<EntityId>,
) {
    let new = found.difference(reported).cloned();
    let call = ReusedDotsCall(new.take(ReusedDotsCall::MAX_ENTITIES).collect());
    if !call.0.is_empty()
        && let Some((hub, _)) = links.hub_connection().await
        && hub.call(&call, RESPONSE_TIMEOUT).await.is_ok()
    {
        reported.extend(call.0);
    }
}

/// Lets the hub run a barrier. Returns `None` if no hub responds.
pub(crate) async fn request_barrier(
    links: &CallLinks,
    kind: BarrierKind,
    within: Duration,
) -> Option<BarrierResult> {
    let (hub, ourselves) = links.hub_connection().await?;
    let leaver = (kind != BarrierKind::Convergence).then_some(ourselves);
    let call = BarrierCall { leaver, within };
    hub.call(&call, within + RESPONSE_TIMEOUT).await.ok()
}

/// The members as a hub sees them. The leaf has their names and addresses in its member list.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HubView {
    root: Root,
    members: BTreeMap<ReplicaId, MemberState>,
}

/// The fields of a [`MemberStatus`] that change.
#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
struct MemberState {
    alive: bool,
    condition: Option<Condition>,
    agrees: bool,
    lag: Option<u64>,
    missing: Option<u64>,
    behind: Option<Duration>,
    stalled: bool,
    lacks_copy: bool,
    last_heard: Option<Duration>,
    route: Route,
}

impl HubView {
    pub(crate) fn new(root: Root, members: Vec<MemberStatus>) -> Self {
        let states = members.into_iter().map(|member| {
            let state = MemberState {
                alive: member.alive,
                condition: member.condition,
                agrees: member.agrees,
                lag: member.lag,
                missing: member.transfer.missing,
                behind: member.transfer.behind,
                stalled: member.transfer.stalled,
                lacks_copy: member.transfer.lacks_copy,
                last_heard: member.last_heard,
                route: member.route,
            };
            (member.replica, state)
        });
        Self {
            root,
            members: states.collect(),
        }
    }

    /// Completes the `members` of a leaf with this root digest; `None` if it has a scope, and so
    /// other data. A backlog is the sum of those on both sides of the hub, which is an upper bound.
    pub(crate) fn apply(mut self, root: Option<Root>, members: &mut [MemberStatus]) {
        let is_hub = |member: &MemberStatus| {
            let state = self.members.get(&member.replica);
            state.is_some_and(|state| state.route == Route::Local)
        };
        let Some(hub) = members.iter_mut().find(|member| is_hub(member)) else {
            return;
        };
        hub.agrees = root.map_or(hub.agrees, |root| self.root == root);
        if hub.agrees {
            hub.lag = Some(0);
            hub.transfer.missing = Some(0);
        }
        let hub = hub.clone();
        let sum = |one: Option<u64>, other: Option<u64>| Some(one?.saturating_add(other?));
        for member in members
            .iter_mut()
            .filter(|member| member.route != Route::Local)
        {
            let Some(state) = self.members.remove(&member.replica) else {
                continue;
            };
            member.transfer.lacks_copy = state.lacks_copy;
            member.route = match state.route {
                Route::Local => continue,
                Route::Direct => Route::Relayed(vec![hub.name.clone()]),
                Route::Relayed(relays) => Route::Relayed([vec![hub.name.clone()], relays].concat()),
                route @ (Route::Bundle | Route::Unreachable) => route,
            };
            member.alive = state.alive;
            member.condition = state.condition;
            member.agrees = state.agrees && hub.agrees;
            member.lag = sum(state.lag, hub.lag);
            member.last_heard = state.last_heard;
            member.transfer.missing = sum(state.missing, hub.transfer.missing);
            member.transfer.behind = state.behind;
            member.transfer.stalled = state.stalled;
        }
    }
}
