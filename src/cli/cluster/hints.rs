//! `grapevine cluster hints`: lists the writes that wait for a replica, and drops one.

use anyhow::bail;
use clap::Args;
use grapevine_client::{Client, Hint};
use serde_json::json;

use crate::terminal::{Column, ListLimit, Output, or_dash, printable};

/// The flags of the command.
#[derive(Debug, Args)]
pub(crate) struct Hints {
    /// Drop the hint with this id; its write is lost
    #[arg(long, value_name = "ID")]
    drop: Option<String>,
    #[command(flatten)]
    limit: ListLimit,
}

impl Hints {
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        // Each node has its own hints.
        let [node] = &client.each_node()?[..] else {
            bail!("give exactly one --node: the node that has the hints");
        };
        if let Some(id) = self.drop {
            node.cluster().drop_hint(&id).await?;
            let result = json!({ "id": id, "dropped": true });
            return output.emit(&result, |_| format!("dropped {}", printable(&id)));
        }
        let columns: &[Column<Hint>] = &[
            ("ID", |hint| hint.id.clone()),
            ("AT", |hint| hint.at.clone()),
            ("WRITE", |hint| format!("{} {}", hint.collection, hint.op)),
            ("KEY", |hint| hint.key.clone()),
            ("TOKEN", |hint| or_dash(hint.token.as_ref())),
            ("REFUSAL", |hint| or_dash(hint.refusal.as_ref())),
        ];
        let hints = node.cluster().hints();
        self.limit.print(output, hints, columns).await
    }
}
