//! `grapevine cluster hints`: lists the writes that wait for a replica, and drops one.

use anyhow::bail;
use clap::Args;
use grapevine_client::{Client, Hint};
use serde_json::json;

use super::terminal::{
    list_limit::{ListLimit, print},
    output::{Output, printable},
};

/// The flags of the command.
#[derive(Debug, Args)]
pub(super) struct Hints {
    /// Drop the hint with this id; its write is lost
    #[arg(long, value_name = "ID")]
    drop: Option<String>,
    #[command(flatten)]
    limit: ListLimit,
}

impl Hints {
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        // Each node has its own hints.
        let [node] = &client.each_node()?[..] else {
            bail!("give exactly one --node: the node that has the hints");
        };
        if let Some(id) = self.drop {
            node.cluster().drop_hint(&id).await?;
            let result = json!({ "id": id, "dropped": true });
            return output.emit(&result, |_| format!("dropped {}", printable(&id)));
        }
        let header = ["ID", "AT", "WRITE", "KEY", "TOKEN", "REFUSAL"];
        print(output, node.cluster().hints(), &self.limit, header, row).await
    }
}

fn row(hint: &Hint) -> [String; 6] {
    [
        hint.id.clone(),
        hint.at.clone(),
        format!("{} {}", hint.collection, hint.op),
        printable(&hint.key),
        printable(hint.token.as_deref().unwrap_or("-")),
        printable(hint.refusal.as_deref().unwrap_or("-")),
    ]
}
