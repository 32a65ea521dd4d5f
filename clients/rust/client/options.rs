//! The options of a client: nodes, timeouts, retries and access.

use std::time::Duration;

use grapevine_api::WriteConcern;
use hyper::header::HeaderValue;

use crate::{
    connection::address::{NodeAddress, without_password},
    error::{ClientError, Result},
};

/// Maximum number of nodes of one client.
pub const MAX_NODES: usize = 64;

/// The options of a client. The defaults suit a program near the cluster.
///
/// ```no_run
/// # async fn example() -> Result<(), grapevine_client::ClientError> {
/// use grapevine_client::ClientOptions;
///
/// let client = ClientOptions::default()
///     .node("http://127.0.0.1:7801")?
///     .node("http://127.0.0.1:7802")?
///     .connect()?;
/// client.counters().increment("visits", 1).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct ClientOptions {
    pub(super) nodes: Vec<NodeAddress>,
    pub(super) response_timeout: Duration,
    pub(super) rounds: u32,
    pub(super) session: bool,
    pub(super) write_concern: Option<WriteConcern>,
    /// The `Authorization` header. It is marked as sensitive, so that debug output does not show
    /// it.
    pub(super) authorization: Option<HeaderValue>,
    pub(super) authorities: Option<Vec<u8>>,
    allows_plaintext: bool,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            response_timeout: Duration::from_secs(35),
            rounds: 3,
            session: true,
            write_concern: None,
            authorization: None,
            authorities: None,
            allows_plaintext: false,
        }
    }
}

impl ClientOptions {
    /// Adds a node. If a node does not answer, the client uses the next one. At most [`MAX_NODES`].
    ///
    /// # Errors
    /// [`Address`](crate::ClientError::Address) if the address is not valid, or is one too many.
    pub fn node(mut self, address: &str) -> Result<Self> {
        if self.nodes.len() == MAX_NODES {
            return Err(ClientError::Address {
                address: without_password(address),
                why: "a client can have at most 64 nodes",
            });
        }
        self.nodes.push(address.parse()?);
        Ok(self)
    }

    /// Sets how long a node may be silent: before its response begins, and between two parts of it.
    /// An upload also gets the time that it needs at 64 kbit/s. An export or a backup may pause for
    /// four times as long. Default: 35 s, a little more than the limit of the nodes.
    #[must_use]
    pub fn response_timeout(mut self, timeout: Duration) -> Self {
        self.response_timeout = timeout;
        self
    }

    /// Sets how often the client tries all nodes, at least once. Default: 3. Apart from that, a
    /// request waits for up to a minute while a node responds with 429.
    #[must_use]
    pub fn rounds(mut self, rounds: u32) -> Self {
        self.rounds = rounds.max(1);
        self
    }

    /// Sets whether the client always reads its own writes, whichever node answers. Default: true.
    #[must_use]
    pub fn session(mut self, session: bool) -> Self {
        self.session = session;
        self
    }

    /// Sets the number of replicas that make each write durable before it returns. Default: the
    /// setting `write_concern` of the node.
    #[must_use]
    pub fn write_concern(mut self, concern: WriteConcern) -> Self {
        self.write_concern = Some(concern);
        self
    }

    /// Sends this access token with every request. With plain `http`, anyone on the network path
    /// can read it.
    ///
    /// # Errors
    /// If the token has characters that a header cannot contain.
    pub fn access_token(mut self, token: &str) -> Result<Self> {
        let value = HeaderValue::try_from(format!("Bearer {}", token.trim()));
        let mut value = value.map_err(|_| {
            ClientError::Options(
                "the access token contains characters that are not allowed".to_owned(),
            )
        })?;
        value.set_sensitive(true);
        self.authorization = Some(value);
        Ok(self)
    }

    /// Returns the nodes that were added so far.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeAddress> {
        self.nodes.iter()
    }

    /// Trusts only these certificates (PEM) for `https` nodes. One that is no authority, such as a
    /// node's own, vouches only for itself. Default: those that the system trusts.
    #[must_use]
    pub fn authorities(mut self, pem: Vec<u8>) -> Self {
        self.authorities = Some(pem);
        self
    }

    /// Allows the access token to go to other machines over `http://`, where anyone on the network
    /// path can read it. The default is false. Such a node needs the setting `allow_plaintext`.
    #[must_use]
    pub const fn allow_plaintext(mut self, allows: bool) -> Self {
        self.allows_plaintext = allows;
        self
    }

    /// Refuses to send the access token over a network in clear.
    pub(super) fn check_plaintext(&self) -> Result<()> {
        let is_exposed = |node: &&NodeAddress| !node.is_encrypted() && !node.is_loopback();
        match self.nodes().find(is_exposed) {
            Some(node) if self.authorization.is_some() && !self.allows_plaintext => {
                Err(ClientError::Options(format!(
                    "the access token is not sent to {node}, because anyone on the network path \
                     could read it; use https://, or allow_plaintext (--allow-plaintext)"
                )))
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_does_not_contain_the_access_token() {
        let options = ClientOptions::default()
            .node("localhost:1")
            .expect("the address is valid");
        let options = options.access_token("hush").expect("the token is valid");
        let client = options.clone().connect().expect("the options are valid");
        for text in [format!("{options:?}"), format!("{client:?}")] {
            assert!(!text.contains("hush"), "{text}");
        }
    }
}
