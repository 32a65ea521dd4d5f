//! Measures search, lists and duplicates in an address book without concurrent writes.
//! `SEARCH_BENCH_CONTACTS` sets the number of contacts (default: 20,000). As in real data, a few
//! names are common and most are rare.

use std::{hint::black_box, ops::ControlFlow, sync::Arc, time::Instant};

use criterion::{Criterion, criterion_group, criterion_main};
use grapevine_contacts::{
    ContactDraft, ContactOrder, ContactQuery, STORE_HOOKS, WriteStamp, edits,
    search::{list_contacts, list_duplicates, search},
};
use grapevine_model::{Collection, EntityId};
use grapevine_store::{Snapshot, Store, StoreOptions, WriteMode};
use grapevine_util::clock::SystemClock;
use serde_json::json;
use tokio::runtime::Runtime;

const PAGE: usize = 50;
const WRITES_AT_ONCE: u64 = 1_024;
const SYLLABLES: [&str; 20] = [
    "an", "be", "cor", "da", "el", "fin", "gu", "ha", "is", "jo", "ka", "lu", "ma", "ne", "or",
    "pa", "ro", "sa", "ti", "vo",
];

fn contacts() -> u64 {
    std::env::var("SEARCH_BENCH_CONTACTS")
        .ok()
        .and_then(|contacts| contacts.parse().ok())
        .unwrap_or(20_000)
}

/// Returns one of `kinds` words. Words with small numbers are much more common.
fn word(seed: u64, kinds: u64) -> String {
    let mixed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut rest = (mixed >> 33) % ((mixed >> 20) % kinds + 1);
    let mut word = String::new();
    loop {
        let syllable = usize::try_from(rest % 20).expect("the remainder is below 20");
        word.push_str(SYLLABLES[syllable]);
        rest /= 20;
        if rest == 0 {
            return word;
        }
    }
}

fn draft(number: u64) -> ContactDraft {
    let given = word(number, 2_000);
    let family = word(number + 1_000_003, 100_000);
    let json = json!({
        "name": format!("{given} {family}"),
        "organization": format!("{} works", word(number / 7, 20_000)),
        "phones": [{"label": "home", "number": format!("+44 20 {:04} {:04}", number / 10_000, number % 10_000)}],
        "emails": [{"address": format!("{given}.{family}{number}@example.org")}],
        "groups": [format!("team {}", number % 100)],
    });
    ContactDraft::from_json(None, &json).expect("the contact is valid")
}

async fn put(store: Store, number: u64) {
    let id = EntityId::new(Collection::Contacts, format!("contact-{number:08}"))
        .expect("the key is valid");
    let draft = draft(number);
    store
        .write(WriteMode::Queued, id, move |edit| {
            let stamp = WriteStamp {
                dot: edit.dot,
                time: edit.time,
                collected: None,
                region: None,
            };
            Ok::<_, core::convert::Infallible>((edits::put(edit.entity, &draft, stamp).0, ()))
        })
        .await
        .expect("the write is durable");
}

async fn fill(store: &Store) {
    let started = Instant::now();
    for first in
        (0..contacts()).step_by(usize::try_from(WRITES_AT_ONCE).expect("the constant fits"))
    {
        let writes: Vec<_> = (first..contacts().min(first + WRITES_AT_ONCE))
            .map(|number| tokio::spawn(put(store.clone(), number)))
            .collect();
        for write in writes {
            write.await.expect("the write does not panic");
        }
    }
    eprintln!("{} contacts in {:.1?}", contacts(), started.elapsed());
}

fn one_page(snapshot: &Snapshot, query: Option<&ContactQuery>, group: Option<&str>) -> usize {
    let mut count = 0;
    let mut visit = |_: &str, entity: &grapevine_crdt::raw::Entity| {
        if count == PAGE {
            return ControlFlow::Break(());
        }
        black_box(entity);
        count += 1;
        ControlFlow::Continue(())
    };
    match query {
        Some(query) => {
            drop(search(snapshot, query, group, None, &mut visit).expect("the search succeeds"));
        }
        None => drop(
            list_contacts(snapshot, ContactOrder::default(), group, None, &mut visit)
                .expect("the list can be read"),
        ),
    }
    count
}

fn pages(criterion: &mut Criterion) {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let runtime = Runtime::new().expect("the runtime starts");
    let open = || {
        Store::open(
            StoreOptions::new(directory.path(), STORE_HOOKS),
            Arc::new(SystemClock),
        )
        .expect("the store opens")
    };
    let store = open();
    runtime.block_on(fill(&store));
    runtime.block_on(store.close());
    let bytes = std::fs::metadata(directory.path().join("data.redb")).map_or(0, |file| file.len());
    eprintln!("data.redb has {} MiB", bytes >> 20);
    let store = open();
    let snapshot = store.snapshot();
    let mut group = criterion.benchmark_group("address_book");
    for text in [
        "a",
        "anan",
        "an ma",
        "ma works",
        "gune korti",
        "+44 20 0001",
        "team nobody",
    ] {
        let query = ContactQuery::read(text).expect("the query is valid");
        let found = one_page(&snapshot, Some(&query), None);
        group.bench_function(format!("search {text:?}: {found}"), |bencher| {
            bencher.iter(|| one_page(&snapshot, Some(&query), None));
        });
    }
    group.bench_function("list", |bencher| {
        bencher.iter(|| one_page(&snapshot, None, None));
    });
    group.bench_function("list of a group", |bencher| {
        bencher.iter(|| one_page(&snapshot, None, Some("team 7")));
    });
    group.bench_function("a page of duplicates", |bencher| {
        bencher.iter(|| {
            let mut count = 0;
            list_duplicates(&*snapshot, None, &mut |set| {
                black_box(set);
                count += 1;
                if count < PAGE {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })
        });
    });
    group.finish();
    drop(snapshot);
    runtime.block_on(store.close());
}

criterion_group! {
    name = benches;
    config = Criterion::default().sample_size(20);
    targets = pages
}
criterion_main!(benches);
