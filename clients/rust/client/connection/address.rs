//! The HTTP address of a node.

use std::{fmt, net::IpAddr, str::FromStr};

use hyper::{
    Uri,
    http::uri::{Authority, Scheme},
};

use crate::error::{ClientError, Result};

const DEFAULT_PORT: u16 = 7801;

/// The address of a node: `http://host:port` or `https://host:port`. The default scheme is `http`.
/// A path can follow, if a proxy serves the node under one. A host alone has the port 7801.
///
/// ```
/// use grapevine_client::NodeAddress;
///
/// let address: NodeAddress = "localhost:7801".parse()?;
/// assert_eq!(address.to_string(), "http://localhost:7801");
/// let address: NodeAddress = "https://ship.example:7801".parse()?;
/// assert!(address.is_encrypted());
/// let address: NodeAddress = "example.org/gv/".parse()?;
/// assert_eq!(address.to_string(), "http://example.org/gv");
/// assert_eq!("localhost".parse::<NodeAddress>()?.to_string(), "http://localhost:7801");
/// assert!("ftp://localhost".parse::<NodeAddress>().is_err());
/// # Ok::<(), grapevine_client::ClientError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    scheme: Scheme,
    authority: Authority,
    /// Empty, or a path without a slash at its end.
    prefix: String,
}

impl NodeAddress {
    /// Returns true if the connection is encrypted.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.scheme == Scheme::HTTPS
    }

    /// Returns true if the host is this machine (`localhost`, a loopback address, or `0.0.0.0`).
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        let host = self.authority.host();
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost" || address.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
    }

    /// Returns the URI of `path` on this node. `path` starts with a slash and is already escaped.
    pub(crate) fn uri(&self, path: &str) -> Result<Uri> {
        Uri::builder()
            .scheme(self.scheme.clone())
            .authority(self.authority.clone())
            .path_and_query([&self.prefix, path].concat())
            .build()
            .map_err(|error| ClientError::Request(format!("{path}: {error}")))
    }
}

/// Returns an address for an error message.
pub(crate) fn without_password(text: &str) -> String {
    let host = text.rsplit_once('@');
    host.map_or_else(|| text.to_owned(), |(_, host)| format!("...@{host}"))
}

impl FromStr for NodeAddress {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self> {
        let wrong = |why| ClientError::Address {
            address: without_password(text),
            why,
        };
        let full = if text.contains("://") {
            text.to_owned()
        } else if text.contains([':', '/', '?']) && !text.ends_with(']') {
            format!("http://{text}")
        } else {
            format!("http://{text}:{DEFAULT_PORT}")
        };
        let uri: Uri = full.parse().map_err(|_| wrong("it is not a URL"))?;
        let scheme = uri.scheme().cloned();
        let scheme = scheme.filter(|scheme| [Scheme::HTTP, Scheme::HTTPS].contains(scheme));
        let scheme = scheme.ok_or_else(|| wrong("the scheme must be http or https"))?;
        let prefix = uri.path().trim_end_matches('/').to_owned();
        if prefix.ends_with("/v1") || uri.query().is_some() {
            return Err(wrong("it must not end with /v1 or a query"));
        }
        let authority = uri.into_parts().authority;
        let authority = authority.ok_or_else(|| wrong("the host is missing"))?;
        if authority.host().is_empty() || text.contains('@') {
            return Err(wrong(
                "it must have only a scheme, a host, a port and a path",
            ));
        }
        Ok(Self {
            scheme,
            authority,
            prefix,
        })
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}://{}{}",
            self.scheme, self.authority, self.prefix
        )
    }
}
