//! `cluster forget`: removes members that will not come back.

use std::collections::BTreeMap;

use anyhow::bail;
use grapevine_api::Member;
use grapevine_client::Client;
use serde_json::json;
use uuid::Uuid;

use super::layout::removal_text;
use crate::terminal::{Confirmation, Output, printable};

/// The limit of `cluster forget`.
const FORGET_NOTE: &str = "a removed member can rejoin while it has the cluster secret; if it was \
    stolen, change the secret and run `grapevine token revoke-all`";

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
        output.emit_text(&result, &format!("removed {} ({replica})", printable(name)))?;
    }
    eprintln!("grapevine: {FORGET_NOTE}");
    Ok(())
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
        (0, 1) => bail!("the member {name} is alive; stop it first"),
        (0, _) => bail!("several live members have the name {name}; stop the one to remove"),
        _ => Ok(absent.iter().map(|member| member.replica.clone()).collect()),
    }
}
