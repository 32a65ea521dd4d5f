//! Random edits of records on two nodes that are apart.
//!
//! The model of a record is a list of numbers: one for each part that merges on its own. A function
//! builds the record from them. Of two changes of a number, the later wins.

use std::{fmt::Debug, fs};

use anyhow::Result;
use grapevine::{ClientError, Condition, Node, Record, Table};
use proptest::prelude::ProptestConfig;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::builder;
use crate::support::nodes::TestCluster;

pub(super) trait Shape: Serialize + DeserializeOwned + PartialEq + Debug + 'static {}
impl<T: Serialize + DeserializeOwned + PartialEq + Debug + 'static> Shape for T {}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Operation {
    Put,
    Update,
    Delete,
}

#[derive(Debug)]
struct Case {
    key: String,
    base: Vec<u8>,
    /// The operation of each node, and the parts of its record afterwards. The second one is later.
    edits: [(Operation, Vec<u8>); 2],
}

impl Case {
    /// The second node knows only the first `known` parts.
    fn random(seed: u64, parts: usize, known: usize) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let base: Vec<u8> = (0..parts).map(|_| random.random_range(0..5)).collect();
        let edits = [parts, known].map(|known| {
            let mut after = base.clone();
            for _ in 0..known {
                after[random.random_range(0..known)] = random.random_range(0..5);
            }
            match random.random_range(0..8) {
                0 => (Operation::Delete, after),
                1..=3 => (Operation::Put, after),
                _ => (Operation::Update, after),
            }
        });
        Self {
            key: seed.to_string(),
            base,
            edits,
        }
    }

    async fn edit<T: Shape>(
        &self,
        side: usize,
        table: &Table<T>,
        build: fn(&[u8]) -> T,
    ) -> Result<()> {
        let (operation, parts) = &self.edits[side];
        match operation {
            Operation::Put => table.put(&self.key, &build(parts)).await?,
            Operation::Update => {
                _ = table
                    .update(&self.key, |record| *record = build(parts))
                    .await?;
            }
            Operation::Delete => _ = table.delete(&self.key).await?,
        }
        let expected = (*operation != Operation::Delete).then(|| Record::Whole(build(parts)));
        assert_eq!(table.get(&self.key).await?, expected, "{self:?}");
        Ok(())
    }

    async fn check<T: Shape>(
        &self,
        table: &Table<T>,
        build: fn(&[u8]) -> T,
        puts: Puts,
    ) -> Result<()> {
        use Operation::{Delete, Put, Update};
        let [(first, early), (second, late)] = &self.edits;
        let record = table.get(&self.key).await?;
        let expected = match (first, second) {
            (Delete, Delete | Update) | (Update, Delete) => None,
            (Put, Delete) => Some(early.clone()),
            (Put | Delete, Put) if puts == Puts::LaterWins => Some(late.clone()),
            (Update, Update) => {
                let mut merged = early.clone();
                let mut has_lost = false;
                for (index, base) in self.base.iter().enumerate() {
                    if late[index] != *base {
                        has_lost |= ![*base, late[index]].contains(&early[index]);
                        merged[index] = late[index];
                    }
                }
                let conflicts = table.conflicts(&self.key).await?;
                assert_eq!(!conflicts.is_empty(), has_lost, "{self:?}: {conflicts:?}");
                Some(merged)
            }
            (Put, _) | (_, Put) => {
                assert!(
                    matches!(record, Some(Record::Whole(_))),
                    "{self:?}: {record:?}"
                );
                return Ok(());
            }
        };
        assert_eq!(
            record,
            expected.map(|parts| Record::Whole(build(&parts))),
            "{self:?}"
        );
        Ok(())
    }
}

/// The result of two concurrent puts.
#[derive(Clone, Copy, PartialEq)]
enum Puts {
    LaterWins,
    /// The later program does not write all fields, so the result only has to decode.
    Mix,
}

/// Leaves listen nowhere, so only bundles connect them.
pub(super) async fn start_apart(site: &TestCluster) -> Result<[Node; 2]> {
    let start = |name| builder(site, name).metered().start();
    Ok([start("office").await?, start("van").await?])
}

pub(super) async fn exchange(site: &TestCluster, nodes: &[Node; 2]) -> Result<()> {
    for (from, to) in [(0, 1), (1, 0)] {
        let mut bundle = Vec::new();
        nodes[from]
            .bundles()
            .export(None, &mut bundle, drop)
            .await?;
        fs::write(site.data("bundle"), bundle)?;
        nodes[to].bundles().import(&site.data("bundle")).await?;
    }
    Ok(())
}

/// A plain `PUT` of a map leaves out the nulls.
fn decodes_without_nulls<T: Shape>(fields: &serde_json::Map<String, Value>) -> bool {
    let mut fields = fields.clone();
    fields.retain(|_, value| !value.is_null());
    !fields.is_empty() && T::deserialize(&fields).is_ok()
}

/// The number of parts of a type, and the function that builds it.
type Program<T> = (usize, fn(&[u8]) -> T);

/// Returns the table in which the objects at the paths `nested` merge.
pub(super) fn table<T: Shape>(node: &Node, nested: &[&str]) -> Table<T> {
    let paths = nested.iter().copied();
    paths.fold(node.table(""), Table::merge_nested)
}

pub(super) async fn check_programs<New: Shape, Old: Shape>(
    nested: &[&str],
    (parts, new): Program<New>,
    (known, old): Program<Old>,
) -> Result<()> {
    let site = TestCluster::new();
    let nodes = start_apart(&site).await?;
    let cases: Vec<_> = (0..u64::from(ProptestConfig::default().cases))
        .map(|seed| Case::random(seed, parts, known))
        .collect();
    for (index, case) in cases.iter().enumerate() {
        match json!(new(&case.base)) {
            // A client without tables stores an object like this.
            Value::Object(fields) if index % 2 == 0 && decodes_without_nulls::<New>(&fields) => {
                nodes[0]
                    .maps()
                    .put(&case.key, &fields, None, &Condition::None)
                    .await?;
            }
            _ => nodes[0].table("").put(&case.key, &new(&case.base)).await?,
        }
    }
    exchange(&site, &nodes).await?;
    for case in &cases {
        case.edit(0, &table(&nodes[0], nested), new).await?;
    }
    for case in &cases {
        case.edit(1, &table(&nodes[1], nested), old).await?;
    }
    exchange(&site, &nodes).await?;
    let puts = if known == parts {
        Puts::LaterWins
    } else {
        Puts::Mix
    };
    for case in &cases {
        for node in &nodes {
            case.check(&node.table(""), new, puts).await?;
        }
    }
    Ok(())
}

pub(super) async fn check<T: Shape>(
    nested: &[&str],
    parts: usize,
    build: fn(&[u8]) -> T,
) -> Result<()> {
    check_programs(nested, (parts, build), (parts, build)).await
}

/// Checks that each kind of write of `record` fails with `reason`, and changes nothing.
pub(super) async fn check_refused<T: Shape>(
    node: &Node,
    nested: &[&str],
    record: T,
    reason: &str,
) -> Result<()> {
    let table = table(node, nested);
    let mut results = vec![table.put("refused", &record).await];
    assert_eq!(table.get("refused").await?, None);
    if let Value::Object(fields) = json!(record)
        && !fields.is_empty()
    {
        node.table("").put("stored", &fields).await?;
        results.push(table.update("stored", |_| ()).await.map(drop));
        results.push(table.add("stored", "title", 1).await.map(drop));
        assert_eq!(table.get("stored").await?, Some(Record::Whole(record)));
    }
    for result in results {
        assert!(
            matches!(&result, Err(ClientError::Request(text)) if text.contains(reason)),
            "{nested:?}, {reason}: {result:?}"
        );
    }
    Ok(())
}
