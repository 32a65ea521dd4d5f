//! `grapevine watch`: prints changes as they happen.

use clap::{Args, ValueEnum};
use grapevine_client::Change;

use super::{
    nodes::NodeArgs,
    terminal::{following, output::printable},
};

/// The collection to watch.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum CollectionArg {
    Contacts,
    Counters,
    Kv,
    Maps,
    Sets,
    Topics,
}

impl CollectionArg {
    const fn name(self) -> &'static str {
        match self {
            Self::Contacts => "contacts",
            Self::Counters => "counters",
            Self::Kv => "kv",
            Self::Maps => "maps",
            Self::Sets => "sets",
            Self::Topics => "topics",
        }
    }
}

/// Print changes as they happen, until Ctrl-C
///
/// If a node fails, the command uses another one. If no node answers, it keeps trying.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine watch --collection kv --prefix greetings/")]
pub(super) struct Watch {
    #[command(flatten)]
    nodes: NodeArgs,
    /// Only changes in this collection
    #[arg(long, value_enum)]
    collection: Option<CollectionArg>,
    /// Only changes of keys that start with this text
    #[arg(long)]
    prefix: Option<String>,
}

impl Watch {
    /// Runs until the user stops it.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let client = self.nodes.client()?;
        let mut output = self.nodes.output();
        let collection = self.collection.map(CollectionArg::name);
        let mut feed = client
            .watch(collection, self.prefix.as_deref(), None)
            .await?;
        loop {
            let change: Change = following::next(&mut feed).await?;
            output.emit(&change, |change| {
                let what = match &change.value {
                    _ if change.deleted => "deleted".to_owned(),
                    Some(value) => value.to_string(),
                    None => "too large to show".to_owned(),
                };
                let (collection, key) = (&change.collection, printable(&change.key));
                format!("{collection} {key}  {what}")
            })?;
            output.flush()?;
        }
    }
}
