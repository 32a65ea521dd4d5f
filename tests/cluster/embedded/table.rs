//! An application stores its own types.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use futures_util::{
    TryStreamExt as _,
    future::{join_all, try_join_all},
};
use grapevine::{ClientError, Node, Record, Table};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;

use super::{
    builder, connect,
    record_model::{Shape, check_refused},
    shapes::object,
};
use crate::support::{nodes::TestCluster, wait::DEADLINE};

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
    let site = TestCluster::new();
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
    for key in ["axe", "saw"] {
        tools(&office).add(key, "stock", -2).await?;
        tools(&office)
            .update(key, |tool| tool.state = state.clone())
            .await?;
    }

    let mut changes = tools(&office).watch(None).await?;
    let van = open("van").await?;
    connect(&van, &office).await?;
    let change = changes.next().await.context("no change")??;
    assert!(!change.local && change.conflicts > 0, "{change:?}");
    let saw = Record::Whole(Tool {
        stock: 5,
        note: None,
        state,
    });
    let expected = [("saw".to_owned(), saw)];
    for table in [tools(&office), tools(&van)] {
        assert_eq!(table.list().try_collect::<Vec<_>>().await?, expected);
        let lost: Vec<_> = table
            .conflicts("saw")
            .await?
            .into_iter()
            .map(|conflict| conflict.lost.value)
            .collect();
        assert_eq!(lost, [json!(State::Lent { days: 7 })]);
        assert_eq!(table.update("axe", lend).await?, None);
        let hidden = table.conflicts("axe").await?;
        assert!(hidden.iter().any(|conflict| conflict.field == "state"));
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
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_slow_reader_loses_no_change_also_across_a_restart() -> Result<()> {
    let site = TestCluster::new();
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

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::option_option, reason = "JSON cannot keep this shape")]
struct Crate {
    place: u8,
    stock: u32,
    weights: Vec<Option<f64>>,
    serial: u128,
    owner: Option<Option<u8>>,
}

#[tokio::test]
async fn a_write_that_a_read_would_not_return_is_refused() -> Result<()> {
    let node = Node::temporary().await?;
    let crates = node.table("");
    crates.put("k", &Crate::default()).await?;
    let changes: [fn(&mut Crate); 3] = [
        |record| record.weights = vec![Some(f64::NAN)],
        |record| record.serial = u128::MAX,
        |record| record.owner = Some(None),
    ];
    for (change, cause) in changes.into_iter().zip(["NaN", "`serial`", "Some(None)"]) {
        let mut record = Crate::default();
        change(&mut record);
        for result in [
            crates.put("k", &record).await,
            crates.update("k", change).await.map(drop),
        ] {
            let error = result.expect_err(cause).to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
    assert_eq!(
        crates.get("k").await?,
        Some(Record::Whole(Crate::default()))
    );
    let map = node.maps().get("k").await?.context("no map")?;
    assert_eq!(json!(map.value), json!(Crate::default()));
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn any_json_comes_back_also_with_names_that_have_a_meaning() -> Result<()> {
    let node = Node::temporary().await?;
    let mut values = vec![json!({}), json!(null), json!({"a": null}), json!({"a": {}})];
    for name in ["$replace", "$base64"] {
        values.extend([
            json!({name: "YQ=="}),
            json!({"a": {name: "YQ=="}}),
            json!({"a": {name: {"b": null}}}),
        ]);
    }
    let as_field = values.iter().map(|value| object(json!({"field": value})));
    check_updates(node.table(""), as_field.collect()).await?;
    let objects = values.iter().map(|value| value.as_object().cloned());
    let as_nested = objects.clone().map(|map| BTreeMap::from([('n', map)]));
    check_updates(node.table("").merge_nested("*"), as_nested.collect()).await?;
    let as_record = objects.flatten().filter(|map| !map.is_empty());
    check_updates(node.table(""), as_record.collect()).await
}

/// Checks the update from each of `values` to each other one.
async fn check_updates<T: Shape + Clone>(table: Table<T>, values: Vec<T>) -> Result<()> {
    for before in &values {
        for after in &values {
            table.put("k", before).await?;
            assert_eq!(table.get("k").await?, Some(Record::Whole(before.clone())));
            table.update("k", |record| record.clone_from(after)).await?;
            assert_eq!(
                table.get("k").await?,
                Some(Record::Whole(after.clone())),
                "{before:?}"
            );
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_renamed_field_keeps_the_name_that_the_old_program_reads() -> Result<()> {
    #[derive(Serialize, Deserialize)]
    struct Renamed {
        #[serde(rename = "shelf")]
        place: u8,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Aliased {
        #[serde(alias = "shelf")]
        place: u8,
    }
    let node = Node::temporary().await?;
    // With an alias, concurrent puts of both programs would leave both names.
    check_refused(&node, &[], Aliased { place: 1 }, "reads `shelf`").await?;
    let crates = node.table::<Renamed>("");
    for mut stored in [json!({"shelf": 1}), json!({"shelf": 1, "place": 9})].map(object) {
        node.table("").put("k", &stored).await?;
        crates.update("k", |record| record.place += 1).await?;
        assert_eq!(crates.add("k", "shelf", 1).await?, 3);
        stored["shelf"] = json!(3);
        assert_eq!(node.table("").get("k").await?, Some(Record::Whole(stored)));
    }
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn an_addition_never_breaks_a_record() -> Result<()> {
    let node = Node::temporary().await?;
    let crates = node.table::<Crate>("");
    assert!(matches!(
        crates.add("k", "stock", 1).await,
        Err(ClientError::MissingRecord(_))
    ));
    assert_eq!(crates.get("k").await?, None);
    crates.put("k", &Crate::default()).await?;
    for (field, by) in [("stok", 1), ("stock", -1), ("place", 256), ("weights", 1)] {
        let result = crates.add("k", field, by).await;
        assert!(
            matches!(result, Err(ClientError::Request(_))),
            "{field}: {result:?}"
        );
    }
    try_join_all((0..200).map(|_| crates.add("k", "stock", 1))).await?;
    let taken = join_all((0..200).map(|_| crates.add("k", "stock", -2))).await;
    assert_eq!(taken.iter().flatten().count(), 100);
    assert_eq!(
        crates.get("k").await?,
        Some(Record::Whole(Crate::default()))
    );
    assert_eq!(crates.add("k", "owner", 2).await?, 2);

    let tools = tools(&node);
    tools.put("saw", &tool()).await?;
    let sums = try_join_all((0..200).map(|_| tools.add("saw", "stock", -1))).await?;
    assert_eq!(sums.into_iter().min(), Some(10 - 200));
    Ok(())
}

#[tokio::test]
async fn a_record_that_does_not_decode_comes_with_the_reason() -> Result<()> {
    let node = Node::temporary().await?;
    let stored = object(json!({"stock": 1, "state": {"Lent": {"days": "two"}}}));
    node.table("tools").put("saw", &stored).await?;
    let Some(Record::Partial { fields, reason }) = tools(&node).get("saw").await? else {
        panic!("the record must be partial");
    };
    assert_eq!(fields, stored);
    assert!(
        reason.starts_with("state.Lent.days: invalid type"),
        "{reason}"
    );
    let result = tools(&node).update("saw", |_| ()).await;
    assert!(result.is_err_and(|error| error.to_string().contains(&reason)));
    Ok(())
}

#[tokio::test]
async fn a_table_does_not_list_the_records_of_a_longer_name() -> Result<()> {
    let node = Node::temporary().await?;
    let users = node.table("user");
    let mut changes = users.watch(None).await?;
    node.table("user_groups")
        .put("admins", &Crate::default())
        .await?;
    users.put("ada", &tool()).await?;
    let listed: Vec<_> = users.list().try_collect().await?;
    assert_eq!(listed, [("ada".to_owned(), Record::Whole(tool()))]);
    assert_eq!(changes.next().await.context("no change")??.key, "ada");
    let both = node.table_with_prefix::<Tool>("user").list();
    assert_eq!(both.try_collect::<Vec<_>>().await?.len(), 2);
    Ok(())
}
