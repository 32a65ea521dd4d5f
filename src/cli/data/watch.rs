//! `grapevine watch`: prints changes as they happen.

use clap::Args;
use grapevine_client::Change;

use super::filter::WhereArgs;
use crate::{
    nodes::NodeArgs,
    terminal::{following, printable},
};

/// Print changes as they happen, until Ctrl-C
///
/// If a node fails, the command uses another one. If no node answers, it keeps trying.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine watch --collection kv --prefix greetings/")]
pub(crate) struct Watch {
    #[command(flatten)]
    nodes: NodeArgs,
    /// Only changes in this collection
    #[arg(long, value_parser = ["contacts", "counters", "kv", "maps", "sets", "topics"])]
    collection: Option<String>,
    /// Only changes of keys that start with this text
    #[arg(long)]
    prefix: Option<String>,
    #[command(flatten)]
    filter: WhereArgs,
}

impl Watch {
    /// Runs until the user stops it.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.nodes.client()?;
        let mut output = self.nodes.output();
        let collection = self.collection.as_deref();
        let prefix = self.prefix.as_deref();
        let mut feed = match (self.filter.filter()?, collection) {
            (None, _) => client.watch(collection, prefix, None).await?,
            (Some(filter), None | Some("maps")) => {
                client
                    .watch_where(prefix.unwrap_or_default(), &filter, None)
                    .await?
            }
            (Some(_), Some(_)) => anyhow::bail!("--where works only with --collection maps"),
        };
        loop {
            let change: Change = following::next(&mut feed).await?;
            output.emit(&change, |change| {
                let what = match &change.value {
                    _ if change.deleted => "deleted".to_owned(),
                    _ if change.left => "does not match".to_owned(),
                    Some(value) => value.to_string(),
                    None => "too large to show".to_owned(),
                };
                let collection = &change.collection;
                let key = printable(&change.key);
                format!("{collection} {key}  {what}")
            })?;
            output.flush()?;
        }
    }
}
