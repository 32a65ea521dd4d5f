//! Migrates a setup directory of 0.5.0, which can have three settings that no longer exist.

use std::io;

use grapevine_secret::{read_bounded, write_private};
use serde_json::{Map, Value};

use crate::{SetupDir, setup::MAX_FILE_BYTES};

fn is_obsolete(key: &str) -> bool {
    matches!(
        key,
        "compact_at_start" | "gossip_interval_ms" | "pull_interval_ms"
    )
}

/// Drops them from the settings that were read. So the directory also opens before its migration,
/// and if it is read-only.
pub(crate) fn convert(settings: &mut Map<String, Value>) {
    settings.retain(|key, _| !is_obsolete(key));
}

/// Drops them from the file. All other lines stay, and a file without them is not written.
pub fn migrate_setup(setup: &SetupDir) -> io::Result<()> {
    let text = match read_bounded(&setup.settings(), MAX_FILE_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        result => result?,
    };
    let lines = text.split_inclusive('\n');
    let migrated: String = lines
        .filter(|line| {
            !line
                .split_once('=')
                .is_some_and(|(key, _)| is_obsolete(key.trim()))
        })
        .collect();
    if migrated.len() == text.len() {
        return Ok(());
    }
    write_private(&setup.settings(), migrated.as_bytes())
}
