//! Uses the invitation of the settings, before the node starts.
//!
//! Invariants: the key is on disk before a hub sees it, so a retry is no second use of the
//! invitation. Nothing else changes until a hub has accepted it. The credential of a leaf, or the
//! secret of a hub, is stored after the other files, so a crash before that repeats the join.
//!
//! With `offline`, a leaf stores a provisional credential instead, and a bundle completes the join.

use std::{
    fs, io,
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use grapevine_cluster::{
    Discovery, FoundHubs, JOIN_PATIENCE, JoinError,
    transport::{Connection, Connector},
};
use grapevine_config::{LinkKind, NodeConfig, SettingValues};
use grapevine_secret::{
    Invitation, JoinGrant, JoinRefusal, Key, KeyPair, LeafCredential, NodeKind, Secrets,
    read_bounded, write_private,
};
use grapevine_service::access::provisional_token;
use grapevine_util::network::is_url;
use tokio::{sync::watch, time::timeout};
use tokio_util::task::AbortOnDropHandle;

use super::existing_data::ExistingData;
use crate::{NodeError, leaf::websocket::PeerConnector};

const MAX_FILE_BYTES: u64 = 64 * 1024;

/// The longest time for which a new invitation keeps a leaf from serving its clients.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Takes the invitation out of `config`, and joins with it unless the node has done so. A new node
/// waits until a hub responds. The join also saves `flags` in the setup directory.
///
/// Cancel safe.
pub async fn join(config: &mut NodeConfig, flags: SettingValues) -> Result<(), NodeError> {
    if let Some(path) = &config.cluster_secret_file
        && config.cluster_secrets.is_empty()
    {
        config.cluster_secrets = Secrets::read(path)?;
    }
    config.read_credential()?;
    read_invitation_file(config)?;
    if config
        .join
        .as_ref()
        .is_some_and(|invitation| invitation.kind == NodeKind::Leaf)
    {
        config.link = LinkKind::Metered;
    }
    config.validate()?;
    let Some(invitation) = config.join.take() else {
        if config.offline && !is_member(config) {
            return Err(NodeError::Join(
                "--offline needs an invitation; add --join".to_owned(),
            ));
        }
        return Ok(());
    };
    if has_joined(config, &invitation) {
        // A crash may have interrupted the last step.
        if !used_invitations(config).contains(&invitation.secret.id())
            && let Err(error) = finish(config, &invitation)
        {
            tracing::warn!(%error, "cannot remove the files of the join");
        }
        return Ok(());
    }
    let is_leaf = config.leaf.is_some();
    match Box::pin(use_invitation(config, invitation, flags)).await {
        Err(NodeError::Join(reason)) if is_leaf => {
            tracing::error!(
                reason,
                "cannot use the new invitation, so this leaf starts with its old key; restart it \
                 to try again"
            );
            Ok(())
        }
        result => result,
    }
}

fn is_member(config: &NodeConfig) -> bool {
    config.leaf.is_some() || !config.cluster_secrets.is_empty()
}

/// Moves the content of `join_file` to `join`. A member does not need the file any more.
fn read_invitation_file(config: &mut NodeConfig) -> Result<(), NodeError> {
    let Some(path) = config.join_file.take().filter(|_| config.join.is_none()) else {
        return Ok(());
    };
    let invitation = read_bounded(&path, MAX_FILE_BYTES)
        .and_then(|text| Invitation::parse(&text).map_err(io::Error::other));
    let path = path.display();
    match invitation {
        Ok(invitation) => config.join = Some(invitation),
        Err(error) if is_member(config) => tracing::warn!(%error, "this node ignores {path}"),
        Err(error) => return Err(NodeError::Join(format!("cannot read {path}: {error}"))),
    }
    Ok(())
}

/// Earlier invitations count too: one of them could lead back to the key of a stolen hub.
fn has_joined(config: &NodeConfig, invitation: &Invitation) -> bool {
    let id = invitation.secret.id();
    let pending = config
        .leaf
        .as_ref()
        .and_then(|leaf| leaf.pending_invitation.as_ref());
    if pending == Some(&invitation.secret) {
        // A leaf that has got a network need not wait for its bundle.
        return config.offline;
    }
    let keys = config.cluster_secrets.keys(&config.cluster);
    keys.iter()
        .any(|keys| keys.hub.public() == invitation.hub_key)
        || config
            .leaf
            .as_ref()
            .is_some_and(|leaf| leaf.invitation_id == id)
        || (is_member(config) && used_invitations(config).contains(&id))
}

fn used_invitations(config: &NodeConfig) -> String {
    let parse = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    grapevine_store::small_file::read_with(&config.setup().used_invitations(), parse)
        .unwrap_or_default()
}

async fn use_invitation(
    config: &mut NodeConfig,
    mut invitation: Invitation,
    mut flags: SettingValues,
) -> Result<(), NodeError> {
    check_settings(config, invitation.kind)?;
    let existing = ExistingData::read(config).await?;
    existing.check(config, &invitation)?;
    if !config.seeds.is_empty() {
        invitation.seeds.clone_from(&config.seeds);
    }
    // A flag of the operator wins, as for any other setting.
    if invitation.discover && !flags.contains_key("discover") {
        flags.insert("discover", true.into());
        config.discover = true;
    }
    let name = invitation.name.clone().or(existing.name);
    let name = name.unwrap_or_else(|| config.name.clone());
    if config.offline {
        return begin_offline(config, &invitation, name, flags)
            .map_err(|error| file_error(config, &error));
    }

    let limit = config
        .leaf
        .as_ref()
        .map_or(Duration::MAX, |_| REJOIN_TIMEOUT);
    let (key_pair, grant) = timeout(limit, request(config, &invitation, &name))
        .await
        .map_err(|_elapsed| NodeError::Join("no hub has accepted it in time".to_owned()))??;
    save(config, &invitation, key_pair, grant, flags)
        .map_err(|error| file_error(config, &error))?;
    tracing::info!(
        name = config.name,
        kind = %invitation.kind,
        setup = %config.setup().path().display(),
        "this node has joined; later starts need no invitation"
    );
    Ok(())
}

/// The leaf cannot ask whether the key of its credential is still valid, so it makes a new one.
fn begin_offline(
    config: &mut NodeConfig,
    invitation: &Invitation,
    name: String,
    flags: SettingValues,
) -> io::Result<()> {
    // A hub may have accepted the key of an interrupted join over the network.
    let key_pair = KeyPair::read(&config.data)?.unwrap_or_else(KeyPair::random);
    let earlier = config.leaf.as_ref();
    let grant = JoinGrant::Leaf {
        token: Some(provisional_token(&name, &key_pair).to_text()),
        name,
        versions: earlier.map_or_else(Key::random, |leaf| leaf.versions.clone()),
        requires_token: false,
    };
    save(config, invitation, key_pair, grant, flags)?;
    tracing::info!(
        name = config.name,
        token_file = %config.setup().token().display(),
        "to join, run `grapevine bundle export -o FILE`, and import that file on a hub"
    );
    Ok(())
}

/// Finds the mistakes that would otherwise show only after the invitation is used up.
fn check_settings(config: &NodeConfig, kind: NodeKind) -> Result<(), NodeError> {
    if !config.cluster_secrets.is_empty() {
        let file = config.cluster_secret_file.as_deref();
        let source = file
            .unwrap_or(Path::new("GRAPEVINE_CLUSTER_SECRET"))
            .display();
        return Err(NodeError::Join(format!(
            "this hub has the secret of another cluster, or an earlier one; start it without the \
             invitation, or move {source} away"
        )));
    }
    if kind == NodeKind::Hub && config.offline {
        let reason = "only a leaf can join with --offline; give a hub the cluster secret in a file";
        return Err(NodeError::Join(reason.to_owned()));
    }
    if kind == NodeKind::Hub && config.is_leaf() {
        let reason = "the invitation is for a hub, but this node is a leaf; create one with --leaf";
        return Err(NodeError::Join(reason.to_owned()));
    }
    if kind == NodeKind::Leaf && (config.first_token_file.is_some() || config.websocket_peers) {
        return Err(NodeError::Join(format!(
            "the invitation is for a leaf, but `first_token_file` and `websocket_peers` are for \
             hubs; remove them, and the files in {}",
            config.setup().path().display()
        )));
    }
    Ok(())
}

/// Asks the hubs, and returns the key that they have accepted.
async fn request(
    config: &NodeConfig,
    invitation: &Invitation,
    name: &str,
) -> Result<(KeyPair, JoinGrant), NodeError> {
    let pending = KeyPair::read(&config.data).map_err(|error| file_error(config, &error))?;
    // A key has one name. A copy of another leaf gets its own key together with its own name.
    let current = config.leaf.as_ref().filter(|leaf| leaf.name == name);
    let mut stored = pending.or_else(|| Some(current?.key_pair.clone()));
    loop {
        let is_new = stored.is_none();
        let key_pair = stored.take().unwrap_or_else(KeyPair::random);
        let connector = JoinConnector {
            peers: PeerConnector::default(),
            attempts: AtomicU32::new(0),
            new_key: is_new.then(|| key_pair.clone()),
            data: config.data.as_path().into(),
        };
        let result = if config.discover {
            join_with_discovery(&connector, invitation, &key_pair, name).await
        } else {
            grapevine_cluster::join(&connector, invitation, &key_pair, name, JOIN_PATIENCE).await
        };
        match result {
            Ok(grant) => return Ok((key_pair, grant)),
            Err(JoinError::Refused(JoinRefusal::LockedOut)) if !is_new => {}
            Err(error) => return Err(NodeError::Join(error.to_string())),
        }
    }
}

/// Asks the hubs that discovery finds, and then the seeds. It begins again with each new hub.
async fn join_with_discovery(
    connector: &JoinConnector,
    invitation: &Invitation,
    key_pair: &KeyPair,
    name: &str,
) -> Result<JoinGrant, JoinError> {
    let hub_key = invitation.hub_key;
    let discovery = Discovery {
        cluster: invitation.cluster.clone(),
        hub_keys: Box::new(move || vec![hub_key]),
        listening: None,
    };
    let (sender, mut found_hubs) = watch::channel(FoundHubs::new());
    let _searching = AbortOnDropHandle::new(tokio::spawn(discovery.run(sender)));
    loop {
        let found = found_hubs.borrow_and_update().clone();
        let mut attempt = invitation.clone();
        attempt
            .seeds
            .splice(..0, found.iter().map(ToString::to_string));
        let joining = grapevine_cluster::join(connector, &attempt, key_pair, name, JOIN_PATIENCE);
        tokio::select! {
            result = joining, if !attempt.seeds.is_empty() => match result {
                // The old addresses of the hubs can belong to another cluster by now.
                Err(JoinError::OtherCluster) => drop(found_hubs.changed().await),
                result => return result,
            },
            _ = found_hubs.changed() => {}
        }
    }
}

/// Stores a new key only once a hub is reachable. A disk image that was started without a network
/// thus has no key that its copies would share.
struct JoinConnector {
    peers: PeerConnector,
    attempts: AtomicU32,
    new_key: Option<KeyPair>,
    data: Box<Path>,
}

#[async_trait::async_trait]
impl Connector for JoinConnector {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        // A load balancer chooses the hub by this number. Copies of a disk image that boot at once
        // then ask the same hub, so only one gets their name, and a retry can reach another hub.
        let attempt = self.attempts.fetch_add(1, Ordering::Relaxed);
        let address = if is_url(address) {
            format!("{address}?join={attempt}")
        } else {
            address.to_owned()
        };
        let connection = self.peers.connect(&address).await?;
        if let Some(key_pair) = &self.new_key {
            key_pair.write(&self.data).map_err(|error| {
                let data = self.data.display();
                io::Error::other(format!(
                    "cannot store the key of this node in {data}: {error}"
                ))
            })?;
        }
        Ok(connection)
    }
}

/// Stores the response of the hub, and applies it to `config`.
fn save(
    config: &mut NodeConfig,
    invitation: &Invitation,
    key_pair: KeyPair,
    grant: JoinGrant,
    mut settings: SettingValues,
) -> io::Result<()> {
    let setup = config.setup();
    grant.name().clone_into(&mut config.name);
    config.cluster.clone_from(&invitation.cluster);
    config.seeds.clone_from(&invitation.seeds);
    settings.insert("name", grant.name().into());
    settings.insert("cluster", invitation.cluster.as_str().into());
    let (JoinGrant::Leaf { token, .. } | JoinGrant::Hub { token, .. }) = &grant;
    if let Some(token) = token {
        write_private(&setup.token(), format!("{token}\n").as_bytes())?;
    }
    match grant {
        JoinGrant::Leaf {
            name,
            versions,
            requires_token,
            ..
        } => {
            // The credential has the seeds, so that the next invitation can replace them.
            settings.remove("seeds");
            if requires_token {
                settings.insert("require_token", true.into());
            }
            setup.save_settings(settings)?;
            let mut credential = LeafCredential::new(invitation, key_pair, name, versions);
            credential.requires_token = requires_token;
            credential.pending_invitation = config.offline.then(|| invitation.secret.clone());
            credential.write(&config.data)?;
            config.leaf = Some(credential);
        }
        JoinGrant::Hub { secrets, .. } => {
            settings.insert("seeds", invitation.seeds.clone().into());
            setup.save_hub_settings(settings)?;
            config.cluster_secrets = Secrets::parse(&secrets).map_err(io::Error::other)?;
            write_private(&setup.cluster_secret(), secrets.as_bytes())?;
            config.cluster_secret_file = Some(setup.cluster_secret());
            config.require_token = true;
        }
    }
    finish(config, invitation)
}

/// Removes the files that only the join needs, and then records the invitation as used.
fn finish(config: &NodeConfig, invitation: &Invitation) -> io::Result<()> {
    let setup = config.setup();
    KeyPair::remove(&config.data)?;
    // The invitation of a disk image would let a thief of this machine join again.
    let _missing = fs::remove_file(setup.invitation());
    let used = format!("{}{}\n", used_invitations(config), invitation.secret.id());
    write_private(&setup.used_invitations(), used.as_bytes())
}

fn file_error(config: &NodeConfig, error: &io::Error) -> NodeError {
    NodeError::Join(format!(
        "cannot use the files in {} and {}: {error}",
        config.data.display(),
        config.setup().path().display()
    ))
}
