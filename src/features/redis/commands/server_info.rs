//! Commands about the server, as far as clients and monitoring tools use them.

use bytes::Bytes;
use grapevine_service::Caller;
use grapevine_telemetry::metrics::resident_bytes;

use crate::{
    connection::client::{Client, VERSION, unknown_subcommand, wrong_arguments},
    glob::{Glob, checked_pattern},
    keyspace::count_keys,
    protocol::{
        decoder::integer,
        reply::{Protocol, RedisError, Reply},
    },
};

/// The sections of `INFO`, in the order of Redis.
const SECTIONS: [&str; 8] = [
    "Server",
    "Clients",
    "Memory",
    "Persistence",
    "Stats",
    "Replication",
    "Cluster",
    "Keyspace",
];

/// The settings that `CONFIG GET` returns. Some clients ask for them.
const SETTINGS: [(&str, &str); 6] = [
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("databases", "1"),
    ("maxmemory", "0"),
    ("save", ""),
    ("timeout", "0"),
];

pub(crate) fn ping(client: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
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

pub(crate) fn echo(_: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    Ok(Reply::Bytes(arguments[1].clone()))
}

pub(crate) fn select(client: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    let result = check_database(&arguments[1]);
    client.has_database = result.is_ok();
    result.map(|()| Reply::OK)
}

/// There is one database, with the number 0.
pub(crate) fn check_database(index: &[u8]) -> Result<(), RedisError> {
    match integer(index) {
        Some(0) => Ok(()),
        Some(_) => Err(RedisError::refusal("ERR DB index is out of range")),
        None => Err(RedisError::NO_INTEGER),
    }
}

pub(crate) fn time(client: &mut Client, _: &[Bytes]) -> Result<Reply, RedisError> {
    let now_ms = client.service.local.now_ms();
    let seconds = now_ms / 1_000;
    let micros = now_ms % 1_000 * 1_000;
    Ok(Reply::Array(vec![
        seconds.to_string().into(),
        micros.to_string().into(),
    ]))
}

impl Client {
    /// `INFO [section...]`.
    pub(crate) async fn info(&self, arguments: &[Bytes]) -> Reply {
        let is_requested = |section: &str| {
            let names = ["all", "default", "everything", section];
            let is_name = |argument: &Bytes| {
                names
                    .iter()
                    .any(|name| argument.eq_ignore_ascii_case(name.as_bytes()))
            };
            arguments.len() == 1 || arguments[1..].iter().any(is_name)
        };
        let is_user = self.caller().ok().is_none_or(Caller::is_user);
        let mut sections = Vec::new();
        for section in SECTIONS.into_iter().filter(|section| is_requested(section)) {
            let lines = match section {
                "Keyspace" => self.keyspace().await,
                // A user learns nothing about the node, or about its other clients.
                "Clients" | "Memory" | "Stats" if is_user => continue,
                "Server" if is_user => server_kind(),
                _ => self.section(section),
            };
            let lines = lines.into_iter().map(|line| line + "\r\n");
            sections.push(format!("# {section}\r\n{}", lines.collect::<String>()));
        }
        Reply::Text(sections.join("\r\n"))
    }

    /// Clients send `INFO` when they connect, so it must not fail if the keys cannot be counted.
    async fn keyspace(&self) -> Vec<String> {
        let Ok(caller) = self.caller() else {
            return Vec::new();
        };
        match count_keys(&self.service, caller).await {
            // Programs that read the line need all three numbers.
            Ok(Some(keys @ 1..)) => vec![format!("db0:keys={keys},expires=0,avg_ttl=0")],
            Ok(_) | Err(_) => Vec::new(),
        }
    }

    fn section(&self, name: &str) -> Vec<String> {
        let node = self.service.control.node();
        let meter = &self.service.meter;
        let (connected, accepted) = meter.connections();
        let fixed = |lines: &[&str]| lines.iter().copied().map(str::to_owned).collect();
        match name {
            "Server" => server_kind()
                .into_iter()
                .chain([
                    format!("grapevine_version:{}", env!("CARGO_PKG_VERSION")),
                    format!("grapevine_node:{}", node.name),
                    format!("uptime_in_seconds:{}", node.uptime.as_secs()),
                ])
                .collect(),
            "Clients" => vec![
                format!("connected_clients:{connected}"),
                "blocked_clients:0".to_owned(),
            ],
            "Memory" => {
                let bytes = resident_bytes().unwrap_or_default();
                vec![
                    format!("used_memory:{bytes}"),
                    format!("used_memory_human:{:.2}M", bytes / 1_024.0 / 1_024.0),
                    format!("used_memory_rss:{bytes}"),
                    "maxmemory:0".to_owned(),
                    "maxmemory_policy:noeviction".to_owned(),
                ]
            }
            "Stats" => {
                let [succeeded, failed] = meter.outcomes();
                let (channels, patterns) = self.service.subscribers.subjects();
                vec![
                    format!("total_connections_received:{accepted}"),
                    format!("total_commands_processed:{}", succeeded + failed),
                    format!("total_error_replies:{failed}"),
                    "evicted_keys:0".to_owned(),
                    format!("pubsub_channels:{channels}"),
                    format!("pubsub_patterns:{patterns}"),
                ]
            }
            "Persistence" => fixed(&[
                "loading:0",
                "rdb_bgsave_in_progress:0",
                "aof_enabled:1",
                "aof_rewrite_in_progress:0",
            ]),
            "Replication" => fixed(&["role:master", "connected_slaves:0"]),
            _ => fixed(&["cluster_enabled:0"]),
        }
    }
}

/// Returns the lines that client libraries need to connect.
fn server_kind() -> Vec<String> {
    vec![
        format!("redis_version:{VERSION}"),
        "redis_mode:standalone".to_owned(),
        "server_name:grapevine".to_owned(),
    ]
}

/// `CONFIG GET`. The settings of a node are not changed by clients.
pub(crate) fn config(_: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    match &arguments[1..] {
        [get, patterns @ ..] if get.eq_ignore_ascii_case(b"get") && !patterns.is_empty() => {
            checked_pattern(&patterns.join(&b' ').into())?;
            let globs: Vec<_> = patterns
                .iter()
                .map(|pattern| Glob::new(&pattern.to_ascii_lowercase()))
                .collect();
            let is_requested = |name: &str| globs.iter().any(|glob| glob.matches(name.as_bytes()));
            let found = SETTINGS.iter().filter(|(name, _)| is_requested(name));
            let found = found.map(|(name, value)| ((*name).into(), (*value).into()));
            Ok(Reply::Map(found.collect()))
        }
        [other, ..] => Err(unknown_subcommand("CONFIG", other)),
        [] => Err(wrong_arguments("config")),
    }
}
