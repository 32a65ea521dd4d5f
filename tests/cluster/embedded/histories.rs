//! The types of `grapevine-crdt` and real nodes get the same history, and show the same values.

use anyhow::Result;
use grapevine::{Condition, Fields, Node};
use grapevine_crdt::{Crdt, GCounter, LwwMap, LwwRegister, OrSet, PnCounter, Replica};
use grapevine_util::clock::{SystemClock, WallClock as _};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};

use super::builder;
use crate::support::{nodes::Site, wait::eventually};

#[derive(Clone, Default)]
struct Values {
    visits: GCounter,
    stock: PnCounter,
    register: LwwRegister<String>,
    map: LwwMap<String, Value>,
    set: OrSet<String>,
}

impl Values {
    /// Makes the same random change here and on `node`.
    async fn change(
        &mut self,
        replica: &mut Replica,
        node: &Node,
        random: &mut StdRng,
    ) -> Result<()> {
        let key = format!("k{}", random.random_range(0..2));
        let number = random.random_range(1..1_000_u64);
        let field = |value| Fields::from_iter([(key.clone(), value)]);
        let result = match random.random_range(0..10) {
            0 => {
                self.visits.increment(replica, number)?;
                node.counters().increment("visits", number).await.map(drop)
            }
            1 => {
                self.stock.add(replica, -i128::from(number))?;
                node.counters().decrement("stock", number).await.map(drop)
            }
            2 => {
                self.stock.reset(replica);
                node.counters()
                    .reset("stock", &Condition::None)
                    .await
                    .map(drop)
            }
            3 => {
                self.register.set(replica, number.to_string());
                node.kv()
                    .put("register", "text/plain", number.to_string())
                    .await
                    .map(drop)
            }
            4 | 5 => {
                self.map.insert(replica, key.clone(), json!([number]));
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
                self.map.remove(replica, &key);
                node.maps()
                    .patch("map", &field(Value::Null), &Condition::None)
                    .await
                    .map(drop)
            }
            7 => {
                self.map.clear(replica);
                node.maps().delete("map").await
            }
            8 => {
                self.set.insert(replica, key.clone());
                node.sets().add("set", &[json!(key)]).await.map(drop)
            }
            _ => {
                self.set.remove(replica, &key);
                node.sets().remove("set", &[json!(key)]).await.map(drop)
            }
        };
        Ok(result?)
    }

    fn pull(&mut self, other: &Self) {
        fn pull<T: Crdt>(own: &mut T, other: &T) {
            own.merge(&other.delta(&own.version()));
        }
        pull(&mut self.visits, &other.visits);
        pull(&mut self.stock, &other.stock);
        pull(&mut self.register, &other.register);
        pull(&mut self.map, &other.map);
        pull(&mut self.set, &other.set);
    }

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
            .map(|tagged| tagged.value)
            .unwrap_or_default();
        assert_eq!(Vec::from_iter(&map), self.map.iter().collect::<Vec<_>>());
        for key in ["k0", "k1"] {
            assert_eq!(node.sets().has("set", key).await?, self.set.contains(key));
        }
        Ok(())
    }
}

#[tokio::test]
async fn the_typed_crdts_merge_as_nodes_do() -> Result<()> {
    let site = Site::new();
    let mut random = StdRng::seed_from_u64(1);
    let mut nodes = Vec::new();
    let mut values = vec![Values::default(); 3];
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
            let other = values[other].clone();
            values[own].pull(&other);
        } else {
            let (node, replica) = &mut nodes[own];
            values[own].change(replica, node, &mut random).await?;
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
