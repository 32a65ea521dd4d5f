//! `grapevine cluster rebalance`, `replace`, `leave`, `layout` and `locate`: the commands that move
//! partitions or show them.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use grapevine_api::{
    ClusterLayout, KeyLocation, KeyReplica, LayoutBlock, MemberMoves, MemberPartitions,
    RebalanceBody, RebalancePlan, Replacement, ShardingStatus,
};
use grapevine_client::{Client, ClientError, ProblemKind};
use grapevine_model::MAX_REPLICATION_FACTOR;
use indicatif::DecimalBytes;
use tokio::time::{Instant, sleep};

use crate::terminal::{
    Column, Confirmation, Output, counted, or_dash, printable, progress, prompt, table, yes_no,
};

/// The time between two requests for the progress.
const PROGRESS_PERIOD: Duration = Duration::from_millis(250);
/// The command names the members that block when no partition has moved for this long.
const NAME_BLOCKERS_AFTER: Duration = Duration::from_secs(5);
/// The command gives up if a member blocks, and no partition has moved for this long.
const BLOCKED_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct Rebalance {
    /// Number of copies of each partition; needed the first time
    #[arg(long, value_name = "COPIES",
        value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_REPLICATION_FACTOR)))]
    replication_factor: Option<u8>,
    /// Give up the partitions that no member has; lists them and asks first
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    change: LayoutChange,
}

#[derive(Debug, Args)]
pub(crate) struct Replace {
    /// Name of the lost member
    old: String,
    /// Name of a running member that owns no partitions
    new: String,
    #[command(flatten)]
    change: LayoutChange,
}

#[derive(Debug, Args)]
struct LayoutChange {
    /// Show the moves, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not wait until the partitions have moved
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Rebalance {
    pub(super) async fn run(&self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let mut body = RebalanceBody {
            replication_factor: self.replication_factor,
            dry_run: true,
            ..RebalanceBody::default()
        };
        if !self.change.dry_run && (self.accept_loss || self.replication_factor.is_some()) {
            let plan = client.cluster().rebalance(&body).await?;
            self.confirm_copies(client, plan.replication_factor).await?;
            if self.accept_loss {
                confirm_loss(&plan.lost, self.change.confirmation).await?;
                body.accept_loss = plan.lost;
            }
        }
        self.change.apply(client, output, body).await
    }

    async fn confirm_copies(&self, client: &Client, copies: u8) -> anyhow::Result<()> {
        let layout = client.cluster().layout().await?;
        let confirmation = self.change.confirmation;
        match layout.sharding.map(|sharding| sharding.replication_factor) {
            None => {
                let members = layout.members.len();
                let text = format!(
                    "each key will be on {copies} of {members} members, and a node that is cut off \
                     will serve only its own keys; sharding cannot be undone"
                );
                confirmation.ask(&text).await
            }
            Some(before) if copies < before => {
                let text = format!(
                    "this deletes {} of the {before} copies of each key",
                    before - copies
                );
                confirmation.require(&text).await
            }
            Some(_) => Ok(()),
        }
    }
}

impl Replace {
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let Self { old, new, change } = self;
        let consequence = removal_text(client, &old).await;
        let body = RebalanceBody {
            replace: Some(Replacement { old, new }),
            dry_run: true,
            ..RebalanceBody::default()
        };
        if !change.dry_run {
            client.cluster().rebalance(&body).await?;
            change.confirmation.ask(&consequence).await?;
        }
        change.apply(client, output, body).await
    }
}

impl LayoutChange {
    async fn apply(
        &self,
        client: &Client,
        output: &mut Output,
        mut body: RebalanceBody,
    ) -> anyhow::Result<()> {
        body.dry_run = self.dry_run;
        let plan = client.cluster().rebalance(&body).await?;
        output.emit(&plan, plan_text)?;
        output.flush()?;
        let result = if self.dry_run {
            "this was a dry run; nothing has changed".to_owned()
        } else if self.no_wait {
            "`grapevine cluster layout` shows the progress".to_owned()
        } else {
            match &blockers(&follow(client, |layout| has_moved(layout, &plan)).await?)[..] {
                [] => "all partitions are on their owners".to_owned(),
                others => format!("the moves are done, but {}", others.join("; ")),
            }
        };
        if output.is_json() {
            return Ok(());
        }
        output.line(&result)
    }
}

/// Returns true if the moves of `plan` are done. Members that had no part in them may still be sick.
fn has_moved(layout: &ClusterLayout, plan: &RebalancePlan) -> bool {
    let is_awaited = |member: &MemberPartitions| match member.blocks {
        None | Some(LayoutBlock::Removed | LayoutBlock::CannotWrite) => false,
        Some(LayoutBlock::Down) => !plan.absent.contains(&member.name),
        Some(LayoutBlock::Evicted | LayoutBlock::OldLayout) => true,
    };
    layout.sharding.is_some_and(|sharding| sharding.moving == 0)
        && !layout.members.iter().any(is_awaited)
}

/// Says what is lost if the member with this name is removed.
pub(super) async fn removal_text(client: &Client, name: &str) -> String {
    let text = format!(
        "writes that only {} has are lost, unless it comes back",
        printable(name)
    );
    let layout = client.cluster().layout().await.unwrap_or_default();
    let (live, absent): (Vec<_>, Vec<_>) = layout.members.iter().partition(|member| member.alive);
    match absent
        .iter()
        .find(|member| member.name == name)
        .zip(layout.sharding)
    {
        Some((MemberPartitions { owns, .. }, _)) if !owns.is_empty() => {
            let last = owns
                .iter()
                .filter(|partition| !live.iter().any(|other| other.has.contains(partition)));
            format!(
                "{text}; {} partitions lose a copy, and {} of them have none on a live member",
                owns.len(),
                last.count()
            )
        }
        Some(_) | None => text,
    }
}

/// Makes the only node of `client` give away its partitions, if the cluster has a layout.
pub(super) async fn hand_over(client: &Client) -> anyhow::Result<()> {
    let local = |layout: &ClusterLayout, holds: fn(&MemberPartitions) -> bool| {
        layout
            .members
            .iter()
            .any(|member| member.local && holds(member))
    };
    let is_empty = |layout: &ClusterLayout| local(layout, |member| member.has.is_empty());
    let is_owner = |layout: &ClusterLayout| local(layout, |member| !member.owns.is_empty());
    let layout = client.cluster().layout().await?;
    if layout.sharding.is_none() || is_empty(&layout) {
        return Ok(());
    }
    // This request stores the layout without the node. No partition moves in no time.
    match client.cluster().leave(Duration::ZERO).await {
        Err(ClientError::Problem(problem)) if problem.kind == Some(ProblemKind::NotConverged) => {}
        result => result?,
    }
    if is_owner(&follow(client, |layout| is_empty(layout) || is_owner(layout)).await?) {
        bail!("another rebalance gave the node partitions again; let one node leave at a time");
    }
    Ok(())
}

/// Shows a progress bar until the layout `is_done`.
async fn follow(
    client: &Client,
    is_done: impl Fn(&ClusterLayout) -> bool,
) -> anyhow::Result<ClusterLayout> {
    let mut named = String::new();
    let bar = progress::items("moving partitions", 0);
    let mut total = 0;
    let mut previous = 0;
    let mut changed_at = Instant::now();
    loop {
        let layout = client.cluster().layout().await?;
        if layout.sharding.is_some() && is_done(&layout) {
            bar.finish_and_clear();
            return Ok(layout);
        }
        let remaining: u64 = layout.members.iter().map(remaining_moves).sum();
        if remaining != previous {
            previous = remaining;
            changed_at = Instant::now();
        }
        total = remaining.max(total);
        bar.set_length(total);
        bar.set_position(total - remaining);
        let blockers = blockers(&layout).join("; ");
        if !blockers.is_empty() && changed_at.elapsed() >= BLOCKED_AFTER {
            bar.abandon();
            bail!("the layout is stored, but blocked: {blockers}");
        }
        if !blockers.is_empty() && blockers != named && changed_at.elapsed() >= NAME_BLOCKERS_AFTER
        {
            bar.suspend(|| eprintln!("grapevine: waiting: {blockers}"));
            named = blockers;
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
async fn confirm_loss(lost: &[u8], confirmation: Confirmation) -> anyhow::Result<()> {
    if lost.is_empty() {
        return Ok(());
    }
    eprintln!("{}", loss_text(lost));
    if !confirmation.yes && !prompt("Give up their data?").await? {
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
    let columns: &[Column<MemberMoves>] = &[
        ("NAME", |member| member.name.clone()),
        ("ZONE", |member| zone_text(&member.zone)),
        ("WEIGHT", |member| member.weight.to_string()),
        ("OWNS", |member| member.owns.to_string()),
        ("BOOTSTRAPS", |member| member.bootstraps.to_string()),
        ("RELEASES", |member| member.releases.to_string()),
        ("NEEDS", |member| {
            DecimalBytes(member.needed_bytes).to_string()
        }),
        ("AVAILABLE", |member| {
            or_dash(member.available_bytes.map(DecimalBytes))
        }),
    ];
    let moved: usize = plan.members.iter().map(|member| member.bootstraps).sum();
    let moved = counted(moved, "copy moves", "copies move");
    let summary = format!("replication factor {}; {moved}", plan.replication_factor);
    let mut lines = vec![table(&plan.members, columns), String::new(), summary];
    lines.extend((!plan.lost.is_empty()).then(|| loss_text(&plan.lost)));
    for member in plan
        .members
        .iter()
        .filter(|member| member.owns > 0 && plan.absent.contains(&member.name))
    {
        let name = printable(&member.name);
        lines.push(format!(
            "{name} is absent and keeps its partitions, so only missing copies are made; if it is \
             lost, run `grapevine cluster replace {name} NEW`, or forget it and rebalance"
        ));
    }
    lines.extend(plan.warnings.iter().map(|warning| warning_text(warning)));
    lines.join("\n")
}

pub(super) fn layout_text(layout: &ClusterLayout) -> String {
    let primaries: fn(&MemberPartitions) -> String = match layout.sharding {
        Some(_) => |member| member.primaries.to_string(),
        None => |_| "-".to_owned(),
    };
    let columns: &[Column<MemberPartitions>] = &[
        ("NAME", |member| member.name.clone()),
        ("ZONE", |member| zone_text(&member.zone)),
        ("WEIGHT", |member| member.weight.to_string()),
        ("ALIVE", |member| yes_no(member.alive)),
        ("OWNS", |member| member.owns.len().to_string()),
        ("PRIMARY", primaries),
        ("HAS", |member| member.has.len().to_string()),
        ("BOOTSTRAPS", |member| {
            member.bootstrapping.len().to_string()
        }),
        ("SIZE", |member| or_dash(member.bytes.map(DecimalBytes))),
        ("CONDITION", |member| or_dash(member.condition.as_ref())),
    ];
    let summary = layout.sharding.as_ref().map_or_else(
        || "the cluster has no layout: every member has all data".to_owned(),
        sharding_text,
    );
    let mut lines = vec![table(&layout.members, columns), String::new(), summary];
    if !layout.largest.is_empty() {
        let sizes = layout
            .largest
            .iter()
            .map(|size| format!("{} ({})", size.partition, DecimalBytes(size.bytes)));
        lines.push(format!(
            "largest partitions: {}",
            sizes.collect::<Vec<_>>().join(", ")
        ));
    }
    if !layout.same_zone.is_empty() {
        let count = counted(layout.same_zone.len(), "partition has", "partitions have");
        lines.push(format!("{count} two copies in one zone; --json lists them"));
    }
    lines.extend(blockers(layout));
    lines.extend(layout.warnings.iter().map(|warning| warning_text(warning)));
    if layout.outdated {
        lines.push("the members have changed; run `grapevine cluster rebalance`".to_owned());
    }
    lines.push(match &layout.backup[..] {
        [] => "the healthy members do not have all partitions, so no backup is complete".to_owned(),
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

pub(super) fn location_text(location: &KeyLocation) -> String {
    let columns: &[Column<KeyReplica>] = &[
        ("NAME", |replica| replica.name.clone()),
        ("ZONE", |replica| zone_text(&replica.zone)),
        ("OWNER", |replica| yes_no(replica.owner)),
        ("STATE", |replica| replica.state.clone()),
    ];
    let replicas = table(&location.replicas, columns);
    format!("partition {}\n\n{replicas}", location.partition)
}

/// Returns the reasons why the layout cannot settle.
fn blockers(layout: &ClusterLayout) -> Vec<String> {
    let unreachable = layout
        .sharding
        .map(|sharding| sharding.unreachable)
        .filter(|count| *count > 0);
    let unreachable = unreachable.map(|count| {
        format!("{count} partitions have no live copy; if they are lost, see `--accept-loss`")
    });
    layout
        .members
        .iter()
        .filter_map(block_text)
        .chain(unreachable)
        .collect()
}

fn block_text(member: &MemberPartitions) -> Option<String> {
    let reason = match member.blocks? {
        LayoutBlock::Removed => "owns partitions, but is no longer a member",
        LayoutBlock::Down => "owns partitions, and cannot be reached",
        LayoutBlock::Evicted => "was forgotten, and has not rejoined yet",
        LayoutBlock::OldLayout => "does not have the newest layout yet",
        LayoutBlock::CannotWrite => {
            "cannot write, so it neither copies nor confirms partitions; check its disk"
        }
    };
    Some(format!("{} {reason}", printable(&member.name)))
}

fn zone_text(zone: &str) -> String {
    or_dash((!zone.is_empty()).then_some(zone))
}

fn warning_text(warning: &str) -> String {
    format!("warning: {}", printable(warning))
}
