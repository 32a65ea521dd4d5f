//! Records with serde's shapes and attributes merge as the model in `record_model` says.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    time::Duration,
};

use anyhow::Result;
use grapevine::{Node, Record};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::record_model::{check, check_programs, exchange, start_apart};
use crate::support::nodes::Site;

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
            check(1, |parts| state(parts[0])).await?;
            check(2, |parts| flat(state(parts[0]), parts[1])).await?;
            check(2, |parts| flat(pair(state(parts[0]), parts[1]), 0)).await?;
            check(4, |parts| {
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
async fn structs_and_maps_merge_at_any_depth() -> Result<()> {
    fn entries(parts: &[u8]) -> BTreeMap<String, u8> {
        let names = ["$replace", "$base64", "$", "$whole"].map(str::to_owned);
        names.into_iter().zip(parts.iter().copied()).collect()
    }
    check(3, |parts| {
        Newtype(pair(Some(Newtype(point(parts))), optional(parts[2])))
    })
    .await?;
    check(3, |parts| flat(point(parts), parts[2])).await?;
    check(3, |parts| pair(flat(point(parts), parts[2]), Empty {})).await?;
    check(2, |parts| flat(pair(point(parts), ()), 0)).await?;
    check(4, |parts| flat(entries(&parts[1..]), parts[0])).await?;
    check(4, |parts| pair(entries(parts), ())).await?;
    check(
        2,
        |parts| json!({"a": {"b": optional(parts[0]), "c": [parts[1]]}}),
    )
    .await
}

#[tokio::test]
async fn other_shapes_are_one_value() -> Result<()> {
    check(1, |parts| optional(parts[0]).map(u128::from)).await?;
    check(1, |parts| (parts[0] % 2, f32::from(parts[0] / 2) / 10.0)).await?;
    check(0, |_| Empty {}).await?;
    check(1, |parts| {
        let duration = Duration::new((parts[0] % 2).into(), (parts[0] / 2).into());
        pair(duration, ())
    })
    .await
}

#[tokio::test]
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
    check(2, sparse).await?;
    check(2, |parts| pair(sparse(parts), ())).await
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
    check_programs((5, new), (2, old)).await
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
    let site = Site::new();
    let nodes = start_apart(&site).await?;
    nodes[0]
        .table("")
        .put("list", &json!({"title": "van"}))
        .await?;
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
        node.table("").update("list", change).await?;
        node.table::<List>("").add("list", "visits", 1).await?;
    }
    exchange(&site, &nodes).await?;
    assert_eq!(
        nodes[0].table("").get("list").await?,
        Some(Record::Whole(expected))
    );
    Ok(())
}

#[tokio::test]
async fn an_old_program_keeps_the_items_of_a_list_that_it_has_not_changed() -> Result<()> {
    let node = Node::temporary().await?;
    let item = json!({"x": 0, "y": 0, "z": 1});
    let raw = node.table("");
    raw.put("k", &json!({"LEFT": [item], "RIGHT": [2, 1]}))
        .await?;
    let change = |record: &mut Pair<Vec<Point>, BTreeSet<u8>>| {
        record.left.insert(0, point(&[1, 2]));
        record.right.remove(&1);
    };
    node.table("").update("k", change).await?;
    let expected = json!({"LEFT": [{"x": 1, "y": 2}, item], "RIGHT": [2]});
    assert_eq!(raw.get("k").await?, Some(Record::Whole(expected)));
    Ok(())
}
