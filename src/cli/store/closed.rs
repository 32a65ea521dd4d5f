//! Shared by the commands for a closed store: the flag for its directory, and the error if it
//! cannot be opened.

use std::path::{Path, PathBuf};

use clap::Args;
use grapevine_store::StoreError;

use crate::{local_node::switch_to_owner, terminal::Exit};

/// The exit code if the store cannot be opened: it does not exist, or a node is using it.
const CANNOT_OPEN: u8 = 2;

/// The flag that names the store.
#[derive(Debug, Args)]
pub(crate) struct ClosedStore {
    /// Data directory. No node may be using it
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
}

impl ClosedStore {
    /// Returns the directory. Under `sudo`, the process goes on as its owner.
    pub(crate) fn access(&self) -> anyhow::Result<&Path> {
        switch_to_owner(&self.data)?;
        Ok(&self.data)
    }
}

/// Prints why the store could not be opened. Returns all other errors unchanged.
pub(crate) fn cannot_open(error: StoreError) -> anyhow::Error {
    match error {
        StoreError::InUse { .. }
        | StoreError::Directory { .. }
        | StoreError::FileMissing { .. }
        | StoreError::ForeignFile { .. }
        | StoreError::OlderVersion(_)
        | StoreError::NewerVersion(_)
        | StoreError::UnknownTable { .. } => {
            eprintln!("grapevine: {error}");
            Exit(CANNOT_OPEN).into()
        }
        other => other.into(),
    }
}
