//! `grapevine set`: reads and changes sets.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use grapevine_api::MAX_MEMBERS_PER_WRITE;
use serde_json::{Value, json};

use super::{
    nodes::NodeArgs,
    terminal::{
        list_limit::{self, ListLimit},
        output::printable,
    },
};

/// Read and change sets of members
#[derive(Debug, Args)]
pub(super) struct SetCommand {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add members to a set, and print how many are new
    #[command(after_help = "Example:\n  grapevine set add online ada grace")]
    Add {
        /// Key
        key: String,
        /// Members
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<String>,
    },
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

/// Splits members into the requests that take them.
fn requests(members: &[String]) -> impl Iterator<Item = Vec<Value>> {
    let requests = members.chunks(MAX_MEMBERS_PER_WRITE);
    requests.map(|members| members.iter().map(|member| json!(member)).collect())
}

impl SetCommand {
    /// Runs the command.
    pub(super) async fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.nodes.client()?;
        let sets = client.sets();
        let mut output = self.nodes.output();
        match self.action {
            Action::Add { key, members } => {
                let mut changed = 0;
                for members in requests(&members) {
                    changed += sets.add(&key, &members).await?.changed;
                }
                output.emit(&json!({ "key": key, "changed": changed }), |_| {
                    changed.to_string()
                })?;
            }
            Action::Delete { key, members } if members.is_empty() => {
                sets.delete(&key).await?;
                output.deleted("key", &key)?;
            }
            Action::Delete { key, members } => {
                let mut changed = 0;
                for members in requests(&members) {
                    changed += sets.remove(&key, &members).await?.changed;
                }
                output.emit(&json!({ "key": key, "changed": changed }), |_| {
                    changed.to_string()
                })?;
            }
            Action::Get { key, limit } => {
                let members = sets.members(&key);
                list_limit::print(&mut output, members, &limit, ["MEMBER"], |member| {
                    [match member {
                        Value::String(text) => printable(text),
                        other => other.to_string(),
                    }]
                })
                .await?;
            }
            Action::Has { key, member } => {
                let is_in = sets.has(&key, &member).await?;
                output.emit(
                    &json!({ "key": key, "member": member, "is_in": is_in }),
                    |_| {
                        if is_in {
                            "yes".to_owned()
                        } else {
                            "no".to_owned()
                        }
                    },
                )?;
                output.flush()?;
                return Ok(ExitCode::from(u8::from(!is_in)));
            }
            Action::Size { key } => {
                let set = sets.get(&key).await?;
                output.emit(&set, |set| set.size.to_string())?;
            }
            Action::List { prefix, limit } => {
                let header = ["KEY", "MEMBERS"];
                list_limit::print(&mut output, sets.list(&prefix), &limit, header, |set| {
                    [printable(&set.key), set.size.to_string()]
                })
                .await?;
            }
        }
        output.flush()?;
        Ok(ExitCode::SUCCESS)
    }
}
