//! `grapevine cluster rebalance`, `layout` and `leave`: the commands that move partitions or show
//! them.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use grapevine_api::{
    ClusterLayout, LayoutBlock, MemberPartitions, RebalanceBody, RebalancePlan, ShardingStatus,
};
use grapevine_client::{Client, ClientError, ProblemKind};
use grapevine_model::MAX_REPLICATION_FACTOR;
use indicatif::DecimalBytes;
use tokio::time::{Instant, sleep};

use crate::terminal::{
    output::{Output, counted, or_dash, printable, rendered, table, yes_no},
    progress,
    prompt::prompt,
};

/// The time between two requests for the progress.
const PROGRESS_PERIOD: Duration = Duration::from_millis(250);
/// The command gives up if a member blocks, and no partition has moved for this long.
const BLOCKED_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(super) struct Rebalance {
    /// Number of copies of each partition; needed the first time
    #[arg(long, value_name = "COPIES",
        value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_REPLICATION_FACTOR)))]
    replication_factor: Option<u8>,
    /// Show the moves, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Give up the partitions that no member has; lists them and asks first
    #[arg(long)]
    accept_loss: bool,
    /// Do not wait until the partitions have moved
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
}

impl Rebalance {
    pub(super) async fn run(&self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let mut body = RebalanceBody {
            replication_factor: self.replication_factor,
            dry_run: true,
            accept_loss: Vec::new(),
        };
        if self.accept_loss && !self.dry_run {
            body.accept_loss = client.cluster().rebalance(&body).await?.lost;
            confirm_loss(&body.accept_loss).await?;
        }
        body.dry_run = self.dry_run;
        let plan = client.cluster().rebalance(&body).await?;
        output.emit(&plan, plan_text)?;
        output.flush()?;
        let result = if self.dry_run {
            "this was a dry run; nothing has changed"
        } else if self.no_wait {
            "`grapevine cluster layout` shows the progress"
        } else {
            follow(client, |layout| layout.settled).await?;
            "all partitions are on their owners"
        };
        if output.is_json() {
            return Ok(());
        }
        output.line(result)
    }
}

/// Makes the only node of `client` give away its partitions, if the cluster has a layout.
pub(super) async fn hand_over(client: &Client) -> anyhow::Result<()> {
    let local = |layout: &ClusterLayout, holds: fn(&MemberPartitions) -> bool| {
        layout.members.iter().any(|it| it.local && holds(it))
    };
    let is_empty = |layout: &ClusterLayout| local(layout, |it| it.has.is_empty());
    let is_owner = |layout: &ClusterLayout| local(layout, |it| !it.owns.is_empty());
    let layout = client.cluster().layout().await?;
    if layout.sharding.is_none() || is_empty(&layout) {
        return Ok(());
    }
    // This request stores the layout without the node. No partition moves in no time.
    match client.cluster().leave(Duration::ZERO).await {
        Err(ClientError::Problem(problem)) if problem.kind == Some(ProblemKind::NotConverged) => {}
        result => result?,
    }
    follow(client, |layout| is_empty(layout) || is_owner(layout)).await?;
    if is_owner(&client.cluster().layout().await?) {
        bail!("another rebalance gave the node partitions again; let one node leave at a time");
    }
    Ok(())
}

/// Shows a progress bar until the layout `is_done`.
async fn follow(client: &Client, is_done: impl Fn(&ClusterLayout) -> bool) -> anyhow::Result<()> {
    let bar = progress::items("moving partitions", 0);
    let (mut total, mut previous, mut changed_at) = (0, 0, Instant::now());
    loop {
        let layout = client.cluster().layout().await?;
        if layout.sharding.is_some() && is_done(&layout) {
            bar.finish_and_clear();
            return Ok(());
        }
        let remaining: u64 = layout.members.iter().map(remaining_moves).sum();
        if remaining != previous {
            (previous, changed_at) = (remaining, Instant::now());
        }
        total = remaining.max(total);
        bar.set_length(total);
        bar.set_position(total - remaining);
        let blockers: Vec<String> = layout.members.iter().filter_map(block_text).collect();
        if !blockers.is_empty() && changed_at.elapsed() >= BLOCKED_AFTER {
            bar.abandon();
            bail!("the layout is stored, but blocked: {}", blockers.join("; "));
        }
        sleep(PROGRESS_PERIOD).await;
    }
}

/// Counts the bootstraps and releases that a member has before it.
fn remaining_moves(MemberPartitions { owns, has, .. }: &MemberPartitions) -> u64 {
    let settled = owns.iter().filter(|partition| has.contains(partition));
    (owns.len() + has.len() - 2 * settled.count()) as u64
}

/// Asks on standard error, and reads the reply from standard input.
async fn confirm_loss(lost: &[u8]) -> anyhow::Result<()> {
    if lost.is_empty() {
        return Ok(());
    }
    eprintln!("{}", loss_text(lost));
    if !prompt("Give up their data?").await? {
        bail!("nothing has changed; to give up these partitions, enter yes on standard input");
    }
    Ok(())
}

fn loss_text(lost: &[u8]) -> String {
    let numbers: Vec<String> = lost.iter().map(u8::to_string).collect();
    let count = counted(lost.len(), "partition", "partitions");
    format!("no member has {count}: {}", numbers.join(", "))
}

fn plan_text(plan: &RebalancePlan) -> String {
    let mut table = table([
        "NAME",
        "ZONE",
        "WEIGHT",
        "OWNS",
        "BOOTSTRAPS",
        "RELEASES",
        "NEEDS",
        "AVAILABLE",
    ]);
    for member in &plan.members {
        table.add_row([
            printable(&member.name),
            zone_text(&member.zone),
            member.weight.to_string(),
            member.owns.to_string(),
            member.bootstraps.to_string(),
            member.releases.to_string(),
            DecimalBytes(member.needed_bytes).to_string(),
            or_dash(
                member
                    .available_bytes
                    .map(|it| DecimalBytes(it).to_string()),
            ),
        ]);
    }
    let moved: usize = plan.members.iter().map(|member| member.bootstraps).sum();
    let moved = counted(moved, "copy moves", "copies move");
    let summary = format!("replication factor {}; {moved}", plan.replication_factor);
    let mut lines = vec![rendered(&table), String::new(), summary];
    lines.extend((!plan.lost.is_empty()).then(|| loss_text(&plan.lost)));
    lines.join("\n")
}

pub(super) fn layout_text(layout: &ClusterLayout) -> String {
    let mut table = table([
        "NAME",
        "ZONE",
        "WEIGHT",
        "ALIVE",
        "OWNS",
        "PRIMARY",
        "HAS",
        "BOOTSTRAPS",
    ]);
    for member in &layout.members {
        table.add_row([
            printable(&member.name),
            zone_text(&member.zone),
            member.weight.to_string(),
            yes_no(member.alive),
            member.owns.len().to_string(),
            or_dash(layout.sharding.map(|_| member.primaries.to_string())),
            member.has.len().to_string(),
            member.bootstrapping.len().to_string(),
        ]);
    }
    let summary = layout.sharding.as_ref().map_or_else(
        || "the cluster has no layout: every member has all data".to_owned(),
        sharding_text,
    );
    let mut lines = vec![rendered(&table), String::new(), summary];
    lines.extend(layout.members.iter().filter_map(block_text));
    if layout.outdated {
        lines.push("the members have changed; run `grapevine cluster rebalance`".to_owned());
    }
    lines.push(match &layout.backup[..] {
        [] => "the live members do not have all partitions, so no backup is complete".to_owned(),
        names => format!("a complete backup needs: {}", printable(&names.join(", "))),
    });
    lines.join("\n")
}

pub(super) fn sharding_text(status: &ShardingStatus) -> String {
    format!(
        "replication factor {}; partitions: {} moving, {} under-replicated, {} unreachable",
        status.replication_factor, status.moving, status.under_replicated, status.unreachable
    )
}

fn block_text(member: &MemberPartitions) -> Option<String> {
    let reason = match member.blocks? {
        LayoutBlock::Removed => "owns partitions, but is no longer a member",
        LayoutBlock::Down => "owns partitions, and cannot be reached",
        LayoutBlock::Evicted => "was evicted, and has not rejoined yet",
        LayoutBlock::OldLayout => "does not have the newest layout yet",
        LayoutBlock::CannotWrite => "lacks partitions, and cannot write; check its disk",
    };
    Some(format!("{} {reason}", printable(&member.name)))
}

fn zone_text(zone: &str) -> String {
    or_dash((!zone.is_empty()).then(|| printable(zone)))
}
