//! Measures merging, without storage or network: `cargo bench --bench merge`.
//!
//! It merges contacts with 10 fields that were edited on two nodes, merges counters with 1 to 1,000
//! slots, and computes the delta of an entity for a version vector.

use std::hint::black_box;

use criterion::{BatchSize, BenchmarkId, Criterion, criterion_group, criterion_main};
use grapevine_crdt::raw::{
    Dot, Entity, LwwMapView, PnCounterView, ReplicaId, Seq, Timestamp, VersionVector,
};

fn replica(number: u128) -> ReplicaId {
    ReplicaId::from_bytes(number.to_be_bytes())
}

/// Returns `entity` after `writer` has written `fields` fields.
fn edited(mut entity: Entity, writer: u128, fields: u64) -> Entity {
    for number in 1..=fields {
        let dot = Dot::new(replica(writer), Seq::new(number));
        let time = Timestamp::from_unix_ms(1_700_000_000_000 + number);
        let name = format!("field-{number}");
        for cell in LwwMapView::new(&entity).set(&name, b"some twenty bytes of text", dot, time) {
            entity.merge_cell(cell);
        }
    }
    entity
}

/// Returns a counter with one increment from each of `replicas` incarnations.
fn counted(replicas: u128) -> Entity {
    let mut entity = Entity::default();
    for number in 1..=replicas {
        let dot = Dot::new(replica(number), Seq::new(1));
        let cells = PnCounterView::new(&entity, 0)
            .add(7, None, dot, Timestamp::ZERO)
            .expect("the count is small");
        entity.merge_under(None, cells);
    }
    entity
}

fn contacts(criterion: &mut Criterion) {
    let base = edited(Entity::default(), 1, 10);
    let here = edited(base.clone(), 2, 10);
    let there = edited(base, 3, 10);
    let mut group = criterion.benchmark_group("merge/contact");
    group.bench_function("edited on both sides", |bencher| {
        bencher.iter_batched(
            || (here.clone(), there.clone()),
            |(mut here, there)| {
                here.merge(&there);
                here
            },
            BatchSize::SmallInput,
        );
    });
    group.bench_function("the same again", |bencher| {
        bencher.iter_batched(
            || (here.clone(), here.clone()),
            |(mut here, again)| {
                here.merge(&again);
                here
            },
            BatchSize::SmallInput,
        );
    });
    group.bench_function("delta of what one side lacks", |bencher| {
        let vector: VersionVector = [(replica(1), Seq::new(10))].into_iter().collect();
        bencher.iter(|| black_box(&here).delta(black_box(&vector)));
    });
    group.finish();
}

fn counters(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("merge/counter");
    for slots in [1, 10, 1_000] {
        let ours = counted(slots);
        let theirs = counted(slots + 1);
        group.bench_with_input(BenchmarkId::new("slots", slots), &slots, |bencher, _| {
            bencher.iter_batched(
                || (ours.clone(), theirs.clone()),
                |(mut ours, theirs)| {
                    ours.merge(&theirs);
                    PnCounterView::new(&ours, 0).value()
                },
                BatchSize::SmallInput,
            );
        });
    }
    group.finish();
}

criterion_group!(benches, contacts, counters);
criterion_main!(benches);
