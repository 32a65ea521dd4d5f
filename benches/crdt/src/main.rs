//! Measures `grapevine-crdt` beside `crdts` and `yrs`, and prints the medians as a table.
//!
//! `cargo run --release --manifest-path benches/crdt/Cargo.toml`
//!
//! Each change is an edit or a transaction of its own. `crdts` has operations instead of deltas, so
//! its time is that of making one. It gets actor ids of one byte, its best case. `yrs` has no set
//! and no counter, so a map stands for the set.

use std::{
    hint::black_box,
    time::{Instant, UNIX_EPOCH},
};

use crdts::{CmRDT as _, MVReg, Orswot};
use grapevine_crdt::{Document, GCounter, LwwMap, OrSet, Replica};
use yrs::{Map as _, ReadTxn as _, StateVector, Transact as _};

const KEYS: u32 = 100_000;
const INCREMENTS: u32 = 1_000_000;
const RUNS: usize = 5;
/// The title of each figure, and its number of decimals.
const ROWS: [(&str, usize); 5] = [
    ("100,000 inserts into a map, ms", 0),
    ("that map, saved, bytes", 0),
    ("the delta of one change in it, ms", 3),
    (
        "a set after 100,000 additions and removals, compacted, bytes",
        0,
    ),
    ("1,000,000 increments, ms", 0),
];

fn main() {
    let libraries = [measure_grapevine, measure_crdts, measure_yrs];
    let runs: Vec<_> = (0..RUNS)
        .map(|_| libraries.map(|measure| measure()))
        .collect();
    println!("| | `grapevine-crdt` | `crdts` 7.3 | `yrs` 0.21 |\n|---|--:|--:|--:|");
    for (row, (title, decimals)) in ROWS.into_iter().enumerate() {
        print!("| {title} |");
        for library in 0..libraries.len() {
            let mut figures: Vec<f64> = runs
                .iter()
                .filter_map(|run| run[library].get(row).copied())
                .collect();
            figures.sort_by(f64::total_cmp);
            match figures.get(RUNS / 2) {
                Some(median) => print!(" {median:.decimals$} |"),
                None => print!(" |"),
            }
        }
        println!();
    }
}

fn measure_grapevine() -> Vec<f64> {
    let mut replica = Replica::new(|| {
        UNIX_EPOCH
            .elapsed()
            .map_or(0, |time| time.as_millis() as u64)
    });
    let mut map = Document::<LwwMap<String, u32>>::new();
    let inserts_ms = repeat_ms(KEYS, |number| {
        map.edit(&mut replica, |map, writer| {
            map.insert(writer, key(number), number)
        })
    });
    let map_bytes = size(&map);
    let before = map.version().clone();
    map.edit(&mut replica, |map, writer| map.insert(writer, key(7), 0));
    let delta_ms = repeat_ms(1, |_| size(&map.delta(&before)));

    let mut set = Document::<OrSet<String>>::new();
    for member in (0..KEYS).map(key) {
        set.edit(&mut replica, |set, writer| {
            set.insert(writer, member.clone())
        });
        set.edit(&mut replica, |set, writer| set.remove(writer, &member));
    }
    set.compact([]).expect("there is no other copy");

    let mut counter = Document::<GCounter>::new();
    let increments_ms = repeat_ms(INCREMENTS, |_| {
        counter.edit(&mut replica, |counter, writer| counter.increment(writer, 1))
    });
    assert_eq!(counter.value(), INCREMENTS.into());
    vec![inserts_ms, map_bytes, delta_ms, size(&set), increments_ms]
}

fn measure_crdts() -> Vec<f64> {
    const ACTOR: u8 = 1;
    let insertion = |map: &crdts::Map<String, MVReg<u32, u8>, u8>, number| {
        let context = map.read_ctx().derive_add_ctx(ACTOR);
        map.update(key(number), context, |register, context| {
            register.write(number, context)
        })
    };
    let mut map = crdts::Map::new();
    let inserts_ms = repeat_ms(KEYS, |number| map.apply(insertion(&map, number)));
    let map_bytes = size(&map);
    let delta_ms = repeat_ms(1, |_| size(&insertion(&map, 7)));

    let mut set = Orswot::new();
    for member in (0..KEYS).map(key) {
        set.apply(set.add(member.clone(), set.read_ctx().derive_add_ctx(ACTOR)));
        let context = set.contains(&member).derive_rm_ctx();
        set.apply(set.rm(member, context));
    }

    let mut counter = crdts::GCounter::new();
    let increments_ms = repeat_ms(INCREMENTS, |_| counter.apply(counter.inc(ACTOR)));
    assert_eq!(counter.read(), INCREMENTS.into());
    vec![inserts_ms, map_bytes, delta_ms, size(&set), increments_ms]
}

fn measure_yrs() -> Vec<f64> {
    let size_since = |document: &yrs::Doc, since: &StateVector| {
        document.transact().encode_state_as_update_v1(since).len() as f64
    };
    let document = yrs::Doc::new();
    let map = document.get_or_insert_map("map");
    let inserts_ms = repeat_ms(KEYS, |number| {
        map.insert(&mut document.transact_mut(), key(number), number)
    });
    let map_bytes = size_since(&document, &StateVector::default());
    let before = document.transact().state_vector();
    map.insert(&mut document.transact_mut(), key(7), 0);
    let delta_ms = repeat_ms(1, |_| size_since(&document, &before));

    let document = yrs::Doc::new();
    let set = document.get_or_insert_map("set");
    for member in (0..KEYS).map(key) {
        set.insert(&mut document.transact_mut(), member.clone(), true);
        set.remove(&mut document.transact_mut(), &member);
    }
    let set_bytes = size_since(&document, &StateVector::default());
    vec![inserts_ms, map_bytes, delta_ms, set_bytes]
}

fn key(number: u32) -> String {
    format!("key{number}")
}

/// Calls `work` with each number below `count`, and returns the total time.
fn repeat_ms<T>(count: u32, mut work: impl FnMut(u32) -> T) -> f64 {
    let start = Instant::now();
    for number in 0..count {
        black_box(work(number));
    }
    start.elapsed().as_secs_f64() * 1_000.0
}

fn size(value: &impl serde::Serialize) -> f64 {
    let bytes = bincode::serde::encode_to_vec(value, bincode::config::standard());
    bytes.expect("memory suffices").len() as f64
}
