//! The text of `grapevine cluster status`. It fits a screen in a cluster of any size.

use std::cmp::Reverse;

use grapevine_api::RefusedPeer;
use grapevine_client::{ClusterStatus, Member, Route};
use grapevine_util::network::is_url;

use super::{invitations::scope_text, layout};
use crate::terminal::{Column, counted, or_dash, printable, table, yes_no};

/// Maximum number of members that are shown without `--all`.
const MAX_MEMBERS: usize = 10;

/// Maximum number of warnings of one kind that are shown without `--all`.
const MAX_WARNINGS: usize = 3;

pub(super) fn status_text(status: &ClusterStatus, all: bool) -> String {
    let node = &status.node;
    // A limited token gets only a warning that says so.
    if node.name.is_empty() {
        return printable(&status.warnings.join("; "));
    }
    let title = format!(
        "{} of {}, version {}, up {}\n{}",
        printable(&node.name),
        printable(&node.cluster),
        node.version,
        duration(node.uptime_ms),
        summary(&status.members)
    );
    let mut lines = Vec::new();
    for mut same_kind in warnings(status) {
        if !all && same_kind.len() > MAX_WARNINGS {
            let hidden = same_kind.split_off(MAX_WARNINGS - 1).len();
            same_kind.push(format!("  and {hidden} more; --all shows them"));
        }
        lines.extend(same_kind.iter().map(|line| printable(line)));
    }
    let mut sections = vec![title, lines.join("\n")];
    sections.push(overview(status, all));
    sections.extend(status.sharding.as_ref().map(layout::sharding_text));
    sections.retain(|section| !section.is_empty());
    sections.join("\n\n")
}

fn summary(members: &[Member]) -> String {
    let count = |selects: fn(&&Member) -> bool| members.iter().filter(selects).count();
    let mut text = counted(members.len(), "member", "members");
    let leaves = count(|member| member.leaf);
    if leaves > 0 {
        let hubs = counted(members.len() - leaves, "hub", "hubs");
        text.extend([" (", &hubs, ", ", &counted(leaves, "leaf", "leaves"), ")"]);
    }
    let away = count(|member| !member.alive);
    let behind = count(|member| member.behind_ms.is_some());
    format!(
        "{text}: {} alive, {away} away, {behind} behind",
        members.len() - away
    )
}

/// Returns the warnings, grouped by their kind.
fn warnings(status: &ClusterStatus) -> Vec<Vec<String>> {
    let of_members = |what: &str, why: fn(&Member) -> Option<String>| -> Vec<String> {
        let line = |member: &Member| Some(format!("{what}: {} ({})", member.name, why(member)?));
        status.members.iter().filter_map(line).collect()
    };
    let of_peers = |what: &str, peers: &[RefusedPeer]| -> Vec<String> {
        let line = |peer: &RefusedPeer| {
            if peer.name.is_empty() && is_url(&peer.address) {
                return format!("cannot connect to {}: {}", peer.address, peer.reason);
            }
            let at = if peer.name.is_empty() { "" } else { " at " };
            format!("{what} {}{at}{}: {}", peer.name, peer.address, peer.reason)
        };
        peers.iter().map(line).collect()
    };
    let clock = status.node.clock_fault.iter();
    let hints = status.hints.oldest_age_ms.map(|age_ms| {
        let count = status.hints.count;
        format!(
            "hints that wait for a replica: {count} for {}",
            duration(age_ms)
        )
    });
    let damaged = status.damaged.iter();
    let reused_dots = status.reused_dots.iter();
    let divergences = status.divergences.iter();
    let blockers = status.collection.blocked_by.iter().map(|member| {
        let time = duration(member.blocked_ms);
        let name = if member.name.is_empty() {
            &member.replica
        } else {
            &member.name
        };
        format!(
            "garbage collection waits for: {name} ({}) for {time}",
            member.why
        )
    });
    vec![
        status.warnings.clone(),
        reused_dots
            .map(|id| format!("may have lost writes: {id}"))
            .collect(),
        status.node.unmet.iter().cloned().collect(),
        clock
            .map(|fault| format!("refuses writes: {fault}"))
            .collect(),
        of_peers("refused", &status.refused),
        of_members("not ready", bad_condition),
        of_members("has fewer features", |member| {
            let missing = &member.missing_features;
            (!missing.is_empty()).then(|| format!("it lacks {}", missing.join(", ")))
        }),
        of_members("sync is stalled", |member| {
            let why = "it is alive, but the backlog does not shrink";
            member.stalled.then(|| why.to_owned())
        }),
        hints.into_iter().collect(),
        damaged.map(|id| format!("damaged: {id}")).collect(),
        divergences
            .map(|member| format!("different data: {}", member.name))
            .collect(),
        blockers.collect(),
    ]
}

fn bad_condition(member: &Member) -> Option<String> {
    member
        .condition
        .clone()
        .filter(|condition| condition != "healthy")
}

/// Returns why a member needs attention. Writes that are on their way are no reason.
fn problem(member: &Member) -> Option<String> {
    if !member.alive {
        let time = member
            .last_heard_ms
            .map(|ms| format!(" for {}", duration(ms)));
        let state = member.absence.as_ref().map_or("away", |_| "absent");
        return Some(format!("{state}{}", time.unwrap_or_default()));
    }
    bad_condition(member)
        .or_else(|| {
            member
                .behind_ms
                .map(|ms| format!("behind by {}", duration(ms)))
        })
        .or_else(|| member.stalled.then(|| "stalled".to_owned()))
}

/// Returns the table of the members. Those with a problem come first, and among them the hubs.
/// Leaves that are only away come after the sick ones, because many may be switched off.
fn overview(status: &ClusterStatus, all: bool) -> String {
    let members = &status.members;
    let mut sorted: Vec<&Member> = members.iter().collect();
    sorted.sort_by_cached_key(|member| {
        let time_ms = member
            .behind_ms
            .or(member.last_heard_ms)
            .unwrap_or(u64::MAX);
        (
            problem(member).is_none(),
            member.leaf,
            !member.alive,
            Reverse(problem(member).map(|_| time_ms)),
        )
    });
    let max_rows = if all { usize::MAX } else { MAX_MEMBERS };
    let hidden = sorted.split_off(max_rows.min(members.len()));
    let mut alive = members.iter().filter(|member| member.alive);
    let is_cut_off = alive.all(|member| member.leaf && member.route == Route::Local);
    let columns: &[Column<Member>] = &[
        ("NAME", |member| member.name.clone()),
        ("KIND", kind),
        ("STATE", |member| {
            problem(member).unwrap_or_else(|| "ok".to_owned())
        }),
        (
            "DATA",
            if is_cut_off {
                offline_progress
            } else if status.reused_dots.is_empty() {
                sync_progress
            } else {
                progress_after_loss
            },
        ),
        ("ROUTE", route),
        ("VERSION", |member| member.version.clone()),
    ];
    let columns = &with_scopes(columns, members);
    if hidden.is_empty() {
        return table(sorted, columns);
    }
    let problems = hidden.iter().copied().filter_map(problem).count();
    format!(
        "{}\n  and {} more, {problems} with a problem; --all shows them",
        table(sorted, columns),
        hidden.len()
    )
}

/// Like [`sync_progress`], on a leaf without a link. It cannot know whether it is in sync.
fn offline_progress(member: &Member) -> String {
    if member.route == Route::Local {
        return "not connected".to_owned();
    }
    sync_progress(member)
}

/// Like [`sync_progress`], after dots were used twice. Equal data may then lack writes.
fn progress_after_loss(member: &Member) -> String {
    if member.alive && member.agrees {
        return "may lack writes".to_owned();
    }
    sync_progress(member)
}

/// Compares the data of a member with that of the responding node.
fn sync_progress(member: &Member) -> String {
    let mut parts = Vec::new();
    for (writes, direction) in [(member.lag, "send"), (member.missing, "receive")] {
        if let Some(writes @ 1..) = writes {
            parts.push(format!(
                "{} to {direction}",
                counted(writes, "write", "writes")
            ));
        }
    }
    if parts.is_empty() {
        return match (member.alive, member.agrees) {
            (true, true) => "in sync",
            (true, false) => "syncing",
            (false, _) => "unknown",
        }
        .to_owned();
    }
    let remaining_ms = member.remaining_ms.filter(|ms| *ms > 0 && !member.stalled);
    parts.extend(remaining_ms.map(|ms| format!("{} left", duration(ms))));
    parts.join(", ")
}

fn kind(member: &Member) -> String {
    let lifetime = if member.ephemeral { "ephemeral " } else { "" };
    format!("{lifetime}{}", if member.leaf { "leaf" } else { "hub" })
}

fn route(member: &Member) -> String {
    match member.route {
        Route::Local => "this node".to_owned(),
        Route::Direct => "direct".to_owned(),
        Route::Relayed => format!("via {}", member.via.join(", ")),
        Route::Bundle => "bundle".to_owned(),
        Route::Unreachable => "unreachable".to_owned(),
    }
}

pub(super) fn members(members: &[Member]) -> String {
    let columns: &[Column<Member>] = &[
        ("NAME", |member| member.name.clone()),
        ("KIND", kind),
        ("ALIVE", |member| yes_no(member.alive)),
        ("AGREES", |member| yes_no(member.agrees)),
        ("LAG", |member| or_dash(member.lag)),
        ("BEHIND", |member| or_dash(member.behind_ms.map(duration))),
        ("HEARD", |member| {
            or_dash(member.last_heard_ms.map(duration))
        }),
        ("CLOCK", |member| {
            or_dash(
                member
                    .clock_offset_ms
                    .map(|offset| format!("{offset:+} ms")),
            )
        }),
        ("HTTP", |member| member.http.clone()),
        ("PEER", |member| member.peer.clone()),
        ("VERSION", |member| member.version.clone()),
        ("SECRETS", |member| member.secret_fingerprints.join(",")),
    ];
    table(members, &with_scopes(columns, members))
}

/// Adds the column of the scopes, if a member has one.
fn with_scopes(columns: &[Column<Member>], members: &[Member]) -> Vec<Column<Member>> {
    let mut columns = columns.to_vec();
    if members.iter().any(|member| member.scope.is_some()) {
        columns.push(("SCOPE", |member| {
            or_dash(member.scope.as_ref().map(scope_text))
        }));
    }
    columns
}

fn duration(ms: u64) -> String {
    match ms / 1_000 {
        0 => format!("{ms} ms"),
        seconds @ 1..60 => format!("{seconds} s"),
        seconds @ 60..3_600 => format!("{} min", seconds / 60),
        seconds @ 3_600..86_400 => format!("{} h", seconds / 3_600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn member(name: &str, route: &str, via: &[&str], stalled: bool) -> Member {
        let member = json!({
            "name": name, "replica": "", "http": "", "peer": "", "alive": true, "agrees": false,
            "lag": 3, "last_heard_ms": 0, "clock_offset_ms": null, "route": route, "via": via,
            "received_bytes": 1_500_000, "sent_bytes": 20, "missing": 700,
            "remaining_ms": 130_000, "stalled": stalled, "version": "",
            "secret_fingerprints": [], "missing_features": [], "leaf": false, "ephemeral": false,
        });
        serde_json::from_value(member).expect("a member")
    }

    fn overview_of(members: Vec<Member>) -> String {
        let status = ClusterStatus {
            members,
            ..ClusterStatus::default()
        };
        overview(&status, false)
    }

    #[test]
    fn a_large_cluster_shows_first_who_needs_attention() {
        let shops = (0..200).map(|number| Member {
            leaf: number < 198,
            ..member(&format!("n{number}"), "direct", &[], false)
        });
        let mut members: Vec<_> = shops.collect();
        members[50].alive = false;
        members[70].behind_ms = Some(300_000);
        members[199].alive = false;
        let text = overview_of(members);
        let names = text
            .lines()
            .filter_map(|line| line.split_whitespace().next());
        assert_eq!(
            names.take(6).collect::<Vec<_>>(),
            ["NAME", "n199", "n70", "n50", "n198", "n0"]
        );
        assert_eq!(text.lines().count(), MAX_MEMBERS + 2);
        assert!(text.contains("behind by 5 min") && text.contains("190 more, 0 with"));
    }

    #[test]
    fn the_table_shows_the_relays_the_backlog_and_the_time_left() {
        let text = overview_of(vec![
            member("home", "direct", &[], false),
            member("ship", "relayed", &["home", "port"], true),
        ]);
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            text.lines().skip(1).map(words).collect::<Vec<_>>(),
            [
                "ship hub stalled 3 writes to send, 700 writes to receive via home, port",
                "home hub ok 3 writes to send, 700 writes to receive, 2 min left direct"
            ]
        );
    }
}
