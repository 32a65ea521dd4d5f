//! The evictions that need an operator's attention, as warnings and as metrics.

use std::collections::BTreeSet;

use grapevine_cluster::name_list;
use grapevine_telemetry::metrics::{Exposition, to_f64};

/// Maximum number of members that a warning names.
const MAX_NAMES: usize = 10;
/// Maximum number of members that a metric names for each state.
const MAX_LABELS: usize = 100;

/// The result of the evictor's last round.
#[derive(Clone, Debug, Default)]
pub(crate) struct EvictionStatus {
    /// The names of the members that this node would evict if it reached most hubs.
    pub(crate) overdue: BTreeSet<String>,
    /// At a hub, the names of the absent members for which the horizon stands still.
    pub(crate) held: BTreeSet<String>,
    /// At a hub, the names of the absent members whose hold has ended.
    pub(crate) unheld: BTreeSet<String>,
    /// Set while this node is evicted.
    pub(crate) rejoin: Option<RejoinStatus>,
}

/// The state of a node that is evicted.
#[derive(Clone, Debug)]
pub(crate) enum RejoinStatus {
    Running,
    /// Every node that it reaches is evicted too. It has the names of its absent evictors.
    Waiting(BTreeSet<String>),
}

impl EvictionStatus {
    pub(crate) fn warnings(&self) -> Vec<String> {
        let rejoin = self.rejoin.as_ref().map(|rejoin| {
            let state = match rejoin {
                RejoinStatus::Running => "the rejoin is running".to_owned(),
                RejoinStatus::Waiting(evictors) if evictors.is_empty() => {
                    "it waits for a member that is not evicted".to_owned()
                }
                RejoinStatus::Waiting(evictors) => format!(
                    "it waits for a member that is not evicted; connect one, or run `{}`",
                    forget_command(evictors)
                ),
            };
            format!("this node was evicted from its cluster, and exchanges no writes until it has rejoined; {state}")
        });
        let overdue = (!self.overdue.is_empty()).then(|| {
            format!(
                "members have been silent for too long, but this node reaches no majority of the \
                 hubs and evicts nobody; if they are lost, run `{}`",
                forget_command(&self.overdue)
            )
        });
        let held = (!self.held.is_empty()).then(|| {
            format!(
                "absent: {}; the cluster keeps its deletions for them while it has space; if they \
                 are lost, run `{}`",
                listed(&self.held),
                forget_command(&self.held)
            )
        });
        let unheld = (!self.unheld.is_empty()).then(|| {
            format!(
                "absent, and the hold has ended: {}; the cluster had no space to keep its deletions \
                 for them, so a key that they have written can come back when they return",
                listed(&self.unheld)
            )
        });
        let warnings = [rejoin, overdue, unheld, held];
        warnings.into_iter().flatten().collect()
    }

    pub(crate) fn export(&self, out: &mut Exposition) {
        let help =
            "Members that are silent for too long, while this node reaches no majority of hubs";
        out.gauge(
            "grapevine_evictions_overdue",
            help,
            to_f64(self.overdue.len()),
        );
        let holds = [("active", &self.held), ("ended", &self.unheld)];
        let absent = holds.into_iter().flat_map(|(hold, names)| {
            let labels =
                move |name: &String| vec![("peer", name.clone()), ("hold", hold.to_owned())];
            names
                .iter()
                .take(MAX_LABELS)
                .map(move |name| (labels(name), 1.0))
        });
        let help =
            "1 for each absent member; the cluster keeps deletions for it while its hold is active";
        out.gauges("grapevine_peer_absent", help, absent);
        let help = "1 if this node was evicted and has not rejoined yet";
        out.flag("grapevine_evicted", help, self.rejoin.is_some());
    }
}

fn listed(names: &BTreeSet<String>) -> String {
    name_list(&names.iter().map(String::as_str).collect::<Vec<_>>())
}

fn forget_command(names: &BTreeSet<String>) -> String {
    let names: Vec<&str> = names.iter().take(MAX_NAMES).map(String::as_str).collect();
    format!("grapevine cluster forget {}", names.join(" "))
}
