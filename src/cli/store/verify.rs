//! `grapevine verify`: checks a closed store for damage.

use std::io::{self, IsTerminal as _};

use clap::Args;
use grapevine_model::PARTITIONS;
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_store as store;

use super::closed::{ClosedStore, cannot_open};
use crate::terminal::{Exit, counted, failure, printable};

/// The files of a data directory that are not part of the store.
const SMALL_FILES: [&str; 2] = ["hints.redb", "lease.redb"];

/// Check the data of a stopped node for damage, without changing it
///
/// It compares all pages and rows with their checksums. Then it recomputes the hashes of the
/// entities, the log, the indexes, the digests, the counts, the version vectors and the chain of
/// the write-ahead log. It prints one line for each error.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  grapevine verify --data /var/lib/grapevine\n\nExit codes: 0 no errors, 1 errors were found, 2 the store cannot be opened."
)]
pub(crate) struct Verify {
    #[command(flatten)]
    store: ClosedStore,
}

impl Verify {
    /// Checks the store and prints the errors.
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let data = self.store.access()?;
        let on_terminal = io::stderr().is_terminal();
        let mut wrong: u64 = 0;
        let checked = store::verify(
            data,
            &mut |finding| {
                wrong += 1;
                println!("{}", printable(&finding.to_string()));
            },
            &mut |partition| {
                if on_terminal {
                    eprint!("\rpartition {} of {PARTITIONS}", partition.index() + 1);
                }
            },
            store_hooks(BUILT_FEATURES),
        );
        if on_terminal {
            eprintln!();
        }
        let entities = counted(checked.map_err(cannot_open)?, "entity", "entities");
        for name in SMALL_FILES {
            let path = data.join(name);
            if path.exists()
                && let Err(error) = store::integrity::check_small_file(&path)
            {
                wrong += 1;
                println!("{name}: {error}");
            }
        }
        println!("{entities} checked: {}", counted(wrong, "error", "errors"));
        anyhow::ensure!(wrong == 0, Exit(failure::FAILED));
        Ok(())
    }
}
