//! Rule 13 of `docs/reference/merging.md`: typing settles no conflict. Several devices save one
//! field through one node, so all its values have the same replica.

use std::collections::BTreeSet;

use proptest::{collection::vec, prelude::*, test_runner::TestRunner};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use uuid::Uuid;

use self::Step::{Read, Save, Settle};
use crate::support::{nodes::TestNode, responses::expect};

const HOUR_MS: usize = 3_600_000;
const DEVICES: usize = 3;

/// A collection, a patch with `?` for the text, and the JSON pointer of that text in a read.
type Target = (&'static str, &'static str, &'static str);

const TARGETS: [Target; 4] = [
    ("maps", r#"{"note": ?}"#, "/note"),
    ("maps", r#"{"site": {"note": ?}}"#, "/site/note"),
    ("contacts", r#"{"note": ?}"#, "/note"),
    (
        "contacts",
        r#"{"addresses": {"a": {"street": ?}}}"#,
        "/addresses/0/street",
    ),
];

/// The first number is that of a device.
#[derive(Clone, Copy, Debug)]
enum Step {
    Read(usize),
    Save(usize),
    /// Chooses or dismisses the first conflict of its last reading.
    Settle(usize, &'static str),
}

#[derive(Clone, Default)]
struct Reading {
    version: String,
    text: String,
    /// The text and the id of each conflict.
    conflicts: Vec<(String, String)>,
}

struct Field<'a> {
    node: &'a TestNode,
    target: Target,
    key: String,
    edit_count: usize,
}

impl<'a> Field<'a> {
    async fn new(node: &'a TestNode, target: Target) -> Self {
        let key = Uuid::now_v7().to_string();
        let field = Self {
            node,
            target,
            key,
            edit_count: 0,
        };
        let response = node
            .json("PUT", &field.path(), &json!({"name": "Ada"}))
            .await;
        assert!(response.status().is_success());
        field.write_online("first").await;
        field
    }

    fn path(&self) -> String {
        format!("/v1/{}/{}", self.target.0, self.key)
    }

    fn patch(&self, text: &Value) -> Value {
        serde_json::from_str(&self.target.1.replace('?', &text.to_string())).expect("it is JSON")
    }

    async fn write_online(&self, text: &str) {
        expect(
            self.node
                .json("PATCH", &self.path(), &self.patch(&json!(text)))
                .await,
            200,
        )
        .await;
    }

    async fn save(&mut self, device: usize, version: &str, patch: Value) {
        self.edit_count += 1;
        let edit = json!({
            "id": format!("{device:08x}-0000-8000-8000-{:012x}", self.edit_count),
            "at": HOUR_MS, "version": version,
            "collection": self.target.0, "key": self.key, "op": "patch", "patch": patch,
        });
        let body = json!({"now": HOUR_MS, "edits": [edit]});
        let response = expect(self.node.json("POST", "/v1/merge", &body).await, 200).await;
        assert_eq!(response["results"][0]["status"], "applied");
    }

    async fn read(&self) -> Reading {
        let text = |json: &Value| json.as_str().unwrap_or_default().to_owned();
        let response = self.node.get(&self.path()).await;
        let version = response.headers()["grapevine-version"]
            .to_str()
            .expect("ASCII")
            .to_owned();
        let value = expect(response, 200).await;
        let page = expect(
            self.node
                .get(&(self.path() + "/conflicts?limit=1000"))
                .await,
            200,
        )
        .await;
        let conflicts = page["items"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|conflict| {
                let value = &conflict["value"];
                (
                    text(value.get("street").unwrap_or(value)),
                    text(&conflict["id"]),
                )
            });
        Reading {
            version,
            text: value.pointer(self.target.2).map_or_default(text),
            conflicts: conflicts.collect(),
        }
    }

    /// Returns the visible text, and those of the conflicts.
    async fn texts(&self) -> BTreeSet<String> {
        let reading = self.read().await;
        reading
            .conflicts
            .into_iter()
            .map(|(text, _)| text)
            .chain([reading.text])
            .collect()
    }

    /// Compares each step with the model: a text ends only when a person who saw it replaces it.
    async fn run(&mut self, steps: &[Step]) {
        let mut readings = vec![self.read().await; DEVICES];
        let mut expected = self.texts().await;
        // Settling writes a value again. A form that was open then does not replace that write.
        let mut rewritten = BTreeSet::new();
        for (index, step) in steps.iter().enumerate() {
            match *step {
                Read(device) => readings[device] = self.read().await,
                Save(device) => {
                    let reading = &mut readings[device];
                    let text = format!("text {index}");
                    self.save(device, &reading.version, self.patch(&json!(text)))
                        .await;
                    expected.remove(&reading.text);
                    expected.insert(text.clone());
                    reading.text = text;
                    reading.conflicts.clear();
                }
                Settle(device, action) => {
                    let Some((lost, id)) = readings[device].conflicts.first() else {
                        continue;
                    };
                    let visible = self.read().await.text;
                    let path = format!("{}/conflicts/{id}/{action}", self.path());
                    if self.node.json("POST", &path, &json!({})).await.status() == 404 {
                        continue;
                    }
                    let ended = if action == "dismiss" {
                        Some(lost)
                    } else {
                        Some(&visible).filter(|text| **text == readings[device].text)
                    };
                    expected.retain(|text| Some(text) != ended);
                    rewritten.retain(|text| Some(text) != ended);
                    rewritten.insert(self.read().await.text);
                }
            }
            let actual = self.texts().await;
            assert!(
                actual.is_superset(&expected) && actual.is_subset(&(&expected | &rewritten)),
                "{actual:?} is not {expected:?} in {:?} after {:?}",
                self.target,
                &steps[..=index]
            );
        }
    }
}

#[tokio::test]
async fn a_conflict_stays_until_a_removal_or_an_online_write_has_observed_it() {
    let node = TestNode::start_api().await;
    let steps = [
        Save(0),
        Save(1),
        Save(0),
        Save(1),
        Read(2),
        Save(2),
        Save(2),
        Read(0),
        Save(0),
    ];
    for target in TARGETS {
        for is_online in [true, false] {
            let mut field = Field::new(&node, target).await;
            field.run(&steps).await;
            let Reading {
                version, conflicts, ..
            } = field.read().await;
            assert_eq!(conflicts.len(), 1);
            let listed = expect(node.get("/v1/conflicts/count").await, 200).await;
            assert_eq!(listed[target.0], 1);
            if is_online {
                field.write_online("last").await;
            } else {
                let name = target.2.split('/').nth(1).expect("a field");
                field.save(2, &version, json!({name: null})).await;
            }
            assert_eq!(field.read().await.conflicts, []);
        }
    }
}

#[tokio::test]
async fn settling_keeps_the_values_that_the_person_was_not_shown() {
    let node = TestNode::start_api().await;
    for target in TARGETS {
        for action in ["choose", "dismiss"] {
            let steps = [Save(0), Save(1), Read(0), Save(2), Settle(0, action)];
            Field::new(&node, target).await.run(&steps).await;
        }
    }
}

#[tokio::test]
async fn a_part_of_an_address_stays_when_a_later_write_has_taken_it_over() {
    let node = TestNode::start_api().await;
    let address = |part: &str, text: &str| json!({"addresses": {"a": {part: text}}});
    for is_online in [true, false] {
        let mut field = Field::new(&node, TARGETS[3]).await;
        let version = field.read().await.version;
        field.save(0, &version, address("street", "Ann's")).await;
        field.save(1, &version, address("locality", "Oslo")).await;
        // This write replaces the cell of Ann's street. Bob has seen neither of them.
        let label = address("label", "home");
        if is_online {
            expect(node.json("PATCH", &field.path(), &label).await, 200).await;
        } else {
            field.save(0, &version, label).await;
        }
        field.save(1, &version, address("street", "Bob's")).await;
        let texts = field.texts().await;
        assert_eq!(texts, ["Ann's", "Bob's"].map(String::from).into());
    }
}

#[tokio::test]
async fn more_conflicts_than_a_version_can_name_stay_too() {
    let node = TestNode::start_api().await;
    let mut field = Field::new(&node, TARGETS[0]).await;
    let patch = |text| {
        (0..300)
            .map(|name| (name.to_string(), json!(text)))
            .collect()
    };
    let first = field.read().await.version;
    field.save(0, &first, patch("ann")).await;
    field.save(1, &first, patch("bob")).await;
    let version = field.read().await.version;
    assert!(version.len() < 2_500);
    field.save(2, &version, patch("cy")).await;
    assert_eq!(field.read().await.conflicts.len(), 300);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn random_histories_match_the_model() {
    let runtime = Runtime::new().expect("the runtime starts");
    let node = runtime.block_on(async { TestNode::start_api().await });
    let step = (0..DEVICES).prop_flat_map(|device| {
        prop_oneof![
            3 => Just(Read(device)),
            5 => Just(Save(device)),
            1 => Just(Settle(device, "choose")),
            1 => Just(Settle(device, "dismiss")),
        ]
    });
    let result = TestRunner::default().run(&vec(step, 5..16), |steps| {
        for target in TARGETS {
            runtime.block_on(async { Field::new(&node, target).await.run(&steps).await });
        }
        Ok(())
    });
    result.expect("no text is lost");
}
