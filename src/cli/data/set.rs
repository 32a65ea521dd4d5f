//! `grapevine set`: reads and changes sets.

use anyhow::ensure;
use clap::{Args, Subcommand};
use grapevine_api::MAX_MEMBERS_PER_WRITE;
use grapevine_client::{Client, Condition, SetEntry};
use serde_json::{Value, json};

use super::lifetime::{Expire, LifetimeFlags};
use crate::terminal::{Column, Exit, ListLimit, Output, failure, unquoted, yes_no};

/// Read and change sets of members
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Add members to a set, and print how many are new
    #[command(after_help = "Example:\n  grapevine set add online ada grace")]
    Add(WriteArgs),
    /// Replace all members of a set with at most 1,000 others, and print its size
    #[command(after_help = "Example:\n  grapevine set put online ada grace")]
    Put(WriteArgs),
    /// Print the members of a set
    #[command(after_help = "Example:\n  grapevine set get online")]
    Get {
        /// Key
        key: String,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Check whether a member is in a set; exit code 1 means that it is not
    #[command(after_help = "Example:\n  grapevine set has online ada")]
    Has {
        /// Key
        key: String,
        /// Member
        member: String,
    },
    /// Print the number of members
    #[command(after_help = "Example:\n  grapevine set size online")]
    Size {
        /// Key
        key: String,
    },
    /// Set the lifetime of a set
    #[command(after_help = "Example:\n  grapevine set expire online 5m")]
    Expire(Expire),
    /// Remove members of a set, and print how many were in it; without members, remove the whole
    /// set
    #[command(
        after_help = "Examples:\n  grapevine set delete online ada\n  grapevine set delete online"
    )]
    Delete {
        /// Key
        key: String,
        /// Members to remove [default: all that the node has]
        #[arg(value_name = "MEMBER")]
        members: Vec<String>,
    },
    /// List sets
    #[command(after_help = "Example:\n  grapevine set list")]
    List {
        /// Only keys that start with this text
        #[arg(default_value = "")]
        prefix: String,
        #[command(flatten)]
        limit: ListLimit,
    },
}

#[derive(Debug, Args)]
pub(crate) struct WriteArgs {
    /// Key
    key: String,
    /// Members
    #[arg(required = true, value_name = "MEMBER")]
    members: Vec<String>,
    #[command(flatten)]
    lifetime: LifetimeFlags,
}

/// Splits members into the requests that take them.
fn requests(members: &[String]) -> impl Iterator<Item = Vec<Value>> {
    let requests = members.chunks(MAX_MEMBERS_PER_WRITE);
    requests.map(|members| members.iter().map(|member| json!(member)).collect())
}

impl Action {
    /// Runs the command.
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let sets = client.sets();
        match self {
            Self::Add(WriteArgs {
                key,
                members,
                lifetime,
            }) => {
                let client = lifetime.apply(client);
                let mut changed = 0;
                for members in requests(&members) {
                    changed += client.sets().add(&key, &members).await?.changed;
                }
                let result = json!({ "key": key, "changed": changed });
                output.emit_text(&result, &changed.to_string())?;
            }
            Self::Put(WriteArgs {
                key,
                members,
                lifetime,
            }) => {
                let client = lifetime.apply(client);
                let members: Vec<_> = members.into_iter().map(Value::from).collect();
                let stored = client.sets().put(&key, &members, &Condition::None).await?;
                output.emit(&stored.value, |set| set.size.to_string())?;
            }
            Self::Expire(expire) => {
                sets.expire(&expire.key, expire.ttl).await?;
                expire.report(output)?;
            }
            Self::Delete { key, members } if members.is_empty() => {
                sets.delete(&key).await?;
                output.deleted("key", &key)?;
            }
            Self::Delete { key, members } => {
                let mut changed = 0;
                for members in requests(&members) {
                    changed += sets.remove(&key, &members).await?.changed;
                }
                let result = json!({ "key": key, "changed": changed });
                output.emit_text(&result, &changed.to_string())?;
            }
            Self::Get { key, limit } => {
                let columns: &[Column<Value>] = &[("MEMBER", unquoted)];
                limit.print(output, sets.members(&key), columns).await?;
            }
            Self::Has { key, member } => {
                let is_in = sets.has(&key, &member).await?;
                let result = json!({ "key": key, "member": member, "is_in": is_in });
                output.emit_text(&result, &yes_no(is_in))?;
                output.flush()?;
                ensure!(is_in, Exit(failure::FAILED));
            }
            Self::Size { key } => {
                let set = sets.get(&key).await?;
                output.emit(&set, |set| set.size.to_string())?;
            }
            Self::List { prefix, limit } => {
                let columns: &[Column<SetEntry>] = &[
                    ("KEY", |set| set.key.clone()),
                    ("MEMBERS", |set| set.size.to_string()),
                ];
                limit.print(output, sets.list(&prefix), columns).await?;
            }
        }
        Ok(())
    }
}
