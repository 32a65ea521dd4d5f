//! An application stores its own types.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use futures_util::{TryStreamExt as _, future::try_join_all};
use grapevine::{ClientError, Node, Record, Table};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;

use super::{builder, connect};
use crate::support::{nodes::Site, wait::DEADLINE};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Tool {
    stock: i64,
    note: Option<String>,
    state: State,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum State {
    Lent { days: u8 },
    Broken { parts: u8 },
}

fn tool() -> Tool {
    Tool {
        stock: 10,
        note: Some("new".repeat(1_000)),
        state: State::Lent { days: 1 },
    }
}

fn tools(node: &Node) -> Table<Tool> {
    node.table("tools/")
}

#[tokio::test]
async fn records_that_were_edited_apart_merge_by_whole_fields() -> Result<()> {
    let site = Site::new();
    let open = |name| builder(&site, name).start();
    let office = open("office").await?;
    let van = open("van").await?;
    tools(&office).put("axe", &tool()).await?;
    tools(&office).put("saw", &tool()).await?;
    connect(&office, &van).await?;

    drop(office);
    assert!(tools(&van).delete("axe").await?);
    assert!(!tools(&van).delete("axe").await?);
    tools(&van).add("saw", "stock", -3).await?;
    let lend = |tool: &mut Tool| (tool.state, tool.note) = (State::Lent { days: 7 }, None);
    tools(&van).update("saw", lend).await?;
    drop(van);
    let office = open("office").await?;
    let state = State::Broken { parts: 2 };
    tools(&office).add("saw", "stock", -2).await?;
    for key in ["axe", "saw"] {
        tools(&office)
            .update(key, |tool| tool.state = state.clone())
            .await?;
    }

    let mut changes = tools(&office).watch(None).await?;
    let van = open("van").await?;
    connect(&van, &office).await?;
    assert!(!changes.next().await.context("no change")??.local);
    let axe = Record::Partial(serde_json::from_value(json!({ "state": state }))?);
    let saw = Record::Whole(Tool {
        stock: 5,
        note: None,
        state,
    });
    let expected = [("axe".to_owned(), axe), ("saw".to_owned(), saw)];
    for table in [tools(&office), tools(&van)] {
        assert_eq!(table.list().try_collect::<Vec<_>>().await?, expected);
        let lost: Vec<_> = table
            .conflicts("saw")
            .await?
            .into_iter()
            .map(|conflict| conflict.lost.value)
            .collect();
        assert_eq!(lost, [json!(State::Lent { days: 7 })]);
        assert!(matches!(
            table.update("axe", lend).await,
            Err(ClientError::PartialRecord(_))
        ));
    }
    Ok(())
}

#[tokio::test]
async fn concurrent_updates_on_one_node_all_count() -> Result<()> {
    let node = Node::temporary().await?;
    let table = tools(&node);
    table.put("saw", &tool()).await?;
    try_join_all((0..10).map(|_| table.update("saw", |tool| tool.stock += 1))).await?;
    let expected = Tool {
        stock: 20,
        ..tool()
    };
    assert_eq!(table.get("saw").await?, Some(Record::Whole(expected)));
    Ok(())
}

#[tokio::test]
async fn a_slow_reader_loses_no_change_also_across_a_restart() -> Result<()> {
    let site = Site::new();
    let mut node = builder(&site, "kiosk").start().await?;
    let table = tools(&node);
    let tool = tool();
    let mut changes = table.watch(None).await?;
    node.table("other/").put("saw", &tool).await?;
    let keys: Vec<_> = (0..1_500).map(|number| format!("{number:04}")).collect();
    for keys in keys.chunks(100) {
        try_join_all(keys.iter().map(|key| table.put(key, &tool))).await?;
    }
    let mut seen = BTreeSet::new();
    while seen.len() < keys.len() {
        let change = timeout(DEADLINE, changes.next())
            .await?
            .context("no change")??;
        assert_eq!(change.record, Some(Record::Whole(tool.clone())));
        if seen.insert(change.key) && seen.len() == 1_350 {
            drop(node);
            node = builder(&site, "kiosk").start().await?;
            changes = tools(&node).watch(changes.position()).await?;
        }
    }
    assert!(seen.iter().eq(&keys));
    Ok(())
}

#[tokio::test]
async fn a_write_that_a_read_would_not_return_is_refused() -> Result<()> {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Crate {
        #[serde(alias = "shelf")]
        place: u8,
        weight: f64,
    }
    let node = Node::temporary().await?;
    let crates = node.table::<Crate>("");
    let raw = node.table("");
    raw.put("k", &json!({"shelf": 1})).await?;
    assert!(
        crates
            .update("k", |record| record.weight = f64::NAN)
            .await
            .is_err()
    );
    assert!(crates.update("k", |record| record.place = 2).await.is_err());
    assert!(raw.update("k", |record| *record = json!({})).await.is_err());
    assert_eq!(
        raw.get("k").await?,
        Some(Record::Whole(json!({"shelf": 1})))
    );
    Ok(())
}
