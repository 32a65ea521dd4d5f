//! `grapevine cluster`: shows the members, waits for convergence, invites and removes members.

mod forget;
pub(crate) mod health;
mod hints;
mod invitations;
mod layout;
mod status;

use std::time::Duration;

use anyhow::bail;
use clap::{Args, Subcommand};
use grapevine_api::Voter;
use grapevine_client::{Client, ClientError, Convergence, Voters, VotersBody};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::terminal::{Column, Confirmation, Output, Stop, counted, printable, table, yes_no};
use crate::cluster::hints::Hints;

/// The longest wait for convergence in one request.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// How often the command counts the live members.
const MEMBERS_PERIOD: Duration = Duration::from_millis(100);

/// The consequence of `cluster voters set --anew`.
const ANEW_NOTE: &str = "with --anew, all leases end, and their holders lose them";

/// Show the cluster, wait for it, shard it, and invite or forget members
#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Show the state of a node, its members and its warnings
    ///
    /// In a large cluster, it shows only a few members: first those that need attention.
    #[command(
        after_help = "Examples:\n  grapevine cluster status\n  grapevine cluster status --watch --every 5"
    )]
    Status(Status),
    /// List the members, with their addresses, clocks and secrets
    #[command(after_help = "Example:\n  grapevine cluster members --json")]
    Members,
    /// Create the string with which a machine joins, and print it once
    ///
    /// The new machine runs `grapevine serve --join STRING`. To replace a leaf that has lost its
    /// disk or was locked out, invite its name again.
    #[command(after_help = "Examples:\n  grapevine cluster invite --leaf shop7\n  \
            grapevine cluster invite --leaf shop8 --read catalog/ --write 'shops/{name}/'\n  \
            grapevine cluster invite --hub\n  \
            grapevine cluster invite --leaf --uses 50 --seed https://office.example/")]
    Invite(invitations::Invite),
    /// List the invitations and the machines that have used them, or revoke one
    #[command(after_help = "Example:\n  grapevine cluster invitations")]
    Invitations(invitations::Invitations),
    /// Replace the prefixes that a leaf with a scope only reads, or add write prefixes
    ///
    /// At its next sync, the leaf drops the keys that leave its scope, and gets the new ones. A
    /// write prefix can never be removed.
    #[command(
        after_help = "Examples:\n  grapevine cluster scope shop7 --read catalog/ --read prices/\n  \
            grapevine cluster scope --all --write 'points/{name}/'"
    )]
    Scope(invitations::Scope),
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
    /// Give the partitions of a lost member to a new node, and forget the lost member
    ///
    /// Nothing else moves. A new node with the name and the address of the lost one needs no
    /// command.
    #[command(after_help = "Example:\n  grapevine cluster replace n3 n6")]
    Replace(layout::Replace),
    /// Show the partition of a key, its owners and their state
    #[command(after_help = "Example:\n  grapevine cluster locate greeting")]
    Locate {
        /// A key, the id of a contact, or the name of a counter, set or topic
        key: String,
    },
    /// Forget members that will not come back, so that garbage collection does not wait for them
    ///
    /// If several members have the same name, forgets those that are not alive. A forgotten member
    /// rejoins if it comes back. To lock out a stolen leaf, add --revoke.
    ///
    /// If a `bundle export` of a leaf has unsent writes, import it first. The cluster stops keeping
    /// the deletions with which they must be merged.
    #[command(after_help = "Examples:\n  grapevine cluster forget ship shop7\n  \
            grapevine cluster forget shop7 --revoke")]
    Forget {
        /// Names of the members, or their replica ids from `cluster members --json`
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<String>,
        /// Lock leaves out, alive or not: also revoke their keys, invitations and access tokens
        #[arg(long)]
        revoke: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Close a leaf from a hub: it refuses writes and sends its last ones, and then its key ends
    ///
    /// Exit code 1 means that the leaf has not confirmed that. Nothing has ended then.
    #[command(after_help = "Example:\n  grapevine cluster close shop7")]
    Close {
        /// Name of the leaf
        name: String,
        /// Time limit for the leaf to send its writes, in seconds
        #[arg(long = "for", default_value_t = 30, value_name = "SECONDS",
            value_parser = clap::value_parser!(u64).range(0..=60))]
        seconds: u64,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Make a node leave the cluster for good, after the live hubs have all of its data
    ///
    /// After that, the node refuses writes and answers reads until you stop it. Exit code 1 means
    /// that the node could not leave. It is then a normal member, as before.
    ///
    /// In a sharded cluster, the command first rebalances without the node, and waits for that
    /// without a time limit. `cluster rebalance` gives a node that stays its share again.
    #[command(after_help = "Example:\n  grapevine cluster leave --node https://ship:7801 --for 60")]
    Leave {
        /// Time limit for the members to get the data, in seconds
        #[arg(long = "for", default_value_t = 30, value_name = "SECONDS",
            value_parser = clap::value_parser!(u64).range(0..=60))]
        seconds: u64,
    },
    /// List the writes that a node stores until a replica can be reached, or drop one
    #[command(after_help = "Example:\n  grapevine cluster hints --node https://ship:7801")]
    Hints(Hints),
    /// Show or set the voters: the few members that keep the leases for `grapevine lock`
    Voters {
        #[command(subcommand)]
        action: Option<VotersAction>,
    },
    /// Wait until all members have all writes that were made so far
    ///
    /// Later writes do not delay the command. Without them, all members then have the same data.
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
    /// If most voters are lost for good, run `grapevine cluster forget` for them, and add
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
    /// Show all members and warnings, however many there are
    #[arg(long)]
    all: bool,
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
    /// Succeed when the live members have the writes, even if other members are away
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
                    output.line(&status::members(&status.members))?;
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
            Self::Invite(invite) => invite.run(client, output).await?,
            Self::Scope(scope) => scope.run(client, output).await?,
            Self::Invitations(invitations) => invitations.run(client, output).await?,
            Self::Forget {
                members,
                revoke: true,
                confirmation,
            } => forget::lock_out(&members, confirmation, client, output).await?,
            Self::Forget {
                members,
                revoke: false,
                confirmation,
            } => forget::run(&members, confirmation, client, output).await?,
            Self::Close {
                name,
                seconds,
                confirmation,
            } => {
                let wait = Duration::from_secs(seconds);
                forget::close(&name, wait, confirmation, client, output).await?;
            }
            Self::Leave { seconds } => {
                // With several nodes it would be unclear which one leaves.
                let [node] = &client.each_node()?[..] else {
                    bail!("give exactly one --node: the node that leaves");
                };
                let status = node.cluster().status().await?;
                layout::hand_over(node).await?;
                node.cluster().leave(Duration::from_secs(seconds)).await?;
                let text = "the node has left the cluster; stop it when no client reads from it";
                output.emit_text(&json!({ "left": true }), text)?;
                forget::warn_of_key(&status);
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
        let status_text = |status: &_| status::status_text(status, self.all);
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
            let members = self.members(client, deadline).await?;
            let convergence = self.convergence(client, deadline).await?;
            // A link can end in between, as in a rejoin. A node alone agrees with all live members.
            let compared = count_compared(members, &convergence);
            if compared >= self.members {
                return output.emit(&convergence, convergence_text);
            }
            self.check_time(compared, deadline)?;
            sleep(MEMBERS_PERIOD).await;
        }
    }

    /// Fails with the number of `alive` members, once the time is over.
    fn check_time(&self, alive: usize, deadline: Instant) -> anyhow::Result<()> {
        let alive = counted(alive, "member is", "members are");
        anyhow::ensure!(
            Instant::now() < deadline,
            "{alive} alive; expected {}",
            self.members
        );
        Ok(())
    }

    /// Waits until enough members are alive, and returns the names of all members.
    async fn members(&self, client: &Client, deadline: Instant) -> anyhow::Result<Vec<String>> {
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
            let names = status.members.into_iter().map(|member| member.name);
            match status.node.unmet {
                None if alive >= self.members => return Ok(names.collect()),
                None => self.check_time(alive, deadline)?,
                Some(reason) if Instant::now() >= deadline => bail!("{}", printable(&reason)),
                Some(_) => {}
            }
            sleep(MEMBERS_PERIOD).await;
        }
    }

    /// Waits until the members agree.
    async fn convergence(&self, client: &Client, deadline: Instant) -> anyhow::Result<Convergence> {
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
                return Ok(convergence);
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
                let mut lines = vec![convergence_text(&convergence) + advice.unwrap_or("")];
                // A warning often has the reason why a live member does not catch up.
                if !convergence.disagreeing.is_empty()
                    && let Ok(status) = cluster.status().await
                {
                    lines.extend(status.warnings.iter().map(|warning| printable(warning)));
                }
                bail!("{}", lines.join("; "));
            }
        }
    }
}

/// Returns the number of `members` that have taken part. A lost member can have a live namesake.
fn count_compared(mut members: Vec<String>, convergence: &Convergence) -> usize {
    for name in convergence.uncompared.iter().chain(&convergence.absent) {
        if let Some(index) = members.iter().position(|member| member == name) {
            members.swap_remove(index);
        }
    }
    members.len()
}

fn convergence_text(convergence: &Convergence) -> String {
    let disagreeing = &convergence.disagreeing;
    let uncompared = &convergence.uncompared;
    let is_everybody = uncompared.is_empty() && convergence.absent.is_empty();
    let live = if is_everybody { "" } else { "live " };
    let mut parts = Vec::new();
    if convergence.converged {
        parts.push(format!("all {live}members have all earlier writes"));
    }
    let mut list = |names: &[String], what: &str| {
        if !names.is_empty() {
            let names = printable(&grapevine_cluster::name_list(names));
            parts.push(format!("these members {what}: {names}"));
        }
    };
    list(disagreeing, "do not have the same data yet");
    list(uncompared, "are not alive and could not be compared");
    list(&convergence.absent, "are absent and were left out");
    parts.join("; ")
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_whose_link_has_ended_does_not_count_as_compared() {
        let names = |text: &str| text.split_whitespace().map(str::to_owned).collect();
        for (uncompared, absent, compared) in
            [("hub", "ship", 2), ("hub hub", "ship", 1), ("new", "", 4)]
        {
            let convergence = Convergence {
                converged: true,
                disagreeing: Vec::new(),
                uncompared: names(uncompared),
                absent: names(absent),
                reason: None,
            };
            assert_eq!(
                count_compared(names("clinic hub hub ship"), &convergence),
                compared
            );
        }
    }
}
