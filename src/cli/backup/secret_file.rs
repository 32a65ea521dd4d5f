//! Opens a bundle or a backup, with the flag for the cluster secret that has sealed it.

use std::{
    io::BufReader,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::Args;
use grapevine_secret::{Key, Secrets};
use grapevine_store::bundle::{Seal, verify};

use crate::terminal::input::Input;

/// Returns the bundle or backup at `path`.
pub(crate) async fn bundle_input(path: &Path) -> anyhow::Result<Input> {
    Input::new(path, |stream| Ok(verify(BufReader::new(stream)).map(drop)?)).await
}

/// The flag of the commands that send a file to a running node.
#[derive(Debug, Default, Args)]
pub(crate) struct SecretFile {
    /// File with the cluster secret that has sealed the file, if the node does not have that secret
    #[arg(long, alias = "cluster-secret-file", value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

/// The way to open a file.
pub(crate) enum FileAccess {
    /// The file has no seal.
    Unsealed,
    /// The secret of the flag has sealed the file. This is the key of the file.
    Key(Key),
    /// Only the node may have the secret.
    ByNode,
}

impl SecretFile {
    /// Reads the seal of `file`.
    pub(crate) fn access(&self, file: &Input) -> anyhow::Result<FileAccess> {
        let secrets = self.secret_file.as_deref().map(Secrets::read);
        let secrets = secrets.transpose()?.unwrap_or_default();
        let cannot_read = || format!("cannot read {}", file.name);
        let mut input = file.open()?;
        let Some(seal) = Seal::read(&mut input).with_context(cannot_read)? else {
            return Ok(FileAccess::Unsealed);
        };
        let key = seal.key(&secrets.backup_keys());
        Ok(key.map_or(FileAccess::ByNode, FileAccess::Key))
    }
}
