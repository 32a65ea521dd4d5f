//! The settings of a node inside a program.

use std::{
    fmt::Display,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use grapevine_config::{LinkKind, NodeConfig};
use grapevine_secret::{Invitation, InvitationError, NodeKind, Secret, SecretError, Secrets};

use crate::embedded::{Node, SetupError};

/// Returns a new cluster secret, for [`NodeBuilder::secret`] or as the text of a secret file.
/// Anyone who has it can join the cluster, and read and change all data.
#[must_use]
pub fn new_secret() -> String {
    Secret::random().reveal().to_string()
}

/// The settings of a [`Node`]. It needs [`data`](Self::data) or [`temporary`](Self::temporary).
#[derive(Clone, Debug)]
#[must_use]
pub struct NodeBuilder {
    config: NodeConfig,
    secrets: Result<Secrets, SecretError>,
    invitation: Option<Result<Invitation, InvitationError>>,
    is_temporary: bool,
    serves_http: bool,
}

impl Node {
    /// Begins the settings of a node. The name is for people, and should be unique in the cluster.
    pub fn builder(name: &str) -> NodeBuilder {
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        NodeBuilder {
            config: NodeConfig::new(name, PathBuf::new(), any_port, any_port),
            secrets: Ok(Secrets::default()),
            invitation: None,
            is_temporary: false,
            serves_http: false,
        }
    }

    /// Starts a node for a test. Its data is deleted when it stops.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// If the system gives it no temporary directory or no port.
    pub async fn temporary() -> Result<Self, SetupError> {
        Self::builder("temporary").temporary().start().await
    }
}

impl NodeBuilder {
    /// Keeps the data in this directory, and creates it if needed.
    pub fn data(mut self, directory: impl Into<PathBuf>) -> Self {
        self.config.data = directory.into();
        self.is_temporary = false;
        self
    }

    /// Keeps the data in a directory that is deleted when the node stops.
    pub const fn temporary(mut self) -> Self {
        self.is_temporary = true;
        self
    }

    /// Joins the cluster of the node with this peer address (`host:port`). You can name several.
    pub fn seed(mut self, address: impl Display) -> Self {
        self.config.seeds.push(address.to_string());
        self
    }

    /// Makes the node a leaf, with the string from `grapevine cluster invite --leaf`. The first
    /// start waits until a hub responds. Later starts need neither the string nor a network.
    pub fn join(mut self, invitation: &str) -> Self {
        self.invitation = Some(Invitation::parse(invitation));
        self
    }

    /// Listens for peers at this address. Default: a free port on loopback. Any other address needs
    /// a secret.
    pub const fn listen(mut self, address: SocketAddr) -> Self {
        self.config.peer = address;
        self
    }

    /// Tells peers to connect to this address (`host:port`), for example behind NAT.
    pub fn advertise(mut self, address: impl Display) -> Self {
        self.config.advertise_peer = Some(address.to_string());
        self
    }

    /// Makes the node a leaf with a metered link, as suits a laptop: it keeps one connection, sends
    /// few bytes and listens nowhere. In a cluster with a secret, use [`Self::join`] instead.
    pub const fn metered(mut self) -> Self {
        self.config.link = LinkKind::Metered;
        self
    }

    /// Makes the node leave its cluster when it stops, as suits a process without a lasting disk.
    pub const fn ephemeral(mut self) -> Self {
        self.config.ephemeral = true;
        self
    }

    /// Sets the name of the cluster. Default: `grapevine`.
    pub fn cluster(mut self, name: &str) -> Self {
        name.clone_into(&mut self.config.cluster);
        self
    }

    /// Sets the cluster secret, which all hubs must share: see [`new_secret`].
    pub fn secret(mut self, secret: &str) -> Self {
        self.secrets = Secrets::parse(secret);
        self.config.cluster_secret_file = None;
        self
    }

    /// Reads the cluster secret from this file: at the start, and again when the file changes.
    pub fn secret_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.secrets = Ok(Secrets::default());
        self.config.cluster_secret_file = Some(path.into());
        self
    }

    /// Sets the size of the cache, from 8 MiB. Default: 64.
    pub const fn cache_mib(mut self, mebibytes: usize) -> Self {
        self.config.cache_mib = mebibytes;
        self
    }

    /// Also serves the HTTP API at this address, so that other programs can use the node.
    pub const fn http(mut self, address: SocketAddr) -> Self {
        self.config.http = address;
        self.serves_http = true;
        self
    }

    /// Serves other machines also without TLS. Anybody on the network path can then read their
    /// access tokens and their data.
    pub const fn allow_plaintext(mut self) -> Self {
        self.config.allow_plaintext = true;
        self
    }

    /// Opens the data, and joins the seeds in the background. It waits for another node only to
    /// [`join`](Self::join).
    ///
    /// If cancelled, the node stops.
    ///
    /// # Errors
    /// If a setting or the invitation is wrong, the secret cannot be read, or the directory or an
    /// address is in use.
    pub async fn start(mut self) -> Result<Node, SetupError> {
        self.config.cluster_secrets = self.secrets.map_err(SetupError::new)?;
        self.config.join = self.invitation.transpose().map_err(SetupError::new)?;
        if let Some(Invitation {
            kind: NodeKind::Hub,
            ..
        }) = self.config.join
        {
            return Err(SetupError::new(
                "the invitation is for a hub; an embedded hub needs `secret_file` and `seed`",
            ));
        }
        let directory = self
            .is_temporary
            .then(tempfile::tempdir)
            .transpose()
            .map_err(SetupError::new)?;
        match &directory {
            Some(directory) => self.config.data = directory.path().into(),
            None if self.config.data.as_os_str().is_empty() => {
                return Err(SetupError::new(
                    "the node has no directory; call `data` or `temporary`",
                ));
            }
            None => {}
        }
        Node::start(self.config, self.serves_http, directory).await
    }
}
