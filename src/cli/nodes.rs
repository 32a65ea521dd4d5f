//! The flags that all client commands share: which nodes to use, and how to connect.

use std::{
    env,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use grapevine_client::{Client, ClientOptions, WriteConcern};
use grapevine_secret::read_bounded_bytes;

use super::{local_node, terminal::Output};

/// The environment variable with the access token.
const TOKEN_VARIABLE: &str = "GRAPEVINE_TOKEN";
/// The environment variable with the session token to continue. `grapevine lock` sets it.
pub(super) const SESSION_VARIABLE: &str = "GRAPEVINE_SESSION";
/// Maximum number of bytes that are read from a token file or a certificate file.
const MAX_FILE_BYTES: u64 = 1_024 * 1_024;

/// The heading of these flags in the help texts. It comes last.
pub(super) const SHARED: &str = "Connection and output";

/// The flags that all client commands share.
#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// URL of a node, or several URLs separated by commas; if a node does not answer, the next one
    /// is asked [default: the node of this machine, usually 127.0.0.1:7801]
    #[arg(
        long,
        global = true,
        env = "GRAPEVINE_NODE",
        value_delimiter = ',',
        value_name = "URL",
        help_heading = SHARED
    )]
    node: Vec<String>,
    /// Print JSON, one value per line; for a list, one item per line
    #[arg(long, global = true, help_heading = SHARED)]
    json: bool,
    /// How long a node may be silent, in seconds; a transfer that makes progress has no limit
    #[arg(
        long,
        global = true,
        value_name = "SECONDS",
        help_heading = SHARED,
        value_parser = clap::value_parser!(u64).range(1..=86_400)
    )]
    timeout: Option<u64>,
    /// Replicas that make each write durable first: a number, `majority` or `all`; `any` allows a
    /// hint [default: the setting of the node]
    #[arg(long, global = true, value_name = "REPLICAS", help_heading = SHARED)]
    write_concern: Option<WriteConcern>,
    #[command(flatten)]
    access: AccessArgs,
}

/// The access token and the trusted certificates. There is no flag for the token itself, because
/// every user of the machine can read command lines.
#[derive(Debug, Args)]
pub(super) struct AccessArgs {
    /// File with the access token [default: the token in the variable `GRAPEVINE_TOKEN`; for the
    /// node of this machine, the token from `init` or its join]
    #[arg(
        long,
        global = true,
        env = "GRAPEVINE_TOKEN_FILE",
        value_name = "FILE",
        help_heading = SHARED
    )]
    token_file: Option<PathBuf>,
    /// PEM file with the certificate authorities to trust for `https` nodes [default: those of the
    /// system; for the node of this machine, its own certificate]
    #[arg(
        long,
        global = true,
        env = "GRAPEVINE_CA",
        value_name = "FILE",
        help_heading = SHARED
    )]
    ca: Option<PathBuf>,
    /// Send the access token also over `http://` to other machines; anyone on the network path can
    /// then read it
    #[arg(long, global = true, env = "GRAPEVINE_ALLOW_PLAINTEXT", help_heading = SHARED)]
    allow_plaintext: bool,
}

impl AccessArgs {
    /// Adds the access token and the trusted certificates to `options`.
    pub(super) fn add_to(&self, mut options: ClientOptions) -> anyhow::Result<ClientOptions> {
        if let Some(ca) = &self.ca {
            options = options.authorities(read(ca)?);
        } else if let Some(own) = local_node::certificate(&options) {
            options = options.authorities(own);
        }
        options = options.allow_plaintext(self.allow_plaintext);
        let token = match (&self.token_file, env::var(TOKEN_VARIABLE)) {
            (Some(file), _) => String::from_utf8(read(file)?)
                .map(Some)
                .with_context(|| format!("{} does not contain a token", file.display()))?,
            (None, Ok(token)) => Some(token),
            (None, Err(_)) => local_node::token(&options)?,
        };
        let Some(token) = token.filter(|token| !token.trim().is_empty()) else {
            return Ok(options);
        };
        Ok(options.access_token(&token)?)
    }
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    read_bounded_bytes(path, MAX_FILE_BYTES)
        .map(|bytes| bytes.to_vec())
        .with_context(|| format!("cannot read {}", path.display()))
}

impl NodeArgs {
    pub(super) fn client(&self) -> anyhow::Result<Client> {
        let session = env::var(SESSION_VARIABLE)
            .ok()
            .filter(|token| !token.is_empty());
        Ok(self.options()?.connect()?.new_session(session.as_deref()))
    }

    pub(super) const fn names_node(&self) -> bool {
        !self.node.is_empty()
    }

    /// Returns the client options, for commands that change them.
    pub(super) fn options(&self) -> anyhow::Result<ClientOptions> {
        let mut options = ClientOptions::default();
        if let Some(seconds) = self.timeout {
            options = options.response_timeout(Duration::from_secs(seconds));
        }
        if let Some(concern) = self.write_concern {
            options = options.write_concern(concern);
        }
        if self.node.is_empty() {
            options = options.node(&local_node::url())?;
        }
        for node in &self.node {
            options = options.node(node)?;
        }
        self.access.add_to(options)
    }

    pub(super) fn output(&self) -> Output {
        Output::new(self.json)
    }
}

// A set of commands that call a node. It has no doc comment, because that would replace the help
// text of `A`.
#[derive(Debug, Args)]
pub(super) struct ClientCommand<A: Subcommand> {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(subcommand)]
    action: A,
}

impl<A: Subcommand> ClientCommand<A> {
    /// Calls `run` with the subcommand, and with the client and the output that the flags describe.
    pub(super) async fn run(
        self,
        run: impl AsyncFnOnce(A, &Client, &mut Output) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut output = self.nodes.output();
        run(self.action, &self.nodes.client()?, &mut output).await?;
        output.flush()
    }
}

// Like `ClientCommand`, with the lease under which the commands write.
#[derive(Debug, Args)]
pub(super) struct FencedCommand<A: Subcommand> {
    #[command(flatten)]
    nodes: NodeArgs,
    /// Write as the holder of this lease; from then on, only its holders can write to the key
    #[arg(long, global = true, value_name = "NAME")]
    lease: Option<String>,
    /// Fencing token of the lease; `grapevine lock` sets the variable
    #[arg(
        long,
        global = true,
        env = "GRAPEVINE_FENCING_TOKEN",
        value_name = "NUMBER"
    )]
    fencing_token: Option<u64>,
    #[command(subcommand)]
    action: A,
}

impl<A: Subcommand> FencedCommand<A> {
    /// Calls `run` with a client that writes under the lease, if there is one.
    pub(super) async fn run(
        self,
        run: impl AsyncFnOnce(A, &Client, &mut Output) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut client = self.nodes.client()?;
        let mut output = self.nodes.output();
        if let Some(lease) = &self.lease {
            let token = self.fencing_token;
            let token = token.context("--lease needs the fencing token: add --fencing-token")?;
            client = client.under_lease(lease, token);
        }
        run(self.action, &client, &mut output).await?;
        output.flush()
    }
}

#[derive(Debug, Args)]
pub(crate) struct OneNode {
    /// URL of the node; if there are several, separated by commas, the first is used [default: the
    /// node of this machine, usually 127.0.0.1:7801]
    #[arg(
        long,
        env = "GRAPEVINE_NODE",
        value_name = "URL",
        help_heading = SHARED
    )]
    node: Option<String>,
    #[command(flatten)]
    access: AccessArgs,
}

impl OneNode {
    /// Returns true if no flag names a node, and the node of this machine is a leaf.
    pub(crate) fn is_local_leaf(&self) -> bool {
        self.node.is_none() && local_node::is_leaf()
    }

    /// Returns a client for each URL.
    pub(crate) fn clients(&self) -> anyhow::Result<Vec<Client>> {
        let urls = self.node.clone().unwrap_or_else(local_node::url);
        let mut options = ClientOptions::default();
        for url in urls.split(',') {
            options = options.node(url)?;
        }
        Ok(self.access.add_to(options)?.connect()?.each_node()?)
    }

    pub(crate) fn client(&self) -> anyhow::Result<Client> {
        let urls = self.node.clone().unwrap_or_else(local_node::url);
        let options = ClientOptions::default().node(urls.split(',').next().unwrap_or_default())?;
        Ok(self.access.add_to(options)?.connect()?)
    }
}
