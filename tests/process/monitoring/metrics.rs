//! The metrics of a running cluster, and whether the dashboard, the alerts and the documentation
//! name the same ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_agree, all_see_all, clients},
    process::{NodeProcess, Start},
    reference::check_page,
    wait::until,
};

const BUILD_INFO: &str = concat!(
    "grapevine_build_info{version=\"",
    env!("CARGO_PKG_VERSION"),
    "\"}"
);

/// One scrape: the type of each metric, and the value of each series.
#[derive(Debug, Default)]
struct Scrape {
    kinds: BTreeMap<String, String>,
    help: BTreeMap<String, String>,
    series: BTreeMap<String, f64>,
}

impl Scrape {
    fn parse(text: &str) -> Self {
        let mut scrape = Self::default();
        for line in text.lines() {
            if let Some(kind) = line.strip_prefix("# TYPE ") {
                let (name, kind) = kind.split_once(' ').expect("a name and a kind");
                scrape.kinds.insert(name.to_owned(), kind.to_owned());
            } else if let Some(help) = line.strip_prefix("# HELP ") {
                let (name, help) = help.split_once(' ').expect("a name and a text");
                scrape.help.insert(name.to_owned(), help.to_owned());
            } else if !line.starts_with('#') {
                let (series, value) = line.rsplit_once(' ').expect("a series and a value");
                let value = value.parse().expect("a number");
                assert!(scrape.series.insert(series.to_owned(), value).is_none());
            }
        }
        scrape
    }

    /// Every name that a query may use.
    fn names(&self) -> BTreeSet<String> {
        let names = self.kinds.iter().flat_map(|(name, kind)| {
            let parts: &[&str] = match kind.as_str() {
                "histogram" => &["_bucket", "_sum", "_count"],
                _ => &[""],
            };
            parts.iter().map(move |part| format!("{name}{part}"))
        });
        names.collect()
    }

    fn value(&self, series: &str) -> Option<f64> {
        self.series.get(series).copied()
    }
}

async fn scrape(node: &NodeClient) -> Result<Scrape, RequestError> {
    let text = node.bytes(Method::GET, "/metrics", None).await?;
    Ok(Scrape::parse(&String::from_utf8_lossy(&text)))
}

fn file(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns every name in `text` that begins like a metric of Grapevine or of the process.
fn metrics_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words
        .filter(|word| word.starts_with("grapevine_") || word.starts_with("process_"))
        .map(str::to_owned)
        .collect()
}

fn expressions(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                match member.as_str() {
                    Some(text) if name == "expr" || name == "query" => found.push(text.to_owned()),
                    _ => expressions(member, found),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| expressions(item, found)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Starts the nodes `ann`, `bob` and `cyd`. Ann also serves Redis clients, so that she has their
/// metrics.
fn three_nodes(directory: &Path) -> Vec<NodeProcess> {
    let mut first = Start::new("ann", directory, &[]);
    first.more = ["--redis", "127.0.0.1:0"].map(Into::into).to_vec();
    let ann = NodeProcess::start(first);
    let seeds = [ann.seed()];
    let start = |name| NodeProcess::start(Start::new(name, directory, &seeds));
    let bob = start("bob");
    let cyd = start("cyd");
    vec![ann, bob, cyd]
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn the_dashboard_the_alerts_and_the_reference_use_only_metrics_that_exist() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let nodes = three_nodes(directory.path());
    let nodes_of = clients(&nodes);
    all_see_all(&nodes_of).await;
    let ann = &nodes_of[0];
    ann.json(Method::POST, "/v1/contacts", Some(json!({"name": "Ada"})))
        .await
        .expect("the contact is written");
    ann.bytes(Method::GET, "/v1/kv/nothing-of-the-sort", None)
        .await
        .expect_err("the contact does not exist");
    all_agree(&nodes_of).await;
    let scraped = until("the metrics include the contact", async || {
        let scraped = scrape(ann).await?;
        let contacts = r#"grapevine_entities{collection="contacts",state="visible"}"#;
        let agrees = |peer| scraped.value(&format!(r#"grapevine_peer_agrees{{peer="{peer}"}}"#));
        let as_wished = scraped.value(contacts) == Some(1.0)
            && agrees("bob") == Some(1.0)
            && agrees("cyd") == Some(1.0);
        if as_wished {
            Ok(scraped)
        } else {
            Err(RequestError(format!("{scraped:?}")))
        }
    })
    .await;
    for (series, least) in [
        (
            r#"grapevine_http_requests_total{method="POST",route="/v1/contacts",status="2xx"}"#,
            1.0,
        ),
        (
            r#"grapevine_http_requests_total{method="GET",route="/v1/kv/{*key}",status="4xx"}"#,
            1.0,
        ),
        ("grapevine_store_commits_total", 1.0),
        ("grapevine_store_commit_duration_seconds_count", 1.0),
        ("grapevine_store_commit_steps_sum", 1.0),
        ("grapevine_store_writable", 1.0),
        (r#"grapevine_store_file_bytes{file="data.redb"}"#, 1.0),
        (r#"grapevine_peer_received_bytes_total{peer="bob"}"#, 1.0),
        (r#"grapevine_peer_sent_bytes_total{peer="cyd"}"#, 1.0),
        (r#"grapevine_peer_alive{peer="bob"}"#, 1.0),
        (
            r#"grapevine_peer_route{peer="bob",route="direct",via=""}"#,
            1.0,
        ),
        (r#"grapevine_peer_missing_writes{peer="bob"}"#, 0.0),
        (r#"grapevine_peer_stalled{peer="bob"}"#, 0.0),
        ("grapevine_members", 3.0),
        ("grapevine_sync_handshakes_total", 2.0),
        ("grapevine_sync_rounds_total", 1.0),
        ("grapevine_gossip_received_messages_total", 1.0),
        ("grapevine_caught_up", 1.0),
        (r#"grapevine_collection_cells_total{kind="values"}"#, 0.0),
        (BUILD_INFO, 1.0),
    ] {
        let value = scraped.value(series);
        assert!(
            value.is_some_and(|value| value >= least),
            "{series}: {value:?} in {scraped:?}"
        );
    }
    let clock = scraped.value(r#"grapevine_peer_clock_offset_seconds{peer="bob"}"#);
    assert!(clock.is_some_and(|offset| offset.abs() < 30.0), "{clock:?}");
    assert_eq!(
        scraped.value(r#"grapevine_alarms_total{kind="damaged"}"#),
        Some(0.0)
    );
    // Only Linux has the metrics of the process.
    if cfg!(target_os = "linux") {
        check_names(&scraped);
        check_reference(&scraped);
    }
}

fn check_reference(scraped: &Scrape) {
    let mut lines = vec!["| metric | type | meaning |\n|---|---|---|".to_owned()];
    for (name, kind) in &scraped.kinds {
        lines.push(format!("| `{name}` | {kind} | {} |", scraped.help[name]));
    }
    check_page("Metrics", &lines);
}

/// Compares the metrics of a node with those that the dashboard, the alerts and the docs name.
fn check_names(scraped: &Scrape) {
    let names = scraped.names();
    let mut queries = Vec::new();
    let dashboard: Value =
        serde_json::from_str(&file("deploy/grafana/grapevine.json")).expect("JSON");
    expressions(&dashboard, &mut queries);
    assert!(queries.len() > 20, "{queries:?}");
    let alerts = file("deploy/prometheus/grapevine.rules.yml");
    queries.push(alerts.clone());
    let queries: BTreeSet<String> = queries.iter().flat_map(|text| metrics_in(text)).collect();
    let wrong: Vec<_> = queries.difference(&names).collect();
    assert!(wrong.is_empty(), "no node has the metrics {wrong:?}");

    let documentation = file("docs/operations/monitoring.md");
    let documented = metrics_in(&documentation);
    let known = |name: &String| names.contains(name) || scraped.kinds.contains_key(name);
    let invented: Vec<_> = documented.iter().filter(|name| !known(name)).collect();
    assert!(
        invented.is_empty(),
        "the page on monitoring describes {invented:?}, which no node has"
    );
    let alerts = alerts
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    for alert in alerts {
        assert!(
            documentation.contains(alert),
            "docs/operations/monitoring.md does not say what to do for {alert}"
        );
    }
}
