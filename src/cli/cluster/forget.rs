//! `cluster forget` and `close`: removes members that will not come back, and locks leaves out.

use std::{collections::BTreeMap, time::Duration};

use anyhow::bail;
use grapevine_api::{ClusterStatus, Member};
use grapevine_client::{Client, LockOutReport};
use grapevine_cluster::name_list;
use serde_json::json;
use uuid::Uuid;

use super::layout::removal_text;
use crate::terminal::{Confirmation, Output, counted, printable};

/// The limit of `cluster forget`.
const FORGET_NOTE: &str = "a forgotten member can rejoin. If a leaf was stolen, add --revoke. If a \
    hub was stolen, change the cluster secret and run `grapevine token revoke-all`";

/// The cluster soon forgets the deletions that the writes in such a file must be merged with.
const IMPORT_FIRST: &str = "if a `bundle export` of a member has unsent writes, import it first";

/// Removes the members. It checks all names first, so that a typing error removes nobody.
pub(super) async fn run(
    names: &[String],
    confirmation: Confirmation,
    client: &Client,
    output: &mut Output,
) -> anyhow::Result<()> {
    let mut consequences = Vec::new();
    for name in names {
        consequences.push(removal_text(client, name).await);
    }
    consequences.push(IMPORT_FIRST.to_owned());
    confirmation.ask(&consequences.join("\n")).await?;
    let members = client.cluster().status().await?.members;
    let mut removals = BTreeMap::new();
    for name in names {
        for replica in replicas(&members, name)? {
            removals.insert(replica, name);
        }
    }
    for (replica, name) in removals {
        client.cluster().forget(&replica).await?;
        let result = json!({ "replica": replica, "forgotten": true });
        output.emit_text(&result, &format!("forgot {} ({replica})", printable(name)))?;
    }
    eprintln!("grapevine: {FORGET_NOTE}");
    Ok(())
}

/// Locks leaves out. A wrong name does not delay the others, because a thief may be at work.
pub(super) async fn lock_out(
    names: &[String],
    confirmation: Confirmation,
    client: &Client,
    output: &mut Output,
) -> anyhow::Result<()> {
    let consequence = "a leaf that is locked out needs a new invitation to connect again";
    confirmation.ask(consequence).await?;
    let mut failure = None;
    for name in names {
        match client.cluster().lock_out(name).await {
            Ok(report) => output.emit(&report, lock_out_text)?,
            Err(error) => {
                if let Some(earlier) = failure.replace(error) {
                    eprintln!("grapevine: {}", printable(&earlier.to_string()));
                }
            }
        }
    }
    output.flush()?;
    if let Some(error) = failure {
        return Err(error.into());
    }
    let members = client.cluster().status().await?.members.into_iter();
    let absent = members.filter(|member| !member.leaf && !member.alive);
    let absent: Vec<String> = absent.map(|hub| printable(&hub.name)).collect();
    if !absent.is_empty() {
        eprintln!(
            "grapevine: warning: these hubs have not heard of it yet: {}; if they are running, \
             repeat the command there",
            name_list(&absent)
        );
    }
    Ok(())
}

/// Locks a leaf out after it has sent its last writes.
pub(super) async fn close(
    name: &str,
    wait: Duration,
    confirmation: Confirmation,
    client: &Client,
    output: &mut Output,
) -> anyhow::Result<()> {
    let consequence = "a leaf that is closed refuses writes, and needs a new invitation";
    confirmation.ask(consequence).await?;
    output.emit(
        &client.cluster().close_leaf(name, wait).await?,
        lock_out_text,
    )
}

/// Says that a leaf which has left can still connect. `status` is that of the node before it left.
pub(super) fn warn_of_key(status: &ClusterStatus) {
    let name = &status.node.name;
    if status
        .members
        .iter()
        .any(|member| member.leaf && member.name == *name)
    {
        eprintln!(
            "grapevine: the key and the access token of an invited leaf still work; to end them, \
             run `grapevine cluster forget {} --revoke` on a hub",
            printable(name)
        );
    }
}

fn lock_out_text(report: &LockOutReport) -> String {
    let text = format!(
        "locked out {}: revoked {}, {} and {}",
        printable(&report.name),
        counted(report.keys, "key", "keys"),
        counted(report.invitations, "invitation", "invitations"),
        counted(report.tokens, "access token", "access tokens"),
    );
    if report.others.is_empty() {
        return text;
    }
    format!(
        "{text}\nthese leaves have used the same invitation, and keep their keys: {}; look for \
         strangers in `grapevine cluster invitations --json`",
        printable(&name_list(&report.others))
    )
}

/// Returns the replica ids of the absent members with this name, which may be a replica id itself.
fn replicas(members: &[Member], name: &str) -> anyhow::Result<Vec<String>> {
    if let Ok(replica) = Uuid::parse_str(name) {
        return Ok(vec![replica.to_string()]);
    }
    let namesakes = members.iter().filter(|member| member.name == name);
    let (alive, absent): (Vec<_>, Vec<_>) = namesakes.partition(|member| member.alive);
    let name = printable(name);
    match (absent.len(), alive.len()) {
        (0, 0) => bail!("there is no member with the name {name}"),
        (0, 1) => {
            bail!("the member {name} is alive; stop it first, or lock a leaf out with --revoke")
        }
        (0, _) => bail!("several live members have the name {name}; stop the one to forget"),
        _ => Ok(absent.iter().map(|member| member.replica.clone()).collect()),
    }
}
