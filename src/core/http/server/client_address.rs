//! The address of the client, also behind trusted proxies.
//!
//! Anyone can send an `X-Forwarded-For` header; each proxy on the way adds an address at its end.
//! So the header is read from the right, and only as far as trusted proxies wrote it: everything
//! left of the first address that is not a trusted proxy may be forged. If the connection does not
//! come from a trusted proxy, the header is ignored.

use std::net::{IpAddr, SocketAddr};

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use grapevine_service::ClientAddress;
use ipnet::IpNet;

const FORWARDED: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The maximum number of proxies that are followed back.
const MAX_HOPS: usize = 16;

/// The maximum length of an address, with brackets and port.
const MAX_ADDRESS_CHARS: usize = 64;

/// The networks of the trusted proxies.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrustedProxies(Vec<IpNet>);

impl TrustedProxies {
    pub(crate) fn new(networks: Vec<IpNet>) -> Self {
        Self(networks)
    }

    /// Returns the client of a request from `peer`: the rightmost address in the header that is not
    /// a trusted proxy. If the header does not say it, the client is the trusted proxy that should
    /// have written it.
    pub(crate) fn client(&self, peer: SocketAddr, headers: &HeaderMap) -> ClientAddress {
        let behind = self
            .trusts(peer.ip())
            .then(|| self.behind(headers))
            .flatten();
        ClientAddress::new(peer, behind)
    }

    /// Returns true if a trusted proxy received the request by TLS, as it says in
    /// `X-Forwarded-Proto`.
    pub(crate) fn received_by_tls(&self, peer: SocketAddr, headers: &HeaderMap) -> bool {
        let scheme = headers.get("x-forwarded-proto");
        let is_https =
            scheme.is_some_and(|scheme| scheme.as_bytes().eq_ignore_ascii_case(b"https"));
        is_https && self.trusts(peer.ip())
    }

    fn behind(&self, headers: &HeaderMap) -> Option<IpAddr> {
        let values = headers.get_all(FORWARDED).iter().rev();
        let hops = values.flat_map(|value: &HeaderValue| {
            value.as_bytes().rsplit(|byte| *byte == b',').map(address)
        });
        let mut nearest = None;
        for hop in hops.take(MAX_HOPS) {
            let Some(hop) = hop else {
                return nearest;
            };
            nearest = Some(hop);
            if !self.trusts(hop) {
                return nearest;
            }
        }
        nearest
    }

    fn trusts(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|network| network.contains(&address))
    }
}

/// Parses the address of one hop. Some proxies add the port.
fn address(hop: &[u8]) -> Option<IpAddr> {
    let hop = hop.trim_ascii();
    if hop.len() > MAX_ADDRESS_CHARS {
        return None;
    }
    let hop = str::from_utf8(hop).ok()?;
    let bracketed = hop.strip_prefix('[').and_then(|hop| hop.strip_suffix(']'));
    let address = bracketed.unwrap_or(hop).parse::<IpAddr>().ok();
    let address = address.or_else(|| Some(hop.parse::<SocketAddr>().ok()?.ip()));
    address.map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(peer: &str, forwarded: &[&str]) -> String {
        let networks = ["10.0.0.0/8", "fd00::/8"].map(|text| text.parse().expect("a network"));
        let proxies = TrustedProxies::new(networks.into());
        let mut headers = HeaderMap::new();
        for value in forwarded {
            headers.append(FORWARDED, value.parse().expect("a value"));
        }
        let caller = proxies.client(peer.parse().expect("an address"), &headers);
        caller.to_string()
    }

    #[test]
    fn a_forged_header_is_ignored() {
        let direct = "192.0.2.1:9";
        assert_eq!(caller(direct, &["203.0.113.9"]), direct);
        assert_eq!(caller(direct, &["10.0.0.1"]), direct);
        // The client wrote the left address itself.
        assert_eq!(
            caller("10.0.0.1:9", &["203.0.113.9, 192.0.2.1"]),
            "192.0.2.1"
        );
        assert_eq!(
            caller("10.0.0.1:9", &["203.0.113.9", "192.0.2.1"]),
            "192.0.2.1"
        );
    }

    #[test]
    fn the_client_behind_a_trusted_proxy_is_found() {
        for proxy in ["10.0.0.1:9", "[::ffff:10.0.0.1]:9", "[fd00::1]:9"] {
            assert_eq!(caller(proxy, &["192.0.2.1"]), "192.0.2.1", "{proxy}");
        }
        for (written, expected) in [
            ("192.0.2.1:4711", "192.0.2.1"),
            ("2001:db8::7", "2001:db8::7"),
            ("[2001:db8::7]", "2001:db8::7"),
            ("[2001:db8::7]:4711", "2001:db8::7"),
            ("::ffff:192.0.2.1", "192.0.2.1"),
        ] {
            assert_eq!(caller("10.0.0.1:9", &[written]), expected, "{written}");
        }
        let chain = "203.0.113.9, 192.0.2.1 , 10.2.3.4,fd00::9";
        assert_eq!(caller("10.0.0.1:9", &[chain]), "192.0.2.1");
        // The client itself is in a trusted network.
        assert_eq!(caller("10.0.0.1:9", &["10.7.7.7, 10.2.3.4"]), "10.7.7.7");
    }

    #[test]
    fn addresses_left_of_an_unreadable_one_are_ignored() {
        for unreadable in ["", "unknown", "192.0.2.1:x", "192.0.2.1 192.0.2.2", "\"x\""] {
            let forged = format!("203.0.113.9, {unreadable}");
            assert_eq!(
                caller("10.0.0.1:9", &[&forged]),
                "10.0.0.1:9",
                "{unreadable}"
            );
            let further = format!("203.0.113.9, {unreadable}, 10.2.3.4");
            assert_eq!(
                caller("10.0.0.1:9", &[&further]),
                "10.2.3.4",
                "{unreadable}"
            );
        }
        let long = format!("203.0.113.9, {}1", " ".repeat(2_000) + &"0".repeat(2_000));
        assert_eq!(caller("10.0.0.1:9", &[&long]), "10.0.0.1:9");
    }

    #[test]
    fn a_long_chain_of_proxies_is_followed_up_to_a_limit() {
        let chain = vec!["10.2.3.4"; MAX_HOPS].join(",");
        assert_eq!(
            caller("10.0.0.1:9", &[&format!("192.0.2.1,{chain}")]),
            "10.2.3.4"
        );
        let chain = vec!["10.2.3.4"; MAX_HOPS - 1].join(",");
        assert_eq!(
            caller("10.0.0.1:9", &[&format!("192.0.2.1,{chain}")]),
            "192.0.2.1"
        );
    }
}
