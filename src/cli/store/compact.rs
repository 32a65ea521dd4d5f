//! `grapevine compact`: shrinks the files of a closed store.

use clap::Args;
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_store as store;

use super::closed::{ClosedStore, cannot_open};

/// Shrink the files of a stopped node
///
/// Files never shrink on their own: the space of deleted data is reused for new data. This command
/// gives unused space back to the file system. If it is interrupted, the store stays as it was.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  grapevine compact --data /var/lib/grapevine\n\nExit codes: 0 success, 1 failure, 2 the store cannot be opened."
)]
pub(crate) struct Compact {
    #[command(flatten)]
    store: ClosedStore,
}

impl Compact {
    /// Compacts both files and prints their total size before and after.
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let data = self.store.access()?;
        let size = store::compact(data, store_hooks(BUILT_FEATURES)).map_err(cannot_open)?;
        println!("{} bytes before, {} bytes after", size.before, size.after);
        Ok(())
    }
}
