//! The setup directory: the files that `init`, `restore` and a join save for later starts.
//!
//! It can be outside the data directory. A hub that loses its data then still requires tokens, and
//! still has the secret that opens its backups.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use grapevine_secret::{read_bounded, write_private};
use serde_json::Value;

/// Maximum number of bytes of a settings file.
pub(crate) const MAX_FILE_BYTES: u64 = 1024 * 1024;

const HEADER: &str = "# Flags, variables and the file of --config override these settings.";

/// Values for the settings file, by key. JSON spells them as TOML does.
pub type SettingValues = BTreeMap<&'static str, Value>;

/// Knows the files of a setup directory. Each of them may be missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetupDir(PathBuf);

impl SetupDir {
    /// The directory of the systemd service.
    pub const SYSTEM: &str = "/etc/grapevine/setup";

    /// The address on which a hub listens for peers, once it is set up.
    pub const HUB_PEER: &str = "0.0.0.0:7901";

    pub(super) fn new(setting: Option<&Path>, data: &Path) -> Self {
        Self(setting.map_or_else(|| data.join("setup"), Path::to_owned))
    }

    /// The directory itself.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The saved settings. Every other source overrides them.
    #[must_use]
    pub fn settings(&self) -> PathBuf {
        self.0.join("settings.toml")
    }

    /// The default of `cluster_secret_file`.
    #[must_use]
    pub fn cluster_secret(&self) -> PathBuf {
        self.0.join("cluster_secret")
    }

    /// The default of `first_token_file`.
    #[must_use]
    pub fn first_token(&self) -> PathBuf {
        self.0.join("admin.token")
    }

    /// The access token that the node got when it joined, or was restored.
    #[must_use]
    pub fn token(&self) -> PathBuf {
        self.0.join("token")
    }

    /// The certificate that the node has made for itself.
    #[must_use]
    pub fn certificate(&self) -> PathBuf {
        self.0.join("cert.pem")
    }

    /// The private key of [`Self::certificate`].
    #[must_use]
    pub fn certificate_key(&self) -> PathBuf {
        self.0.join("key.pem")
    }

    /// The default of `join_file`.
    #[must_use]
    pub fn invitation(&self) -> PathBuf {
        self.0.join("invitation")
    }

    /// The ids of the invitations with which the node has joined, one in each line.
    #[must_use]
    pub fn used_invitations(&self) -> PathBuf {
        self.0.join("used_invitations")
    }

    /// An empty file from `init`, which the first start removes. Only that start may found a
    /// cluster by itself, if the node uses discovery.
    #[must_use]
    pub fn first_start(&self) -> PathBuf {
        self.0.join("first_start")
    }

    /// The id of the invitation of a leaf that an admin has closed.
    #[must_use]
    pub fn closed(&self) -> PathBuf {
        self.0.join("closed")
    }

    /// The URL at which commands on this machine reach the node.
    #[must_use]
    pub fn url(&self) -> PathBuf {
        self.0.join("url")
    }

    /// Saves `values`, and the defaults of a hub that other machines can reach.
    pub fn save_hub_settings(&self, values: SettingValues) -> io::Result<()> {
        self.save(values, Self::hub_defaults())
    }

    /// Returns the settings in which a hub from `init` or a join differs from a plain node.
    #[must_use]
    pub fn hub_defaults() -> SettingValues {
        SettingValues::from([
            ("http", "0.0.0.0:7801".into()),
            ("peer", Self::HUB_PEER.into()),
            ("require_token", true.into()),
            ("websocket_peers", true.into()),
        ])
    }

    /// Saves `values`. All other lines of the file stay.
    pub fn save_settings(&self, values: SettingValues) -> io::Result<()> {
        self.save(values, SettingValues::new())
    }

    fn save(&self, mut values: SettingValues, mut defaults: SettingValues) -> io::Result<()> {
        let text = match read_bounded(&self.settings(), MAX_FILE_BYTES) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => HEADER.to_owned().into(),
            result => result?,
        };
        let mut lines = Vec::new();
        for line in text.lines() {
            let (key, stored) = line.split_once('=').unwrap_or_default();
            defaults.remove(key.trim());
            // Any other spelling is an edit of the operator, and may continue in the next line.
            let is_plain = stored.parse::<Value>().is_ok();
            lines.push(match values.remove(key.trim()) {
                Some(value) if is_plain => format!("{key}= {value}\n"),
                _ => format!("{line}\n"),
            });
        }
        defaults.append(&mut values);
        lines.extend(
            defaults
                .iter()
                .map(|(key, value)| format!("{key} = {value}\n")),
        );
        write_private(&self.settings(), lines.concat().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_setting_is_replaced_in_a_file_that_notepad_has_saved() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let setup = SetupDir(directory.path().to_owned());
        let text = "\u{feff}weight = 1\r\n";
        let utf16: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            fs::write(setup.settings(), bytes)?;
            setup.save_settings([("weight", 2.into())].into())?;
            assert_eq!(fs::read_to_string(setup.settings())?, "weight = 2\n");
        }
        Ok(())
    }
}
