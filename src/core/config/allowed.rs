//! The kinds of values. Each is a parser that describes what it allows, for help and error
//! messages.

use core::{fmt::Display, ops::RangeInclusive, str::FromStr};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _},
    path::PathBuf,
};

use grapevine_model::{FolderPattern, RightTemplate, WriteConcern};
use grapevine_secret::Invitation;
use ipnet::IpNet;
use tracing_subscriber::EnvFilter;

use super::error::is_secret;

/// Maximum number of characters of the name of a node or a cluster.
pub(crate) const MAX_NAME_CHARS: usize = 63;

/// Maximum number of values of a setting that is a list.
pub const MAX_LIST_VALUES: usize = 64;

/// The port of a seed that names none.
const DEFAULT_PEER_PORT: u16 = 7901;

/// Maximum number of characters of the path in the URL of a seed.
const MAX_URL_PATH_CHARS: usize = 128;

/// Maximum number of characters of the host of a seed, which is also the limit of a DNS name.
const MAX_HOST_CHARS: usize = 253;

/// Maximum number of characters of the host of this node. With its port, peers accept 256.
const MAX_ADVERTISED_HOST_CHARS: usize = 250;

/// The type of a value in the settings file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueKind {
    Text,
    /// A text that is the path of a file or a directory, unless it is a URL.
    Path,
    Switch,
    Number,
    NumberOrText,
}

/// A parser that returns `None` for what is not allowed, and the description of what is.
pub(super) struct CheckedParser<T> {
    pub(super) description: String,
    pub(super) kind: ValueKind,
    pub(super) parse: Parse<T>,
}

impl<T> CheckedParser<T> {
    fn with_kind(self, kind: ValueKind) -> Self {
        Self { kind, ..self }
    }
}

type Parse<T> = Box<dyn Fn(&str) -> Option<T>>;

fn allowed<T>(
    description: impl Into<String>,
    parse: impl Fn(&str) -> Option<T> + 'static,
) -> CheckedParser<T> {
    CheckedParser {
        description: description.into(),
        kind: ValueKind::Text,
        parse: Box::new(parse),
    }
}

fn text(description: impl Into<String>, is_allowed: fn(&str) -> bool) -> CheckedParser<String> {
    allowed(description, move |text| {
        is_allowed(text).then(|| text.to_owned())
    })
}

/// One of a few words, each with its value.
pub(super) fn choice<T: Copy>(words: &'static [(&str, T)]) -> CheckedParser<T> {
    let names: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
    allowed(names.join(" or "), move |text| {
        Some(words.iter().find(|(word, _)| *word == text)?.1)
    })
}

/// True or false.
pub(super) fn switch() -> CheckedParser<bool> {
    allowed("true or false", |text| text.parse().ok()).with_kind(ValueKind::Switch)
}

/// A whole number in `range`.
pub(super) fn number<T>(range: RangeInclusive<T>, unit: &str) -> CheckedParser<T>
where
    T: Display + FromStr + PartialOrd + 'static,
{
    let description = format!("{} to {} {unit}", range.start(), range.end());
    allowed(description, move |text| {
        let number = text.trim().parse().ok()?;
        range.contains(&number).then_some(number)
    })
    .with_kind(ValueKind::Number)
}

/// A default write concern. Hints are left out, because a client must ask for them.
pub(super) fn write_concern() -> CheckedParser<WriteConcern> {
    allowed("1 to 65535 replicas, `majority` or `all`", |text| {
        let concern = text.trim().parse().ok();
        concern.filter(|concern| *concern != WriteConcern::Any)
    })
    .with_kind(ValueKind::NumberOrText)
}

/// The name of a node or a cluster.
pub(super) fn name() -> CheckedParser<String> {
    let description = format!("1 to {MAX_NAME_CHARS} characters of a-z, A-Z, 0-9, `-`, `_`, `.`");
    text(description, |text| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        (1..=MAX_NAME_CHARS).contains(&text.len()) && text.bytes().all(plain)
    })
}

/// Checks the name of a node. The error describes the allowed names.
pub fn parse_name(text: &str) -> Result<String, String> {
    let parser = name();
    (parser.parse)(text).ok_or(parser.description)
}

/// Checks one value of the setting `seeds`, and returns its normal form.
#[must_use]
pub fn parse_seed(text: &str) -> Option<String> {
    (seed().parse)(text)
}

/// The path of a `kind` of file. A secret or a token itself is refused, because a path is shown in
/// messages.
pub(super) fn path(kind: &str) -> CheckedParser<PathBuf> {
    allowed(format!("the path of a {kind}"), |text| {
        (!text.is_empty() && !is_secret(text)).then(|| text.into())
    })
    .with_kind(ValueKind::Path)
}

/// The string with which a node joins.
pub(super) fn invitation() -> CheckedParser<Invitation> {
    allowed(
        "the whole invitation that `grapevine cluster invite` prints (for an address, use --seed)",
        |text| Invitation::parse(text).ok(),
    )
}

/// An address to listen on.
pub(super) fn address() -> CheckedParser<SocketAddr> {
    allowed(
        "a known host name or an IP address and a port from 0 to 65535, such as localhost:7801 or [::1]:7801 (port 0: any free port)",
        resolve_address,
    )
}

/// An address that others can reach.
pub(super) fn reachable() -> CheckedParser<SocketAddr> {
    allowed(
        "a known host name or an IP address other than 0.0.0.0 and [::], and a port from 0 to 65535, such as 192.0.2.7:7901 (port 0: the port on which the node listens)",
        |text| {
            let address = resolve_address(text)?;
            (!address.ip().is_unspecified()).then_some(address)
        },
    )
}

/// An address that others can reach, whose host may be a DNS name.
pub(super) fn reachable_host() -> CheckedParser<String> {
    allowed(
        "a DNS name or an IP address other than 0.0.0.0 and [::], and a port from 0 to 65535, such as ann.example:7901 (port 0: the port on which the node listens)",
        |text| {
            if let Some(address) = socket_address(text) {
                return (!address.ip().is_unspecified()).then(|| address.to_string());
            }
            let (host, port) = text.rsplit_once(':')?;
            let fits = host.len() <= MAX_ADVERTISED_HOST_CHARS;
            let port: u16 = port.parse().ok()?;
            (fits && is_dns_name(host)).then(|| format!("{host}:{port}"))
        },
    )
}

/// One of several addresses `host:port`, or the URL of a hub.
pub(super) fn seed() -> CheckedParser<String> {
    let description = format!(
        "up to {MAX_LIST_VALUES} addresses host:port, with an IP address or a DNS name and a port \
         from 1 to 65535 ({DEFAULT_PEER_PORT} if it is left out), or URLs such as https://office.example/"
    );
    allowed(description, |text| {
        let text = with_peer_port(text);
        let text = socket_address(&text).map_or(text, |address| address.to_string());
        (is_host_and_port(&text) || is_hub_url(&text)).then_some(text)
    })
}

/// Adds the default port if `text` is only a host. A number is a port without its host, and a
/// secret must not be sent to a DNS server.
fn with_peer_port(text: &str) -> String {
    if let Ok(ip) = text.trim_matches(['[', ']']).parse() {
        SocketAddr::new(ip, DEFAULT_PEER_PORT).to_string()
    } else if is_dns_name(text) && text.parse::<u64>().is_err() && !is_secret(text) {
        format!("{text}:{DEFAULT_PEER_PORT}")
    } else {
        text.to_owned()
    }
}

/// One of several origins of web pages, as a browser sends them.
pub(super) fn origin() -> CheckedParser<String> {
    let description = format!(
        "up to {MAX_LIST_VALUES} origins such as https://example.org or http://localhost:8080, or * for all"
    );
    text(description, is_origin)
}

/// One of several addresses of nodes: an origin, and the path of a proxy if there is one.
pub(super) fn node_url() -> CheckedParser<String> {
    let description = format!(
        "up to {MAX_LIST_VALUES} URLs such as https://example.org or http://localhost:8080/gv, or * for all"
    );
    text(description, |url| {
        let path_start = url.match_indices('/').nth(2);
        is_origin(path_start.map_or(url, |(index, _)| &url[..index]))
    })
}

/// One of several IP addresses or networks.
pub(super) fn network() -> CheckedParser<IpNet> {
    let description = format!(
        "up to {MAX_LIST_VALUES} IP addresses or networks such as 10.0.0.7, 10.0.0.0/8 or fd00::/8, but not a network of all addresses"
    );
    allowed(description, |text| {
        let address = text.parse::<IpAddr>().map(IpNet::from);
        let network = address.or_else(|_| text.parse::<IpNet>()).ok()?;
        (network.prefix_len() > 0).then_some(network)
    })
}

/// The value of a claim of a JWT.
pub(super) fn claim_value() -> CheckedParser<String> {
    text("a text that is not empty", |text| {
        !text.is_empty() && !is_secret(text)
    })
}

/// A file or a URL. The node checks it when it starts.
pub(super) fn key_source() -> CheckedParser<String> {
    text(
        "the path of a file, an https:// URL, or an http:// URL of this machine",
        |text| !text.is_empty() && !is_secret(text),
    )
    .with_kind(ValueKind::Path)
}

/// One of several prefixes that can contain claims.
pub(super) fn right_template() -> CheckedParser<RightTemplate> {
    let description = format!(
        "up to {MAX_LIST_VALUES} prefixes such as `users/{{sub}}/` or `maps:teams/{{team}}/`, with a slash after each claim"
    );
    allowed(description, RightTemplate::parse)
}

/// One of several patterns of shared folders.
pub(super) fn folder_pattern() -> CheckedParser<FolderPattern> {
    let description =
        format!("up to {MAX_LIST_VALUES} patterns that end in `*/`, such as `users/*/boards/*/`");
    allowed(description, FolderPattern::parse)
}

/// One of several claims.
pub(super) fn claim_name() -> CheckedParser<String> {
    text("names of claims, such as `email`", |text| !text.is_empty())
}

/// The form of a region's code. The address book checks that the region exists.
pub(super) fn region() -> CheckedParser<String> {
    text(
        "the two-letter code of a country or territory (ISO 3166-1 alpha-2), such as FR",
        |text| text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_alphabetic()),
    )
}

/// A language, optionally with a country (BCP 47). The address book checks the details.
pub(super) fn locale() -> CheckedParser<String> {
    text("a language, such as sv or vi-VN", |text| {
        text.starts_with(|first: char| first.is_ascii_alphabetic()) && !is_secret(text)
    })
}

/// A text that passes [`is_log_level`].
pub(super) fn log_level() -> CheckedParser<String> {
    text(
        "off, error, warn, info, debug or trace, or levels by module such as info,grapevine=debug",
        is_log_level,
    )
}

/// Returns true for a log filter in which every part names a level. Otherwise a single word that is
/// not a level would be read as a module, and nothing would be logged.
#[must_use]
pub(crate) fn is_log_level(text: &str) -> bool {
    let level = |part: &str| {
        let word = part.rsplit('=').next().unwrap_or_default().trim();
        ["off", "error", "warn", "info", "debug", "trace"]
            .iter()
            .any(|level| level.eq_ignore_ascii_case(word))
    };
    text.split(',').all(level) && EnvFilter::builder().parse(text).is_ok()
}

/// Parses `host:port`. Blocks to resolve a host name, and prefers its IPv4 address.
#[must_use]
pub fn resolve_address(text: &str) -> Option<SocketAddr> {
    socket_address(text).or_else(|| text.to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6))
}

/// Parses an address. An IPv4 address may have brackets too, so that one template such as
/// `[$(POD_IP)]:7901` works for both families.
fn socket_address(text: &str) -> Option<SocketAddr> {
    text.parse().ok().or_else(|| {
        let (ip, port) = text.strip_prefix('[')?.split_once("]:")?;
        format!("{}:{port}", ip.parse::<Ipv4Addr>().ok()?)
            .parse()
            .ok()
    })
}

fn is_origin(text: &str) -> bool {
    let Some((scheme, host)) = text.split_once("://") else {
        return text == "*";
    };
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let in_scheme = |byte: u8| plain(byte) || matches!(byte, b'+' | b'-' | b'.');
    let in_host = |byte: u8| plain(byte) || matches!(byte, b'-' | b'.' | b':' | b'[' | b']');
    (1..=MAX_HOST_CHARS).contains(&host.len())
        && !scheme.is_empty()
        && scheme.bytes().all(in_scheme)
        && host.bytes().all(in_host)
}

/// Returns true for an HTTP URL without credentials and without a query.
pub(super) fn is_hub_url(text: &str) -> bool {
    let Some(("http" | "https", rest)) = text.split_once("://") else {
        return false;
    };
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    let in_path = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte);
    (is_host_and_port(host) || is_host_and_port(&format!("{host}:443")))
        && path.len() <= MAX_URL_PATH_CHARS
        && path.bytes().all(in_path)
}

fn is_host_and_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let bracketed = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    let host_is_good = match bracketed {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => is_dns_name(host),
    };
    let digits = port.bytes().all(|byte| byte.is_ascii_digit());
    host_is_good && digits && port.parse::<u16>().is_ok_and(|port| port > 0)
}

/// Returns true if the text may be a DNS name or an IPv4 address: labels of letters, digits, `-`
/// and `_`.
fn is_dns_name(host: &str) -> bool {
    let in_label = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let host = host.strip_suffix('.').unwrap_or(host);
    (1..=MAX_HOST_CHARS).contains(&host.len())
        && host
            .split('.')
            .all(|label| (1..=63).contains(&label.len()) && label.bytes().all(in_label))
}
