//! Commands about the server, as far as clients send them when they connect.

use std::fmt::Write as _;

use bytes::Bytes;

use super::{
    client::{Client, VERSION, unknown_subcommand, wrong_arguments},
    decoder::integer,
    glob::matches,
    reply::{Protocol, RedisError, Reply},
};

/// What `CONFIG GET` returns. Some clients ask for it.
const SETTINGS: [(&str, &str); 6] = [
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("databases", "1"),
    ("maxmemory", "0"),
    ("save", ""),
    ("timeout", "0"),
];

pub(super) fn ping(client: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    let text = match arguments {
        [_] => None,
        [_, text] => Some(text),
        _ => return Err(wrong_arguments("ping")),
    };
    if client.protocol == Protocol::Resp2 && !client.subscriptions.is_empty() {
        let text = Reply::Bytes(text.cloned().unwrap_or_default());
        return Ok(Reply::Array(vec!["pong".into(), text]));
    }
    Ok(text.map_or(Reply::Status("PONG"), |text| Reply::Bytes(text.clone())))
}

pub(super) fn echo(_: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    Ok(Reply::Bytes(arguments[1].clone()))
}

/// There is one database, with the number 0.
pub(super) fn select(_: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    match integer(&arguments[1]) {
        Some(0) => Ok(Reply::OK),
        Some(_) => Err(RedisError::new("ERR DB index is out of range")),
        None => Err(RedisError::NO_INTEGER),
    }
}

pub(super) fn time(client: &mut Client, _: &[Bytes]) -> Result<Reply, RedisError> {
    let now_ms = client.now_ms();
    let (seconds, micros) = (now_ms / 1_000, now_ms % 1_000 * 1_000);
    Ok(Reply::Array(vec![
        seconds.to_string().into(),
        micros.to_string().into(),
    ]))
}

pub(super) fn info(client: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    let node = client.service.node();
    let uptime = node.uptime.as_secs();
    let own = env!("CARGO_PKG_VERSION");
    let sections = [
        (
            "Server",
            format!(
                "redis_version:{VERSION}\r\nredis_mode:standalone\r\nserver_name:grapevine\r\ngrapevine_version:{own}\r\ngrapevine_node:{}\r\nuptime_in_seconds:{uptime}\r\n",
                node.name
            ),
        ),
        ("Persistence", "loading:0\r\naof_enabled:1\r\n".to_owned()),
        (
            "Replication",
            "role:master\r\nconnected_slaves:0\r\n".to_owned(),
        ),
        ("Cluster", "cluster_enabled:0\r\n".to_owned()),
    ];
    let is_requested = |name: &str| {
        let mut requested = arguments[1..].iter();
        let all = ["all", "default", "everything", name];
        arguments.len() == 1
            || requested.any(|it| {
                all.iter()
                    .any(|name| it.eq_ignore_ascii_case(name.as_bytes()))
            })
    };
    let mut text = String::new();
    for (name, lines) in sections.iter().filter(|(name, _)| is_requested(name)) {
        let gap = if text.is_empty() { "" } else { "\r\n" };
        write!(text, "{gap}# {name}\r\n{lines}").expect("memory takes every text");
    }
    Ok(Reply::Text(text))
}

/// `CONFIG GET`. The settings of a node are not changed by clients.
pub(super) fn config(_: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    match &arguments[1..] {
        [get, patterns @ ..] if get.eq_ignore_ascii_case(b"get") && !patterns.is_empty() => {
            let is_requested = |name: &str| {
                let mut patterns = patterns.iter().map(|pattern| pattern.to_ascii_lowercase());
                patterns.any(|pattern| matches(&pattern, name.as_bytes()))
            };
            let found = SETTINGS.iter().filter(|(name, _)| is_requested(name));
            let found = found.map(|(name, value)| ((*name).into(), (*value).into()));
            Ok(Reply::Map(found.collect()))
        }
        [other, ..] => Err(unknown_subcommand("CONFIG", other)),
        [] => Err(wrong_arguments("config")),
    }
}
