//! `grapevine load`: imports a dump into a cluster.

mod bulk;
mod loader;
mod single;
mod writes;

use std::{io::BufReader, path::PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use tokio::{sync::mpsc, task::spawn_blocking};

use self::{
    loader::{Chunk, Loader},
    writes::Overview,
};
use super::lines::{Counts, Item, Kind, read};
use crate::{
    nodes::OneNode,
    terminal::{Summary, counted, input::Input, printable, progress},
};

/// Maximum number of refused items that are printed.
const MAX_NAMED: usize = 20;

/// Import a dump into a cluster
///
/// The whole file is checked before anything is written. Contacts, key-values, maps and topic
/// settings replace those with the same id. Messages keep their ids and times.
/// Counters are incremented, not set, so the cluster that a dump came from refuses it. It
/// is safe to load the same dump again within 30 days: counts and messages are added only once.
/// Messages, schemas and metadata need the role `admin`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine load everything.jsonl --node https://home:7801")]
pub(crate) struct Load {
    #[command(flatten)]
    node: OneNode,
    /// Dump to import; `-` is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    summary: Summary,
}

impl Load {
    /// Runs the command. Prints refused items and returns an error if there are any.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.node.client()?;
        let file = Input::new(&self.file, |stream| {
            read(BufReader::new(stream), &mut |_| Ok(())).map(drop)
        })
        .await?;
        let (overview, counts) = checked(&file).await?;
        if let Some(replica) = &overview.head.replica
            && client.cluster().knows_replica(replica).await?
        {
            bail!(
                "nothing was loaded, because this dump is from the same cluster: counters would \
                 double, and newer edits would be replaced; to get lost data back, use `grapevine \
                 recover` with a backup"
            );
        }
        let bar = progress::items("loading", counts.all());
        let (sender, mut chunks) = mpsc::channel(1);
        let reading = spawn_blocking(move || read_chunks(&file, &sender));
        let mut loader = Loader::new(client, overview).await;
        while let Some(chunk) = chunks.recv().await {
            let count = chunk.items.len();
            loader.load(chunk).await?;
            bar.inc(count as u64);
        }
        reading.await??;
        let refused = loader.refused;
        bar.finish_and_clear();
        self.summary.print(&counts.to_json())?;
        for refused in refused.iter().take(MAX_NAMED) {
            eprintln!("grapevine: {}", printable(refused));
        }
        match refused.len() {
            0 => Ok(()),
            number => bail!(
                "{} refused; the others are loaded",
                counted(number, "item was", "items were")
            ),
        }
    }
}

async fn checked(file: &Input) -> anyhow::Result<(Overview, Counts)> {
    let reader = file.open()?;
    let name = file.name.clone();
    let check = move || {
        let mut overview = Overview::default();
        let mut take = |item: Item| {
            if item.kind == Kind::Metadata {
                overview.add_metadata(&item);
            }
            Ok(())
        };
        let (head, counts) =
            read(reader, &mut take).with_context(|| format!("{name} is not a valid dump"))?;
        overview.head = head;
        Ok((overview, counts))
    };
    spawn_blocking(check).await?
}

fn read_chunks(file: &Input, sender: &mpsc::Sender<Chunk>) -> anyhow::Result<()> {
    let mut chunk = Chunk::default();
    read(file.open()?, &mut |item| {
        if let Some(full) = chunk.push(item) {
            sender.blocking_send(full)?;
        }
        Ok(())
    })?;
    Ok(sender.blocking_send(chunk)?)
}
