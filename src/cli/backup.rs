//! The commands that move data into files and back: backups, bundles and dumps.

pub(crate) mod bundle;
pub(crate) mod command;
pub(crate) mod dump;
pub(crate) mod recover;
pub(crate) mod restore;
mod secret_file;
mod series;
pub(crate) mod skip_damaged;
