//! Records with serde's shapes and attributes merge as `record_model` says, or are refused.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    time::Duration,
};

use anyhow::Result;
use grapevine::{Fields, Node, Record};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::record_model::{check, check_programs, check_refused, exchange, start_apart, table};
use crate::support::nodes::TestCluster;

const NO_OBJECT: &str = "is neither a struct nor a map";
const FLATTENED: &str = "has a flattened field";

macro_rules! shapes {
    ($($item:item)*) => { $(#[derive(Debug, PartialEq, Serialize, Deserialize)] $item)* };
}

shapes! {
    #[serde(deny_unknown_fields, rename_all = "UPPERCASE")]
    struct Pair<A, B> { left: A, right: B }
    struct Flat<T> { #[serde(flatten)] inner: T, title: u8 }
    struct Newtype<T>(T);
    #[derive(Default)]
    struct Point { x: u8, y: u8 }
    struct Empty {}
}

fn pair<A, B>(left: A, right: B) -> Pair<A, B> {
    Pair { left, right }
}

fn flat<T>(inner: T, title: u8) -> Flat<T> {
    Flat { inner, title }
}

fn point(parts: &[u8]) -> Point {
    Point {
        x: parts[0],
        y: parts[1],
    }
}

pub(super) fn object(json: Value) -> Fields {
    serde_json::from_value(json).expect("it is an object")
}

fn optional(part: u8) -> Option<u8> {
    (part > 0).then_some(part)
}

macro_rules! enum_test {
    ($name:ident, $($tagging:tt)*) => {
        #[tokio::test]
        async fn $name() -> Result<()> {
            shapes! {
                #[serde($($tagging)*)]
                enum State { Lent { to: u8, days: u8 }, Broken { to: String }, At(Point) }
            }
            fn state(part: u8) -> State {
                match part {
                    0..3 => State::Lent { to: part % 2, days: part / 2 },
                    3 => State::Broken { to: "bits".into() },
                    _ => State::At(Point::default()),
                }
            }
            let node = Node::temporary().await?;
            for part in 0..5 {
                check_refused(&node, &[], state(part), NO_OBJECT).await?;
                check_refused(&node, &[], flat(state(part), 0), FLATTENED).await?;
                check_refused(&node, &[], flat(pair(state(part), 0), 0), FLATTENED).await?;
                let record = || pair(Some(state(part)), BTreeMap::from([(7, state(part))]));
                check_refused(&node, &["LEFT"], record(), NO_OBJECT).await?;
                check_refused(&node, &["RIGHT/*"], record(), NO_OBJECT).await?;
            }
            check(&[], 2, |parts| pair(state(parts[0]), flat(pair(state(parts[1]), 0), 0))).await?;
            check(&["LEFT/LEFT", "RIGHT"], 4, |parts| {
                let map = BTreeMap::from([(7, state(parts[0]))]);
                let option = optional(4 - parts[1]).map(|_| state(parts[1]));
                pair(pair(map, option), pair(state(parts[2]), flat(state(parts[3]), 0)))
            })
            .await
        }
    };
}

enum_test!(an_externally_tagged_enum_is_one_value,);
enum_test!(an_internally_tagged_enum_is_one_value, tag = "type");
enum_test!(
    an_adjacently_tagged_enum_is_one_value,
    tag = "t",
    content = "c",
    rename = "S"
);
enum_test!(an_untagged_enum_is_one_value, untagged);

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn named_structs_and_maps_merge_at_any_depth() -> Result<()> {
    fn entries(parts: &[u8]) -> BTreeMap<String, u8> {
        let names = ["$replace", "$base64", "$", "$whole"].map(str::to_owned);
        names.into_iter().zip(parts.iter().copied()).collect()
    }
    check(&["LEFT"], 3, |parts| {
        Newtype(pair(Some(Newtype(point(parts))), optional(parts[2])))
    })
    .await?;
    check(&[], 4, entries).await?;
    check(&["LEFT"], 4, |parts| pair(entries(parts), Empty {})).await?;
    check(&["*"], 2, |parts| {
        let members = object(json!({"b": optional(parts[0]), "c": [parts[1]]}));
        BTreeMap::from([('a', members)])
    })
    .await
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_field_is_one_value_by_default() -> Result<()> {
    fn at(part: u8) -> Point {
        point(&[part % 2, part / 2])
    }
    check(&[], 2, |parts| {
        pair(at(parts[0]), BTreeMap::from([(parts[1], 1)]))
    })
    .await?;
    check(&[], 2, |parts| {
        pair(flat(at(parts[0]), 0), json!({"a": at(parts[1])}))
    })
    .await?;
    check(&[], 2, |parts| {
        let tuple = (parts[1] % 2, f32::from(parts[1] / 2) / 10.0);
        pair(optional(parts[0]).map(u128::from), tuple)
    })
    .await?;
    check(&[], 1, |parts| {
        let duration = Duration::new((parts[0] % 2).into(), (parts[0] / 2).into());
        pair(duration, ())
    })
    .await
}

#[tokio::test]
async fn a_type_that_is_no_plain_record_is_refused() -> Result<()> {
    let node = Node::temporary().await?;
    check_refused(&node, &[], Some(1_u128), NO_OBJECT).await?;
    check_refused(&node, &[], None::<Point>, NO_OBJECT).await?;
    check_refused(&node, &[], (1, 0.1), NO_OBJECT).await?;
    check_refused(&node, &[], json!({"a": {"b": 1}}), NO_OBJECT).await?;
    check_refused(&node, &[], flat(Point::default(), 0), FLATTENED).await?;
    check_refused(&node, &[], flat(pair(Point::default(), ()), 0), FLATTENED).await?;
    check_refused(&node, &[], flat(object(json!({"a": 1})), 0), FLATTENED).await?;
    check_refused(&node, &[], Empty {}, "at least one field").await
}

#[tokio::test]
async fn a_path_that_names_no_plain_struct_or_map_is_refused() -> Result<()> {
    let node = Node::temporary().await?;
    for (path, reason) in [
        ("left", r#"one of the fields ["LEFT", "RIGHT"]"#),
        ("", "one of the fields"),
        ("*", "one of the fields"),
        ("LEFT.LEFT", "one of the fields"),
        ("LEFT/LEFT/z", r#"one of the fields ["x", "y"]"#),
        ("LEFT/LEFT/x", NO_OBJECT),
        ("LEFT/RIGHT", "`LEFT/RIGHT` has a flattened field"),
        ("RIGHT/7", "must be `*`"),
        ("RIGHT/*", "`RIGHT/7` is neither"),
    ] {
        let left = pair(None::<Point>, flat(Point::default(), 0));
        let right = BTreeMap::from([(7, vec![Point::default()])]);
        check_refused(&node, &[path], pair(left, right), reason).await?;
    }
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_skipped_field_is_a_value_too() -> Result<()> {
    shapes! {
        #[derive(Default)]
        #[serde(default, tag = "kind")]
        struct Sparse {
            #[serde(skip_serializing_if = "Option::is_none")]
            owner: Option<u8>,
            #[serde(skip_serializing_if = "HashSet::is_empty")]
            tags: HashSet<u8>,
        }
    }
    fn sparse(parts: &[u8]) -> Sparse {
        Sparse {
            owner: optional(parts[0]),
            tags: optional(parts[1]).into_iter().collect(),
        }
    }
    check(&[], 2, sparse).await?;
    check(&["LEFT"], 2, |parts| pair(sparse(parts), ())).await?;
    check(&["*"], 2, |parts| BTreeMap::from([(7, sparse(parts))])).await
}

#[tokio::test]
async fn an_old_program_keeps_what_a_new_one_has_added() -> Result<()> {
    shapes! {
        struct OldAddress { street: u8 }
        struct NewAddress { street: u8, #[serde(default)] zip: u8 }
        struct Old { address: OldAddress, others: BTreeMap<u8, Option<OldAddress>> }
        struct New {
            address: NewAddress,
            others: BTreeMap<u8, Option<NewAddress>>,
            phone: Option<u8>,
        }
    }
    let new = |parts: &[u8]| New {
        address: NewAddress {
            street: parts[0],
            zip: parts[2],
        },
        others: [(
            1,
            Some(NewAddress {
                street: parts[1],
                zip: parts[3],
            }),
        )]
        .into(),
        phone: optional(parts[4]),
    };
    let old = |parts: &[u8]| Old {
        address: OldAddress { street: parts[0] },
        others: [(1, Some(OldAddress { street: parts[1] }))].into(),
    };
    check_programs(&["address", "others/*"], (5, new), (2, old)).await
}

#[tokio::test]
async fn two_nodes_fill_fields_that_the_stored_record_lacks() -> Result<()> {
    shapes! {
        #[derive(Default)]
        #[serde(default)]
        struct List {
            #[serde(skip_serializing_if = "BTreeMap::is_empty")]
            checks: BTreeMap<u8, Point>,
            notes: BTreeMap<u8, u8>,
            at: Point,
            visits: u32,
        }
    }
    let site = TestCluster::new();
    let nodes = start_apart(&site).await?;
    nodes[0]
        .table("")
        .put("list", &object(json!({"title": "van"})))
        .await?;
    nodes[0].table("").put("skipped", &List::default()).await?;
    exchange(&site, &nodes).await?;
    let mut expected = List {
        visits: 2,
        ..List::default()
    };
    for (index, node) in (0..).zip(&nodes) {
        let change = |list: &mut List| {
            list.checks.insert(index, Point::default());
            list.notes.insert(index, 1);
            list.at.x = 1;
        };
        change(&mut expected);
        let lists = table(node, &["checks", "notes", "at"]);
        for key in ["list", "skipped"] {
            lists.update(key, change).await?;
            lists.add(key, "visits", 1).await?;
        }
    }
    exchange(&site, &nodes).await?;
    let expected = Some(Record::Whole(expected));
    for key in ["list", "skipped"] {
        assert_eq!(nodes[0].table("").get(key).await?, expected, "{key}");
    }
    Ok(())
}

#[tokio::test]
async fn an_old_program_keeps_the_items_of_a_list_that_it_has_not_changed() -> Result<()> {
    let node = Node::temporary().await?;
    let item = json!({"x": 0, "y": 0, "z": 1});
    let raw = node.table("");
    raw.put("k", &object(json!({"LEFT": [item], "RIGHT": [2, 1]})))
        .await?;
    let change = |record: &mut Pair<Vec<Point>, BTreeSet<u8>>| {
        record.left.insert(0, point(&[1, 2]));
        record.right.remove(&1);
    };
    node.table("").update("k", change).await?;
    let expected = json!({"LEFT": [{"x": 1, "y": 2}, item], "RIGHT": [2]});
    assert_eq!(raw.get("k").await?, Some(Record::Whole(object(expected))));
    Ok(())
}

#[tokio::test]
async fn an_old_program_keeps_the_unknown_fields_of_a_struct_that_it_replaces() -> Result<()> {
    let node = Node::temporary().await?;
    let stored = |x: u8| {
        let point = json!({"x": x, "y": 0, "title": 0, "z": 1});
        object(json!({"LEFT": {"7": point}, "RIGHT": point}))
    };
    node.table("").put("k", &stored(0)).await?;
    let change = |record: &mut Pair<BTreeMap<u8, Point>, Flat<Point>>| {
        record.left.insert(7, point(&[1, 0]));
        record.right.inner.x = 1;
    };
    node.table("").update("k", change).await?;
    assert_eq!(
        node.table("").get("k").await?,
        Some(Record::Whole(stored(1)))
    );
    Ok(())
}

#[tokio::test]
async fn an_edit_stays_or_is_a_conflict_if_only_one_program_names_the_path() -> Result<()> {
    let site = TestCluster::new();
    let nodes = start_apart(&site).await?;
    let tables = [table(&nodes[0], &["LEFT"]), table(&nodes[1], &["RIGHT"])];
    tables[0]
        .put("k", &pair(Point::default(), Point::default()))
        .await?;
    exchange(&site, &nodes).await?;
    for (table, [left, right]) in tables.iter().zip([[[1, 0], [2, 0]], [[0, 3], [0, 4]]]) {
        table
            .update("k", |record| *record = pair(point(&left), point(&right)))
            .await?;
    }
    exchange(&site, &nodes).await?;
    let expected = pair(point(&[0, 3]), point(&[2, 4]));
    assert_eq!(tables[0].get("k").await?, Some(Record::Whole(expected)));
    let conflicts = tables[0].conflicts("k").await?;
    assert!(
        conflicts.iter().any(|conflict| conflict.lost.value == 1),
        "{conflicts:?}"
    );
    Ok(())
}
