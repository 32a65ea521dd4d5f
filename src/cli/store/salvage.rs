//! `grapevine salvage`: makes a damaged store usable when no peer has a copy.

use clap::Args;
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_store::{Finding, salvage};

use super::closed::{ClosedStore, cannot_open};
use crate::terminal::{counted, printable};

/// Keep the intact data of a stopped node, and give up what is damaged
///
/// Use it only if no other node has a copy, because a running node fetches damaged data by itself.
/// Copy the directory first. The command prints one line for each loss. Afterwards, `recover` can
/// bring the lost entities back from a backup.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine salvage --data /var/lib/grapevine")]
pub(crate) struct Salvage {
    #[command(flatten)]
    store: ClosedStore,
}

impl Salvage {
    /// Salvages the store and prints the losses.
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let data = self.store.access()?;
        let mut losses: u64 = 0;
        let mut print = |loss: Finding| {
            losses += 1;
            println!("{}", printable(&loss.to_string()));
        };
        salvage(data, &mut print, store_hooks(BUILT_FEATURES)).map_err(cannot_open)?;
        println!("salvaged with {}", counted(losses, "loss", "losses"));
        Ok(())
    }
}
