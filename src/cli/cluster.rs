//! `grapevine cluster`: shows the members, waits for convergence, and removes members.

mod layout;

use std::time::Duration;

use anyhow::bail;
use clap::{Args, Subcommand};
use grapevine_api::Voter;
use grapevine_client::{
    Client, ClientError, ClusterStatus, Convergence, Member, Route, Voters, VotersBody,
};
use indicatif::DecimalBytes;
use serde_json::json;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    hints::Hints,
    terminal::{Column, Confirmation, Output, Stop, counted, or_dash, printable, table, yes_no},
};

/// The longest wait for convergence in one request.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// How often the command counts the live members.
const MEMBERS_PERIOD: Duration = Duration::from_millis(100);

/// The limit of `cluster forget`.
const FORGET_NOTE: &str = "a removed member can rejoin while it has the cluster secret; if it was \
    stolen, change the secret and run `grapevine token revoke-all`";

/// The consequence of `cluster voters set --anew`.
const ANEW_NOTE: &str = "with --anew, all leases end, and their holders lose them";

/// Show the cluster, wait for it, shard it, and remove members
#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Show the state of a node, its members and its warnings
    #[command(
        after_help = "Examples:\n  grapevine cluster status\n  grapevine cluster status --watch --every 5"
    )]
    Status(Status),
    /// List the members
    #[command(after_help = "Example:\n  grapevine cluster members --json")]
    Members,
    /// Show the partitions of each member, the progress of a rebalance, and the nodes to back up
    #[command(after_help = "Example:\n  grapevine cluster layout")]
    Layout,
    /// Spread the data over the members, so that each stores only a part
    ///
    /// Run it again after you have added or removed nodes, or changed a zone or a weight. A refused
    /// rebalance moves nothing. The partitions keep moving if you stop the command.
    #[command(
        after_help = "Examples:\n  grapevine cluster rebalance --replication-factor 3 --dry-run\n  \
            grapevine cluster rebalance"
    )]
    Rebalance(layout::Rebalance),
    /// Give the partitions of a lost member to a new node, and remove the lost member
    ///
    /// Nothing else moves. A new node with the name and the address of the lost one needs no command.
    #[command(after_help = "Example:\n  grapevine cluster replace n3 n6")]
    Replace(layout::Replace),
    /// Show the partition of a key, its owners and their state
    #[command(after_help = "Example:\n  grapevine cluster locate greeting")]
    Locate {
        /// A key, the id of a contact, or the name of a counter, set or topic
        key: String,
    },
    /// Remove a member that will not come back, so that garbage collection does not wait for it
    ///
    /// If several members have the same name, removes those that are not alive. A removed member
    /// rejoins if it comes back. To lock out a stolen machine, change the cluster secret and run
    /// `token revoke-all`.
    #[command(after_help = "Example:\n  grapevine cluster forget ship")]
    Forget {
        /// Name of the member, or its replica id from `cluster members --json`
        member: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Make a node leave the cluster for good, after the live members have all of its data
    ///
    /// After that, the node refuses writes and answers reads until you stop it. Exit code 1 means
    /// that the node could not leave. It is then a normal member, as before.
    ///
    /// In a sharded cluster, the command first rebalances without the node, and waits for that
    /// without a time limit. `cluster rebalance` gives a node that stays its share again.
    #[command(after_help = "Example:\n  grapevine cluster leave --node http://ship:7801 --for 60")]
    Leave {
        /// Time limit for the members to get the data, in seconds
        #[arg(long = "for", default_value_t = 30, value_name = "SECONDS",
            value_parser = clap::value_parser!(u64).range(0..=60))]
        seconds: u64,
    },
    /// List the writes that a node stores until a replica can be reached, or drop one
    #[command(after_help = "Example:\n  grapevine cluster hints --node http://ship:7801")]
    Hints(Hints),
    /// Show or set the voters: the few members that keep the leases for `grapevine lock`
    Voters {
        #[command(subcommand)]
        action: Option<VotersAction>,
    },
    /// Wait until all members have the same data
    ///
    /// A member that is not alive cannot be compared, and may have writes that the others lack. The
    /// command names such members, and fails unless you give --live. In a sharded cluster, it also
    /// fails while a partition has too few copies.
    #[command(
        after_help = "Examples:\n  grapevine cluster wait --members 3 --for 30\n  grapevine cluster wait --live"
    )]
    Wait(Wait),
}

#[derive(Debug, Subcommand)]
pub(crate) enum VotersAction {
    /// Show the voters, and whether they can be reached
    #[command(after_help = "Example:\n  grapevine cluster voters show")]
    Show,
    /// Name one, three or five members as the voters, once for the whole cluster
    ///
    /// To replace a voter that is lost, repeat the command with another member in its place.
    /// If most voters are lost for good, remove them with `grapevine cluster forget`, and add
    /// --anew. A refused command changes nothing, and an interrupted one is safe to repeat.
    #[command(
        after_help = "Examples:\n  grapevine cluster voters set ann bob eve\n  \
            grapevine cluster voters set ann joe kim --anew"
    )]
    Set {
        /// Names of the members
        #[arg(required = true, num_args = 1..=5, value_name = "MEMBER")]
        members: Vec<String>,
        /// Most voters are lost for good: begin anew. All leases end
        #[arg(long)]
        anew: bool,
        /// Make all later fencing tokens greater than this one, as after a restore
        #[arg(long, default_value_t = 0, value_name = "NUMBER")]
        min_token: u64,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Refresh the output until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Time between refreshes, in seconds
    #[arg(long, default_value_t = 1, value_name = "SECONDS", requires = "watch",
        value_parser = clap::value_parser!(u64).range(1..=3_600))]
    every: u64,
}

#[derive(Debug, Args)]
pub(crate) struct Wait {
    /// Time limit, in seconds
    #[arg(long = "for", default_value_t = 60, value_name = "SECONDS",
        value_parser = clap::value_parser!(u64).range(0..=86_400))]
    seconds: u64,
    /// Also wait until this many members are alive
    #[arg(long, default_value_t = 1, value_name = "COUNT")]
    members: usize,
    /// Succeed when the live members have the same data, even if other members are away
    #[arg(long)]
    live: bool,
}

impl Action {
    /// Runs the command.
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        match self {
            Self::Status(status) => status.run(client, output).await?,
            Self::Members => {
                let status = client.cluster().status().await?;
                if output.is_json() {
                    for member in &status.members {
                        output.json_line(member)?;
                    }
                } else {
                    output.line(&members(&status.members))?;
                }
            }
            Self::Layout => {
                output.emit(&client.cluster().layout().await?, layout::layout_text)?;
            }
            Self::Rebalance(rebalance) => rebalance.run(client, output).await?,
            Self::Replace(replace) => replace.run(client, output).await?,
            Self::Locate { key } => {
                output.emit(&client.cluster().locate(&key).await?, layout::location_text)?;
            }
            Self::Forget {
                member,
                confirmation,
            } => {
                let replicas = replicas(client, &member).await?;
                confirmation
                    .ask(&layout::removal_text(client, &member).await)
                    .await?;
                for replica in replicas {
                    client.cluster().forget(&replica).await?;
                    let result = json!({ "replica": replica, "forgotten": true });
                    let text = format!("removed {} ({replica})", printable(&member));
                    output.emit_text(&result, &text)?;
                }
                eprintln!("grapevine: {FORGET_NOTE}");
            }
            Self::Leave { seconds } => {
                // With several nodes it would be unclear which one leaves.
                let [node] = &client.each_node()?[..] else {
                    bail!("give exactly one --node: the node that leaves");
                };
                layout::hand_over(node).await?;
                node.cluster().leave(Duration::from_secs(seconds)).await?;
                let text = "the node has left the cluster; stop it when no client reads from it";
                output.emit_text(&json!({ "left": true }), text)?;
            }
            Self::Voters { action } => {
                let voters = match action {
                    Some(VotersAction::Set {
                        members,
                        anew,
                        min_token,
                        confirmation,
                    }) => {
                        if anew {
                            confirmation.ask(ANEW_NOTE).await?;
                        }
                        let body = VotersBody {
                            voters: members,
                            anew,
                            min_token,
                        };
                        client.leases().set_voters_with(&body).await?
                    }
                    Some(VotersAction::Show) | None => client.leases().voters().await?,
                };
                output.emit(&voters, voters_text)?;
            }
            Self::Hints(hints) => hints.run(client, output).await?,
            Self::Wait(wait) => wait.run(client, output).await?,
        }
        Ok(())
    }
}

impl Status {
    async fn run(&self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        if !self.watch {
            let status = client.cluster().status().await?;
            return output.emit(&status, status_text);
        }
        let mut stop = Stop::catch()?;
        loop {
            let status = client.cluster().status().await;
            output.redraw()?;
            match status {
                Ok(status) => output.emit(&status, status_text)?,
                // Keep watching: the node may come back.
                Err(error @ (ClientError::Unreachable { .. } | ClientError::NoResponse { .. })) => {
                    let result = json!({ "error": error.to_string() });
                    output.emit(&result, |_| error.to_string())?;
                }
                Err(error) => return Err(error.into()),
            }
            output.flush()?;
            tokio::select! {
                () = sleep(Duration::from_secs(self.every)) => {}
                signal = stop.requested() => return Ok(signal?),
            }
        }
    }
}

impl Wait {
    async fn run(&self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let deadline = Instant::now() + Duration::from_secs(self.seconds);
        loop {
            let status = match client.cluster().status().await {
                // The nodes may still be starting.
                Err(ClientError::Unreachable { .. }) if Instant::now() < deadline => {
                    sleep(MEMBERS_PERIOD).await;
                    continue;
                }
                status => status?,
            };
            let alive = status.members.iter().filter(|member| member.alive).count();
            if alive >= self.members && status.node.unmet.is_none() {
                break;
            }
            if Instant::now() >= deadline {
                if let Some(reason) = status.node.unmet {
                    bail!("{}", printable(&reason));
                }
                let alive = counted(alive, "member is", "members are");
                bail!("{alive} alive; expected {}", self.members);
            }
            sleep(MEMBERS_PERIOD).await;
        }
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let cluster = client.cluster();
            let wait = left.min(MAX_WAIT);
            let convergence = if self.live {
                cluster.live_converged(wait).await?
            } else {
                cluster.converged(wait).await?
            };
            if convergence.converged {
                return output.emit(&convergence, convergence_text);
            }
            if Instant::now() >= deadline {
                let has_advice = convergence.disagreeing.is_empty();
                if has_advice && convergence.uncompared.is_empty() {
                    bail!("{}", printable(&convergence.reason.unwrap_or_default()));
                }
                let advice = has_advice.then_some(
                    "; with --live, only the live members count. Replace or forget those that \
                     are lost",
                );
                bail!("{}{}", convergence_text(&convergence), advice.unwrap_or(""));
            }
        }
    }
}

fn convergence_text(convergence: &Convergence) -> String {
    let disagreeing = &convergence.disagreeing;
    let uncompared = &convergence.uncompared;
    let live = if uncompared.is_empty() { "" } else { "live " };
    let mut parts = Vec::new();
    if convergence.converged {
        parts.push(format!("all {live}members have the same data"));
    }
    let mut list = |names: &[String], what: &str| {
        if !names.is_empty() {
            let names = printable(&names.join(", "));
            parts.push(format!("these members {what}: {names}"));
        }
    };
    list(disagreeing, "do not have the same data yet");
    list(uncompared, "are not alive and could not be compared");
    parts.join("; ")
}

/// Returns the replica id of a member. `member` is its name or its replica id. If several members
/// have the name, returns those that are not alive.
async fn replicas(client: &Client, member: &str) -> anyhow::Result<Vec<String>> {
    if let Ok(replica) = Uuid::parse_str(member) {
        return Ok(vec![replica.to_string()]);
    }
    let mut named = client.cluster().status().await?.members;
    named.retain(|known| known.name == member);
    match &named[..] {
        [] => bail!("there is no member with the name {}", printable(member)),
        // If the member is alive, the node refuses the request and says why.
        [_] => {}
        _ if named.iter().all(|known| known.alive) => bail!(
            "several live members have the name {}; stop the one that you want to remove, or use its replica id",
            printable(member)
        ),
        _ => named.retain(|known| !known.alive),
    }
    Ok(named.into_iter().map(|known| known.replica).collect())
}

fn status_text(status: &ClusterStatus) -> String {
    let node = &status.node;
    let mut text = format!(
        "{} of {}, version {}, up {}\n\n{}",
        printable(&node.name),
        printable(&node.cluster),
        node.version,
        duration(node.uptime_ms),
        members(&status.members)
    );
    if status.members.len() > 1 {
        text.extend(["\n\n", &transfers(&status.members)]);
    }
    if let Some(sharding) = &status.sharding {
        text.extend(["\n\n", &layout::sharding_text(sharding)]);
    }
    if let Some(reason) = &node.unmet {
        text.extend(["\n\n", &printable(reason)]);
    }
    if let Some(fault) = &node.clock_fault {
        text.push_str("\n\nrefuses writes: ");
        text.push_str(&printable(fault));
    }
    let mut warn = |what: &str, name: &str, why: Option<&str>, lasted_ms: Option<u64>| {
        text.extend(["\n\n", what, ": ", &printable(name)]);
        if let Some(why) = why {
            text.extend([" (", &printable(why), ")"]);
        }
        if let Some(lasted_ms) = lasted_ms {
            text.extend([" for ", &duration(lasted_ms)]);
        }
    };
    for member in &status.members {
        if let Some(condition) = member
            .condition
            .as_deref()
            .filter(|condition| *condition != "healthy")
        {
            warn("not ready", &member.name, Some(condition), None);
        }
        if !member.missing_features.is_empty() {
            let missing = format!("it lacks {}", member.missing_features.join(", "));
            warn("has fewer features", &member.name, Some(&missing), None);
        }
    }
    for member in status.members.iter().filter(|member| member.stalled) {
        let why = "it is alive, but the backlog does not shrink";
        warn("sync is stalled", &member.name, Some(why), None);
    }
    if let Some(age_ms) = status.hints.oldest_age_ms {
        let hints = status.hints.count.to_string();
        warn("hints that wait for a replica", &hints, None, Some(age_ms));
    }
    for peer in &status.refused {
        warn("refused", &peer.name, Some(&peer.reason), None);
    }
    for entity in &status.damaged {
        warn(
            "damaged",
            entity,
            Some("it waits for a copy from a peer"),
            None,
        );
    }
    for member in &status.divergences {
        warn("different data", &member.name, None, None);
    }
    for member in &status.collection.blocked_by {
        let what = "garbage collection waits for";
        warn(
            what,
            &member.name,
            Some(&member.why),
            Some(member.blocked_ms),
        );
    }
    text
}

fn voters_text(voters: &Voters) -> String {
    if voters.voters.is_empty() {
        return "there are no voters; name them with `grapevine cluster voters set`".to_owned();
    }
    let columns: &[Column<Voter>] = &[
        ("NAME", |voter| voter.name.clone()),
        ("REACHABLE", |voter| yes_no(voter.reachable)),
        ("VOTES", |voter| yes_no(voter.voting)),
        ("LEADS", |voter| yes_no(voter.leading)),
    ];
    let mut lines = vec![table(&voters.voters, columns)];
    if !voters.working {
        lines.push("leases do not work now".to_owned());
    }
    for other in &voters.other_groups {
        let names = printable(&other.voters.join(", "));
        let state = if other.stopped {
            "they have stopped"
        } else {
            "leases are paused until most of them have stopped"
        };
        lines.push(format!(
            "these voters have met the other voters {names}; {state}"
        ));
    }
    for lease in &voters.leases_without_room {
        let lease = printable(lease);
        lines.push(format!(
            "the fence of the lease {lease} leaves no room for a greater token; \
                            nobody can acquire it until you run `grapevine lease unbind \
                            --reset`"
        ));
    }
    lines.join("\n")
}

fn members(members: &[Member]) -> String {
    let columns: &[Column<Member>] = &[
        ("NAME", |member| member.name.clone()),
        ("ALIVE", |member| yes_no(member.alive)),
        ("AGREES", |member| yes_no(member.agrees)),
        ("LAG", |member| or_dash(member.lag)),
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
    table(members, columns)
}

/// Returns the table of the routes to the other members, and of the progress of sync.
fn transfers(members: &[Member]) -> String {
    let columns: &[Column<Member>] = &[
        ("NAME", |member| member.name.clone()),
        ("ROUTE", |member| match member.route {
            Route::Local | Route::Direct => "direct".to_owned(),
            Route::Relayed => format!("via {}", member.via.join(", ")),
            Route::Bundle => "bundle".to_owned(),
            Route::Unreachable => "unreachable".to_owned(),
        }),
        ("LAG", |member| or_dash(member.lag)),
        ("MISSING", |member| or_dash(member.missing)),
        ("LEFT", |member| {
            let left = member.remaining_ms.filter(|ms| *ms > 0).map(duration);
            or_dash(member.stalled.then(|| "stalled".to_owned()).or(left))
        }),
        ("RECEIVED", |member| {
            DecimalBytes(member.received_bytes).to_string()
        }),
        ("SENT", |member| DecimalBytes(member.sent_bytes).to_string()),
    ];
    let others = members.iter().filter(|member| member.route != Route::Local);
    table(others, columns)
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
    use super::*;

    #[test]
    fn the_table_of_transfers_shows_the_relays_the_backlog_and_the_time_left() {
        let member = |name: &str, route: &str, via: &[&str], stalled: bool| {
            let member = json!({
                "name": name, "replica": "", "http": "", "peer": "", "alive": true, "agrees": false,
                "lag": 3, "last_heard_ms": 0, "clock_offset_ms": null, "route": route, "via": via,
                "received_bytes": 1_500_000, "sent_bytes": 20, "missing": 700,
                "remaining_ms": 130_000, "stalled": stalled, "version": "",
                "secret_fingerprints": [],
            });
            serde_json::from_value(member).expect("a member")
        };
        let text = transfers(&[
            member("here", "local", &[], false),
            member("home", "direct", &[], false),
            member("ship", "relayed", &["home", "port"], true),
        ]);
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            text.lines().skip(1).map(words).collect::<Vec<_>>(),
            [
                "home direct 3 700 2 min 1.50 MB 20 B",
                "ship via home, port 3 700 stalled 1.50 MB 20 B"
            ]
        );
    }
}
