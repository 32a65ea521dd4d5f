//! Gathers the metrics of the parts of a node, and adds those of the members.
//!
//! Invariant: the number of series is bounded. At most [`MAX_NAMED_PEERS`] peers are listed by
//! name.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_cluster::{ClusterControl, Health, MemberStatus, Route, transport::TrafficTotals};
use grapevine_telemetry::metrics::{Exposition, Labels, to_f64};
use grapevine_util::clock::WallClock as _;

use super::census::LastCensus;
use crate::{context::NodeContext, workers::expiry::ExpiryMetrics};

/// Maximum number of peers that are listed by name.
const MAX_NAMED_PEERS: usize = 256;

/// The label for all other peers.
const OTHERS: &str = "others";

/// The results of background workers.
#[derive(Clone, Default)]
pub(crate) struct WorkerMetrics {
    pub(crate) census: LastCensus,
    pub(crate) expiry: Arc<ExpiryMetrics>,
}

pub(crate) async fn export(
    node: &NodeContext,
    workers: &WorkerMetrics,
    view: &dyn ClusterControl,
    out: &mut Exposition,
) {
    node.store.measure(out);
    export_census(&workers.census, out);
    workers.expiry.export(out);
    let state = node.store.snapshot().state().clone();
    let lengths = || {
        state
            .partitions()
            .map(|(_, partition)| partition.vector.len())
    };
    let longest = lengths().max().unwrap_or(0);
    let entries = lengths().sum::<usize>();
    let help = "Replica ids in the longest version vector; a crash or a lone start adds one";
    out.gauge("grapevine_replica_ids", help, to_f64(longest));
    let help = "Entries in the version vectors of all partitions";
    out.gauge("grapevine_version_vector_entries", help, to_f64(entries));
    let totals = node.driver.totals();
    totals.traffic.measure(out);
    totals.measure(out);
    let members = view.known_members().await;
    export_traffic(node, out).await;
    export_members(node, &members, out);
    node.gossip.totals().measure(out);
    if let Some(export_features) = node.feature_metrics.get() {
        export_features(out);
    }
    export_health(&view.health().await, &members, out);
    node.eviction_status.borrow().export(out);
    let help =
        "1 if the hub of this leaf cannot store or pass on writes, and no better hub responds";
    let is_unfit = node.driver.hub_warning().is_some();
    out.gauge("grapevine_leaf_hub_unfit", help, f64::from(is_unfit));
    let mut refused = view.refused();
    // A URL may only be unreachable. If its hub refuses this node, the hub counts that.
    refused
        .retain(|peer| peer.replica.is_some() || !grapevine_util::network::is_url(&peer.address));
    let help = "Peers whose handshake was refused in the last minutes";
    out.gauge("grapevine_peers_refused", help, to_f64(refused.len()));
    let help = "1 if the clock of this node is wrong, so that it refuses writes";
    out.flag("grapevine_clock_off", help, view.clock_fault().is_some());
    let confirmed_ms = node.store.confirmed_clock().unix_ms();
    let lag_s = to_f64(node.clock.unix_ms().saturating_sub(confirmed_ms) / 1_000);
    let help = "How far the clock is ahead of confirmed time; deletion by age is this much late";
    out.gauge("grapevine_clock_unconfirmed_seconds", help, lag_s);
    let help = "1 once this node has founded its cluster, or has synced with a member";
    out.flag("grapevine_cluster_met", help, view.unmet().is_none());
    let help = "1 once this node has caught up with its peers since its start";
    out.flag("grapevine_caught_up", help, view.catching_up().is_none());
}

fn export_census(count: &LastCensus, out: &mut Exposition) {
    let count = count.lock().expect("no holder panics").clone();
    let Some(count) = count else {
        return;
    };
    let state = |collection: &str, state: &str, number| {
        let mut labels = labels("collection", collection);
        labels.push(("state", state.to_owned()));
        (labels, to_f64(number))
    };
    let entities = count.stats.iter().flat_map(|(collection, stats)| {
        let name = collection.name();
        [
            state(name, "visible", stats.visible),
            state(name, "hidden", stats.hidden),
        ]
    });
    let help = "Entities by collection, visible or hidden; counted in the background";
    out.gauges("grapevine_entities", help, entities);
    let bytes = count.stats.iter();
    let bytes = bytes
        .map(|(collection, stats)| (labels("collection", collection.name()), to_f64(stats.bytes)));
    let help = "Bytes of the stored entities by collection; counted in the background";
    out.gauges("grapevine_entity_bytes", help, bytes);
    out.gauge(
        "grapevine_conflicting_contacts",
        "Contacts with conflicts; counted in the background",
        to_f64(count.conflicting),
    );
    out.gauge(
        "grapevine_count_timestamp_seconds",
        "Time of the last background count, in seconds since 1970",
        to_f64(count.unix_ms) / 1_000.0,
    );
}

async fn export_traffic(node: &NodeContext, out: &mut Exposition) {
    let traffic = node.driver.traffic_by_peer();
    let bytes = |count: fn(&TrafficTotals) -> u64| {
        let of_peer = traffic.iter().map(move |(name, totals)| {
            let name = if name.is_empty() { OTHERS } else { name };
            (labels("peer", name), count(totals))
        });
        of_peer.collect::<Vec<_>>()
    };
    let help = "Bytes received from a peer";
    out.counts(
        "grapevine_peer_received_bytes",
        help,
        bytes(|of| of.bytes_in),
    );
    let help = "Bytes sent to a peer";
    out.counts("grapevine_peer_sent_bytes", help, bytes(|of| of.bytes_out));
    let waiting = node.driver.peers.reachable().await;
    let waiting = waiting.iter().filter_map(|report| {
        let name = &report.info.as_ref()?.name;
        Some((labels("peer", name), to_f64(report.waiting_bytes)))
    });
    let help = "Bytes that wait to be sent to a peer";
    out.gauges(
        "grapevine_peer_waiting_bytes",
        help,
        waiting.take(MAX_NAMED_PEERS),
    );
}

fn export_members(node: &NodeContext, members: &[MemberStatus], out: &mut Exposition) {
    let help = "Nodes on the member list or alive, including this node";
    out.gauge("grapevine_members", help, to_f64(members.len()));
    let others = members.iter().filter(|member| member.route != Route::Local);
    // A leaf knows only the state of its hub. Without a link, it reaches none of the hubs.
    let is_leaf = node.driver.local().is_leaf;
    let has_link = others.clone().any(|member| member.alive);
    let is_known = |member: &&MemberStatus| !is_leaf || member.alive || !(has_link || member.leaf);
    let mut others: Vec<_> = others.filter(is_known).collect();
    // Alerts need the members with a problem, so these get the limited names first.
    others.sort_by_key(|member| {
        let is_late = member.transfer.behind.is_some() || member.transfer.stalled;
        (member.leaf, !is_late, member.alive)
    });
    let peers = by_name(others.into_iter());
    let each = |value: fn(&MemberStatus) -> Option<f64>| {
        let values = peers.iter().filter_map(move |(name, member)| {
            let value = value(member)?;
            Some((labels("peer", name), value))
        });
        values.collect::<Vec<_>>()
    };
    out.gauges(
        "grapevine_peer_alive",
        "1 if connections lead to the peer, directly or through other members",
        each(|member| Some(f64::from(u8::from(member.alive)))),
    );
    out.gauges(
        "grapevine_peer_route",
        "How data gets to the peer; the value is always 1",
        peers
            .iter()
            .map(|(name, member)| (route_labels(name, &member.route), 1.0)),
    );
    out.gauges(
        "grapevine_peer_condition",
        "The condition that a connected peer reports; the value is always 1",
        peers.iter().filter_map(|(name, member)| {
            let condition = labels("condition", member.condition?.name());
            Some(([labels("peer", name), condition].concat(), 1.0))
        }),
    );
    out.gauges(
        "grapevine_peer_agrees",
        "1 if the peer holds the same data as this node, according to its last digest",
        each(|member| Some(f64::from(u8::from(member.agrees)))),
    );
    out.gauges(
        "grapevine_peer_lag_writes",
        "Writes of this node that the peer lacked when it last reported",
        each(|member| member.lag.map(to_f64)),
    );
    out.gauges(
        "grapevine_peer_behind_seconds",
        "How long the live peer has lacked a write of this node; 0 below about two minutes",
        each(|member| Some(member.transfer.behind.unwrap_or_default().as_secs_f64())),
    );
    out.gauges(
        "grapevine_peer_missing_writes",
        "Writes of the peer that this node lacks",
        each(|member| member.transfer.missing.map(to_f64)),
    );
    out.gauges(
        "grapevine_peer_remaining_seconds",
        "Estimated time until this node and the peer have the same writes",
        each(|member| member.transfer.remaining.map(|left| left.as_secs_f64())),
    );
    out.gauges(
        "grapevine_peer_stalled",
        "1 if the peer is alive, but the backlog has not shrunk for two minutes",
        each(|member| Some(f64::from(u8::from(member.transfer.stalled)))),
    );
    out.gauges(
        "grapevine_peer_last_heard_seconds",
        "Time since the peer was last alive",
        each(|member| member.last_heard.map(|heard| heard.as_secs_f64())),
    );
    out.gauges(
        "grapevine_peer_clock_offset_seconds",
        "How far the peer's clock is ahead of this node's clock; negative if it is behind",
        each(|member| member.clock_offset_ms.map(seconds)),
    );
}

/// Returns the members by name, at most [`MAX_NAMED_PEERS`]. If several incarnations have one name,
/// the live one is returned.
fn by_name<'a>(
    members: impl Iterator<Item = &'a MemberStatus>,
) -> BTreeMap<&'a str, &'a MemberStatus> {
    let mut named: BTreeMap<&str, &MemberStatus> = BTreeMap::new();
    for member in members {
        let name = member.name.as_str();
        if named.len() >= MAX_NAMED_PEERS && !named.contains_key(name) {
            continue;
        }
        let current = named.entry(name).or_insert(member);
        if member.alive && !current.alive {
            *current = member;
        }
    }
    named
}

fn export_health(health: &Health, members: &[MemberStatus], out: &mut Exposition) {
    let collection = &health.collection;
    out.gauge(
        "grapevine_collection_partitions",
        "Partitions, of 256, in which something was garbage-collected",
        to_f64(collection.partitions_collected),
    );
    out.gauge(
        "grapevine_collection_garbage_entities",
        "Entities with deletions that are garbage-collected as soon as every member has them",
        to_f64(collection.garbage),
    );
    out.gauge(
        "grapevine_collection_remembered_entities",
        "Entities with deletions that are kept for clients that were offline",
        to_f64(collection.remembered),
    );
    out.gauge(
        "grapevine_collection_remembered_bytes",
        "Approximate size of the deletions that are kept for clients that were offline",
        to_f64(collection.remembered_bytes),
    );
    // If several blockers have the same name and reason, the last one counts, which is the longest.
    let mut blocked: Vec<_> = collection.blocked_by.iter().collect();
    blocked.sort_by_key(|blocker| blocker.blocked_ms);
    let blocked = blocked.into_iter().rev().take(MAX_NAMED_PEERS).rev();
    let blocked = blocked.map(|blocker| {
        let mut labels = labels("peer", &MemberStatus::name_of(members, blocker.replica));
        labels.push(("why", blocker.why.name().to_owned()));
        (labels, to_f64(blocker.blocked_ms) / 1_000.0)
    });
    let help = "How long a peer has blocked garbage collection, by reason";
    out.gauges("grapevine_collection_blocked_seconds", help, blocked);
    out.gauge(
        "grapevine_diverging_partitions",
        "Partitions that differ from a peer's although both have the same writes; repair is in progress",
        to_f64(health.divergences.len()),
    );
    let alarms = health.alarms;
    let alarm = |kind: &str, number| (labels("kind", kind), number);
    out.counts(
        "grapevine_alarms",
        "Errors that should never happen: damaged rows, differing partitions, and two writes with the same dot",
        [
            alarm("damaged", alarms.damaged),
            alarm("divergences", alarms.divergences),
            alarm("clashes", alarms.clashes),
        ],
    );
}

fn labels(name: &'static str, value: &str) -> Labels {
    vec![(name, value.to_owned())]
}

fn route_labels(peer: &str, route: &Route) -> Labels {
    let (route, via) = match route {
        Route::Local => ("local", String::new()),
        Route::Direct => ("direct", String::new()),
        Route::Relayed(via) => ("relayed", via.join(",")),
        Route::Bundle => ("bundle", String::new()),
        Route::Unreachable => ("unreachable", String::new()),
    };
    vec![
        ("peer", peer.to_owned()),
        ("route", route.to_owned()),
        ("via", via),
    ]
}

/// Converts milliseconds to seconds, with their sign.
fn seconds(ms: i64) -> f64 {
    let seconds = to_f64(ms.unsigned_abs()) / 1_000.0;
    if ms < 0 { -seconds } else { seconds }
}
