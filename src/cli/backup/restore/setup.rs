//! Sets a restored node up, so that a plain `grapevine serve` runs it.
//!
//! Invariant: no file of the setup directory is replaced. That directory often outlives the data,
//! and its secret may be the only copy.

use std::{io, path::PathBuf};

use grapevine_cluster::{Member, MemberList};
use grapevine_config::{NodeConfig, SettingValues, SetupDir};
use grapevine_model::{Bearer, GrantDraft};
use grapevine_node::advertised_addresses;
use grapevine_secret::{Secrets, write_private};
use grapevine_service::access::Grants;
use grapevine_store::{Store, bundle::BundleHeader};
use grapevine_util::clock::{SystemClock, WallClock as _};

use crate::{local_node, terminal::printable};

const TOKEN_NAME: &str = "restored admin";

/// The facts from the restored store that the setup needs.
pub(super) struct RestoredCluster {
    members: Vec<Member>,
    has_tokens: bool,
    /// The new admin token, unless the setup directory has one that works.
    token: Option<Bearer>,
}

impl RestoredCluster {
    /// Reads the store, and adds an admin token to it if this machine needs one.
    pub(super) async fn prepare(store: &Store, setup: &SetupDir) -> anyhow::Result<Self> {
        let grants = Grants::new(store.clone());
        let has_tokens = grants.has_tokens()?;
        let saved = local_node::saved_token(setup).and_then(|text| Bearer::parse(text.trim()));
        let works = saved.is_some_and(|token| matches!(grants.is_active(token.id()), Ok(true)));
        let mut token = None;
        // A first token would lock all clients of the cluster out.
        if has_tokens && !works {
            let draft = GrantDraft::admin(TOKEN_NAME);
            token = Some(grants.create(draft, SystemClock.unix_ms()).await?.1);
        }
        let members = MemberList::new(store.clone()).read()?.members;
        Ok(Self {
            members: members.into_values().collect(),
            has_tokens,
            token,
        })
    }

    /// Saves the files that the setup directory lacks. Returns a note for each surprise.
    pub(super) fn save(
        &self,
        setup: &SetupDir,
        settings: Settings<'_>,
        secrets: Option<&Secrets>,
    ) -> io::Result<Vec<String>> {
        let mut notes = Vec::new();
        if let Some(secrets) = secrets.filter(|_| !setup.cluster_secret().exists()) {
            write_private(&setup.cluster_secret(), secrets.reveal().as_bytes())?;
        }
        if let Some(token) = &self.token {
            let path = free_token_path(setup);
            write_private(&path, format!("{}\n", token.to_text()).as_bytes())?;
            notes.push(format!("A new admin token is in {}.", path.display()));
            if path != setup.token() {
                notes.push(format!(
                    "The backup does not know the token in {}. If commands are refused, replace \
                     that file by the new one.",
                    setup.token().display()
                ));
            }
        }
        let Settings {
            mut flags,
            header,
            has_secret,
        } = settings;
        if setup.settings().exists() {
            flags.remove("data");
            if !flags.is_empty() {
                notes.push(format!(
                    "{} exists, so these settings were not saved: {}. Add them to that file.",
                    setup.settings().display(),
                    flags.into_keys().collect::<Vec<_>>().join(", ")
                ));
            }
            return Ok(notes);
        }
        flags.entry("name").or_insert(header.node.as_str().into());
        flags.insert("cluster", header.cluster.as_str().into());
        // A node listens on the network only for those who have to prove who they are.
        if has_secret && self.has_tokens {
            setup.save_hub_settings(flags)?;
        } else {
            if has_secret {
                flags.entry("peer").or_insert(SetupDir::HUB_PEER.into());
            }
            setup.save_settings(flags)?;
        }
        Ok(notes)
    }

    /// Says where the node will listen, and what becomes of the lost member.
    pub(super) fn describe(&self, config: &NodeConfig, header: &BundleHeader) -> String {
        let peers = self.members.iter().map(|member| member.peer.as_str());
        let addresses = advertised_addresses(config, peers);
        let or_unknown = |address: &str| match address {
            "" => "no network yet".to_owned(),
            address => address.to_owned(),
        };
        let mut text = format!(
            "  name      {}\n  \
               clients   {} (listens on {})\n  \
               peers     {} (listens on {})\n  \
               settings  {}\n  \
               data      {}\n",
            config.name,
            or_unknown(&addresses.http),
            config.http,
            or_unknown(&addresses.peer),
            config.peer,
            config.setup().settings().display(),
            config.data.display(),
        );
        // With `--name`, the lost node can be another than the one that made the backup.
        let namesake = self
            .members
            .iter()
            .rfind(|member| member.name == config.name);
        let source = self
            .members
            .iter()
            .rfind(|member| member.store_id == header.store);
        if let Some(lost) = namesake.or(source) {
            let name = printable(&lost.name);
            let peer = printable(&lost.peer);
            let sudo = local_node::sudo(&config.setup());
            let fate = if lost.is_dialled_as(&config.name, &addresses.peer, self.members.iter()) {
                format!("\nIt takes the place of the lost {name}, whose name and address it has.\n")
            } else {
                format!(
                    "\nThe node {name} at {peer} stays a member. If that node is lost, forget it \
                     after the start:\n\n  {sudo}grapevine cluster forget {name}\n"
                )
            };
            text.push_str(&fate);
        }
        text
    }
}

/// The sources of the settings to save.
pub(super) struct Settings<'a> {
    pub(super) flags: SettingValues,
    pub(super) header: &'a BundleHeader,
    /// True if peers must have the cluster secret.
    pub(super) has_secret: bool,
}

/// Commands prefer the file `token` to that of `init`, so the new token goes there if it can.
fn free_token_path(setup: &SetupDir) -> PathBuf {
    let numbered = (1_u32..).map(|number| setup.path().join(format!("restored-{number}.token")));
    let mut paths = [setup.token()].into_iter().chain(numbered);
    paths
        .find(|path| !path.exists())
        .expect("a directory has fewer files")
}
