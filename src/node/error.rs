//! The reasons why a node does not start.

use std::{io, net::SocketAddr, path::PathBuf};

use grapevine_cluster::MemberListError;
use grapevine_config::ConfigError;
use grapevine_model::FeatureSet;
use grapevine_service::HintFileError;
use grapevine_store::StoreError;

/// The reason why a node did not start. Everything that it had opened is closed again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// A setting is invalid.
    #[error("{0}")]
    Config(#[from] ConfigError),
    /// The file of the cluster secret cannot be used.
    #[error("{0}")]
    SecretFile(#[from] grapevine_secret::SecretFileError),
    /// The invitation cannot be used, for this reason.
    #[error("cannot join: {0}")]
    Join(String),
    /// An admin has closed this leaf, and it has not joined again.
    #[error(
        "an admin has closed this leaf, so no hub would take its writes; to open it again, start it \
         with --join and a new invitation"
    )]
    Closed,
    /// The node needs a certificate of its own, and cannot save one.
    #[error(
        "cannot create the certificate {}: {source}; make that directory writable, or set \
         `tls_cert` and `tls_key`",
        path.display()
    )]
    OwnCertificate {
        /// The file in the setup directory.
        path: PathBuf,
        /// The I/O error, for example a missing permission.
        source: io::Error,
    },
    /// Another process uses an address.
    #[error(
        "the address {address} for {what} is in use; stop the process that uses it, or choose another address with the setting `{what}`"
    )]
    AddressInUse {
        /// The purpose of the address, which is also the name of the setting: `http`, `redis` or
        /// `peer`.
        what: &'static str,
        /// The IP address and the port that the node tried to bind.
        address: SocketAddr,
    },
    /// The node cannot listen on an address.
    #[error(
        "cannot listen on the address {address} for {what}: {source}; choose another address with the setting `{what}`"
    )]
    Listen {
        /// The purpose of the address, which is also the name of the setting: `http`, `redis` or
        /// `peer`.
        what: &'static str,
        /// The IP address and the port that the node tried to bind.
        address: SocketAddr,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Another process has the data directory open.
    #[error(
        "{} is in use by another process; stop it, or choose another directory with the setting `data`",
        .0.display()
    )]
    DataInUse(PathBuf),
    /// The certificate and key of the settings cannot be used.
    #[error("{0}")]
    Tls(#[from] grapevine_server::TlsError),
    /// There are access tokens, but any node may join without a secret.
    #[error(
        "this store has access tokens, but the node has no cluster secret, or its secrets include \
         `none`: any process on this machine could join the cluster and read everything; make a \
         secret with `grapevine secret new --out secret`, and start every node with \
         `--cluster-secret-file secret` (`--insecure` starts without)"
    )]
    PeersUnguarded,
    /// The store belongs to a cluster with a secret, but the node lacks it.
    #[error(
        "this store belongs to a cluster with a secret, but the node has none; start it with \
         `--cluster-secret-file FILE`. Take the file from another hub, or from where you keep it \
         for backups: the cluster would refuse any other secret"
    )]
    SecretMissing,
    /// The hub from `init` has lost its data, and knows no other hub.
    #[error(
        "this hub has run before, but its data directory is empty, so it would begin a second \
         cluster. Check `--data` and its disk. To get the data back, start it with `--seed` and the \
         address of another hub, or run `grapevine restore`. To begin anew, add `--new-cluster`"
    )]
    DataLost,
    /// The node made access tokens while it was standalone, and would bring them into a cluster.
    #[error(
        "this node made access tokens before it had seeds, and they would become valid in the \
         cluster that it joins; keep this directory, and start it with another `--data`. To bring \
         its data along, first start it without seeds and run `grapevine dump`. If it is the first hub of a new \
         cluster, start it once with `--new-cluster`"
    )]
    StandaloneTokens,
    /// The store belongs to a leaf with a scope, but its credential is gone.
    #[error(
        "this store belongs to a leaf with a scope, and has only a part of the data, so it cannot \
         become another node; start that leaf with a new invitation, or choose another `--data`"
    )]
    ScopedStore,
    /// The node has partitions of a layout, and has lost these features, which other members have.
    #[error(
        "this node has partitions of a sharded cluster, but lacks features that it had before and \
         that other members have: {0}; start it with these features, or first move its partitions \
         away with `--weight 0` and `grapevine cluster rebalance`"
    )]
    OwnerLacksFeatures(FeatureSet),
    /// The setting `first_token_file` cannot be used.
    #[error("cannot use the first token in {}: {reason}", path.display())]
    FirstToken {
        /// The value of the setting `first_token_file`.
        path: PathBuf,
        /// The cause. It does not repeat the content.
        reason: String,
    },
    /// The settings for JWTs cannot be used, for this reason.
    #[error("cannot accept JWTs: {0}")]
    Jwt(String),
    /// The store cannot be opened.
    #[error("{0}")]
    Store(StoreError),
    /// The lease file cannot be opened.
    #[error("{0}; if it is damaged, delete the file: the node then gives up its vote on leases")]
    #[cfg(feature = "lease")]
    Leases(#[from] grapevine_lease::LeaseFileError),
    /// The file of hints cannot be opened.
    #[error("{0}; if it is damaged, delete the file: the writes in it are then lost")]
    Hints(#[from] HintFileError),
    /// This node cannot be added to the member list.
    #[error("cannot add this node to the member list: {0}")]
    MemberList(#[from] MemberListError),
}

impl From<StoreError> for NodeError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::InUse { directory } => Self::DataInUse(directory),
            error => Self::Store(error),
        }
    }
}
