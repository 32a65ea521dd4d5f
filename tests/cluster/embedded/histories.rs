//! The types of `grapevine-crdt` and real nodes get the same history, and show the same values.

use anyhow::Result;
use grapevine::{Condition, Fields, Node};
use grapevine_crdt::{
    Document, GCounter, LwwMap, LwwRegister, OrSet, PnCounter, Replica, impl_crdt,
};
use grapevine_util::clock::{SystemClock, WallClock as _};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};

use super::builder;
use crate::support::{nodes::TestCluster, wait::eventually};

#[derive(Default)]
struct Values {
    visits: GCounter,
    stock: PnCounter,
    register: LwwRegister<String>,
    map: LwwMap<String, Value>,
    set: OrSet<String>,
}

impl_crdt!(Values {
    visits,
    stock,
    register,
    map,
    set
});

/// Makes the same random change in `document` and on `node`.
async fn change(
    document: &mut Document<Values>,
    replica: &mut Replica,
    node: &Node,
    random: &mut StdRng,
) -> Result<()> {
    let key = format!("k{}", random.random_range(0..2));
    let number = random.random_range(1..1_000_u64);
    let field = |value| Fields::from_iter([(key.clone(), value)]);
    let result = match random.random_range(0..10) {
        0 => {
            document.edit(replica, |values, writer| {
                values.visits.increment(writer, number);
            });
            node.counters().increment("visits", number).await.map(drop)
        }
        1 => {
            document.edit(replica, |values, writer| {
                values.stock.add(writer, -number.cast_signed());
            });
            node.counters().decrement("stock", number).await.map(drop)
        }
        2 => {
            document.edit(replica, |values, writer| values.stock.reset(writer));
            node.counters()
                .reset("stock", &Condition::None)
                .await
                .map(drop)
        }
        3 => {
            document.edit(replica, |values, writer| {
                values.register.set(writer, number.to_string())
            });
            node.kv()
                .put("register", "text/plain", number.to_string())
                .await
                .map(drop)
        }
        4 | 5 => {
            document.edit(replica, |values, writer| {
                values.map.insert(writer, key.clone(), json!([number]))
            });
            // An insertion creates the map, like `HSET`. Over HTTP, an increment does that.
            node.maps().add("map", "count", 0).await?;
            let mut patch = field(json!([number]));
            patch.insert("count".to_owned(), Value::Null);
            node.maps()
                .patch("map", &patch, &Condition::None)
                .await
                .map(drop)
        }
        6 => {
            document.edit(replica, |values, writer| values.map.remove(writer, &key));
            node.maps()
                .patch("map", &field(Value::Null), &Condition::None)
                .await
                .map(drop)
        }
        7 => {
            document.edit(replica, |values, writer| values.map.clear(writer));
            node.maps().delete("map").await
        }
        8 => {
            document.edit(replica, |values, writer| {
                values.set.insert(writer, key.clone())
            });
            node.sets().add("set", &[json!(key)]).await.map(drop)
        }
        _ => {
            document.edit(replica, |values, writer| values.set.remove(writer, &key));
            node.sets().remove("set", &[json!(key)]).await.map(drop)
        }
    };
    Ok(result?)
}

impl Values {
    async fn assert_equal(&self, node: &Node) -> Result<()> {
        for (name, value) in [
            ("visits", self.visits.value().try_into()?),
            ("stock", self.stock.value()),
        ] {
            assert_eq!(
                node.counters().get(name).await?.value.value,
                value,
                "{name}"
            );
        }
        let register = node
            .kv()
            .get("register")
            .await?
            .map(|tagged| tagged.value.bytes);
        assert_eq!(
            register.as_deref(),
            self.register.get().map(String::as_bytes)
        );
        let map = node
            .maps()
            .get("map")
            .await?
            .map_or_default(|tagged| tagged.value);
        assert_eq!(Vec::from_iter(&map), self.map.iter().collect::<Vec<_>>());
        for key in ["k0", "k1"] {
            assert_eq!(node.sets().has("set", key).await?, self.set.contains(key));
        }
        Ok(())
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn the_typed_crdts_merge_as_nodes_do() -> Result<()> {
    let site = TestCluster::new();
    let mut random = StdRng::seed_from_u64(1);
    let mut nodes = Vec::new();
    let mut values = vec![Document::<Values>::new(); 3];
    for name in ["a", "b", "c"] {
        // These nodes do not listen, so only bundles carry their writes.
        let node = builder(&site, name).metered().start().await?;
        nodes.push((node, Replica::new(|| SystemClock.unix_ms())));
    }
    for _ in 0..300 {
        let [own, other] = [(); 2].map(|()| random.random_range(0..3));
        if own != other && random.random_ratio(1, 4) {
            let mut bundle = Vec::new();
            nodes[other]
                .0
                .bundles()
                .export(None, &mut bundle, drop)
                .await?;
            std::fs::write(site.data("bundle"), bundle)?;
            nodes[own].0.bundles().import(&site.data("bundle")).await?;
            let delta = values[other].delta(values[own].version());
            values[own].merge(&delta);
        } else {
            let (node, replica) = &mut nodes[own];
            change(&mut values[own], replica, node, &mut random).await?;
        }
        let ended = SystemClock.unix_ms();
        values[own].assert_equal(&nodes[own].0).await?;
        eventually("a later time", async || {
            (SystemClock.unix_ms() > ended).then_some(())
        })
        .await;
    }
    Ok(())
}
