//! Compares the CPU time of a count in an old map with that in a small new one, with flushes.
//!
//! Each start has counted each of 1,000 fields once, under a new replica id. `SLOTS_BENCH_STARTS`
//! sets the number of starts (default: 500). With `SLOTS_BENCH_DIR`, the store stays in that new
//! directory, so that a node can open it. Only Linux reports the CPU time.

use std::{env, error::Error, fs, path::PathBuf, sync::Arc, time::Instant};

use grapevine_crdt::raw::{Dot, Entity, OrMapView, ReplicaId, Seq, Timestamp};
use grapevine_model::{
    Claim, Collection, EntityCells, EntityId, Frontier, Op, StoreHooks,
    map::{Map, MapEdit},
    short_hash,
};
use grapevine_store::{Edit, Store, StoreOptions, WriteMode};
use grapevine_util::clock::SystemClock;

const FIELDS: u64 = 1_000;
const COUNTS: u64 = 10_000;
const FIRST_START_MS: u64 = 1_700_000_000_000;

type Result<T> = core::result::Result<T, Box<dyn Error>>;

fn field(number: u64) -> String {
    format!("/articles/a-page-with-a-long-name-{number}")
}

/// Stores the counts of `starts` starts.
async fn age(store: &Store, id: &EntityId, starts: u64) -> Result<()> {
    // It has only the first field, because the cells of a count do not depend on other fields.
    let mut entity = Entity::default();
    let mut cells = Vec::new();
    for start in 0..starts {
        let replica = ReplicaId::from_bytes(short_hash(&start.to_be_bytes()).to_be_bytes());
        let dot = |number| Dot::new(replica, Seq::new(number + 1));
        let time = |number| Timestamp::from_unix_ms(FIRST_START_MS + start * FIELDS + number);
        let (first, _) = MapEdit::new(&entity, dot(0), time(0), 0).add(&field(0), 1)?;
        entity.merge_under(None, first.clone());
        cells.extend(first);
        let map = OrMapView::new(&entity);
        for number in 1..FIELDS {
            cells.extend(
                map.write(dot(number), time(number), 0)
                    .add(&field(number), 1)
                    .finish(),
            );
        }
    }
    let vector = entity
        .last_dots()
        .iter()
        .map(|dot| (dot.replica, Seq::new(FIELDS)))
        .collect();
    let frontier = Frontier::default();
    let mut op = Op::from_claim(id.partition(), Claim::Absorb { vector, frontier });
    cells.sort_by(|one, other| one.field.cmp(&other.field));
    op.entities.push(EntityCells {
        id: id.clone(),
        fence: None,
        cells,
    });
    store.apply_all(vec![op]).await?;
    Ok(())
}

/// Returns the user and system time of this process.
fn cpu_us() -> Result<u64> {
    const TICK_US: u64 = 10_000;
    let stat = fs::read_to_string("/proc/self/stat")?;
    let ticks = stat.split(' ').skip(13).take(2);
    ticks.map(|ticks| Ok(TICK_US * ticks.parse::<u64>()?)).sum()
}

/// Makes durable counts, one after the other. Returns the CPU time of one.
async fn count_us(store: &Store, id: &EntityId, fields: u64, counts: u64) -> Result<u64> {
    let before = cpu_us()?;
    for number in 0..counts {
        let add = move |edit: Edit<'_>| {
            MapEdit::new(edit.entity, edit.dot, edit.time, 0).add(&field(number % fields), 1)
        };
        store.write(WriteMode::Queued, id.clone(), add).await?;
    }
    Ok((cpu_us()? - before) / counts)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let starts = env::var("SLOTS_BENCH_STARTS").map_or(Ok(500), |text| text.parse())?;
    let temporary = tempfile::tempdir()?;
    let directory = env::var("SLOTS_BENCH_DIR").map_or(temporary.path().into(), PathBuf::from);
    let open = || {
        Store::open(
            StoreOptions::new(&directory, StoreHooks::CORE),
            Arc::new(SystemClock),
        )
    };
    let old = EntityId::new(Collection::Maps, "old")?;
    let store = open()?;
    age(&store, &old, starts).await?;
    store.close().await;
    println!(
        "data.redb: {} bytes",
        directory.join("data.redb").metadata()?.len()
    );

    let store = open()?;
    let small_us = count_us(
        &store,
        &EntityId::new(Collection::Maps, "small")?,
        10,
        COUNTS,
    )
    .await?;
    println!("a new map of 10 fields: {small_us} µs");
    println!(
        "the first count after a start: {} µs",
        count_us(&store, &old, 1, 1).await?
    );
    for id in [&EntityId::new(Collection::Maps, "new")?, &old] {
        let us = count_us(&store, id, FIELDS, COUNTS).await?;
        println!(
            "the {} map of {FIELDS} fields: {us} µs, {}%",
            id.key(),
            100 * us / small_us
        );
    }
    let started = Instant::now();
    let entity = store.snapshot().entity(&old)?.ok_or("no entity")?;
    let fields = Map::read(&entity, 0).ok_or("no map")?.to_json();
    assert_eq!(fields[&field(1)], starts + COUNTS / FIELDS);
    println!("a read of all fields: {:?}", started.elapsed());
    store.close().await;
    Ok(())
}
