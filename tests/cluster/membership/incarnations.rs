//! The cost of earlier incarnations, for a write, a start, the size of the file and an exchange,
//! with 10,000 of them in each partition and with 10. The test asserts only the cost of an
//! exchange. The rest is measured by hand:
//! `cargo test --test cluster incarnations:: -- --ignored --nocapture`. The variable
//! `INCARNATIONS=10000,10` sets the numbers.

mod exchange;
mod history;

use std::{sync::Arc, time::Instant};

use exchange::{Side, Traffic, exchange_until_equal};
use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::{FieldCell, LwwMapView, ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{Claim, Collection, EntityId, Frontier, Op, PartitionId, PartitionState};
use grapevine_store::{Edit, MemoryRows, State, Store, StoreOptions, WriteBatch, WriteMode};
use grapevine_util::clock::SystemClock;

type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

const UNIX_MS: u64 = 1_700_000_000_000;
const WRITES: u32 = 2_000;

/// Returns an id like a real one: it begins with a timestamp, which many ids share, and goes on
/// with random bytes.
fn incarnation(number: u64) -> ReplicaId {
    let mut bytes = [0; 16];
    bytes[..6].copy_from_slice(&(UNIX_MS + number * 2_000).to_be_bytes()[2..]);
    let rest = number.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes();
    bytes[6] = 0x70;
    bytes[8..].copy_from_slice(&rest);
    ReplicaId::from_bytes(bytes)
}

fn vector(incarnations: u64, partition: u8) -> VersionVector {
    (0..incarnations)
        .map(|number| {
            (
                incarnation(number),
                Seq::new(1 + (number * 31 + u64::from(partition)) % 500),
            )
        })
        .collect()
}

fn id(number: u32) -> EntityId {
    EntityId::new(Collection::Contacts, format!("contact-{number:08}")).expect("a short key")
}

fn name(edit: &Edit<'_>) -> Vec<FieldCell> {
    LwwMapView::new(edit.entity).set("name", b"Somebody", edit.dot, edit.time)
}

/// The resident memory of this process in MiB, or 0 if the system does not report it.
fn resident_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or_default() / 1024
}

fn kernel(incarnations: u64) -> TestResult {
    let mut state = State::default();
    for partition in PartitionId::all() {
        let mut stored = PartitionState::default();
        for (replica, seq) in vector(incarnations, partition.get()).iter() {
            stored.advance(replica, seq);
        }
        state.set(partition, stored);
    }
    let mut rows = MemoryRows::default();
    let writer = incarnation(incarnations + 1);
    let started = Instant::now();
    for number in 0..WRITES {
        let mut write_batch = WriteBatch::new(&rows, state.clone(), STORE_HOOKS);
        write_batch.write(&id(number), writer, UNIX_MS, |edit| {
            Ok::<_, core::convert::Infallible>(name(&edit))
        })??;
        let (_, changes) = write_batch.finish(u64::from(number));
        rows.apply(changes.rows);
        state = changes.state;
    }
    println!("  a write in the kernel: {:?}", started.elapsed() / WRITES);
    Ok(())
}

/// Returns `past` with one write by each of these later incarnations.
fn with(past: &VersionVector, later: impl IntoIterator<Item = u64>) -> VersionVector {
    let later = later
        .into_iter()
        .map(|number| (incarnation(number), Seq::new(1)));
    let mut vector: VersionVector = past.iter().chain(later).collect();
    vector.settle();
    vector
}

/// Returns the traffic between two nodes in the cases that matter, each with its name.
fn exchanges(incarnations: u64) -> TestResult<Vec<(&'static str, Traffic)>> {
    let id = id(1);
    let partition = id.partition();
    let past = vector(incarnations, 0);
    let nothing = Frontier::default();
    let collected = |vector: VersionVector| Frontier {
        vector,
        ..Frontier::default()
    };
    // A GC frontier with as many incarnations and other sequence numbers, so that no vector equals
    // it.
    let half = past
        .iter()
        .map(|(of, seq)| (of, Seq::new(1 + seq.get() / 2)));
    let half: VersionVector = half.collect();
    let sides = || {
        (
            Side::new(incarnation(incarnations + 1)),
            Side::new(incarnation(incarnations + 2)),
        )
    };
    let mut all = Vec::new();

    let (mut ann, mut bob) = sides();
    ann.absorb(partition, &past, &nothing);
    bob.absorb(partition, &past, &nothing);
    ann.write(&id);
    all.push(("one entity", exchange_until_equal(&mut ann, &mut bob)?));
    bob.write(&id);
    all.push((
        "one entity, once more",
        exchange_until_equal(&mut ann, &mut bob)?,
    ));

    let (mut ann, mut bob) = sides();
    ann.absorb(partition, &past, &collected(half.clone()));
    bob.absorb(partition, &past, &collected(half.clone()));
    ann.write(&id);
    all.push((
        "one entity, and both collected the same",
        exchange_until_equal(&mut ann, &mut bob)?,
    ));

    let (mut ann, mut bob) = sides();
    let more = with(&past, incarnations + 10..incarnations + 13);
    ann.absorb(partition, &with(&past, []), &nothing);
    bob.absorb(partition, &more, &nothing);
    ann.write(&id);
    all.push((
        "one entity, and three incarnations that one node does not know",
        exchange_until_equal(&mut ann, &mut bob)?,
    ));

    let (mut ann, mut bob) = sides();
    let more = with(&past, incarnations + 10..incarnations + 210);
    ann.absorb(partition, &with(&past, []), &nothing);
    bob.absorb(partition, &more, &nothing);
    ann.write(&id);
    all.push((
        "one entity, and 200 incarnations that one node does not know",
        exchange_until_equal(&mut ann, &mut bob)?,
    ));

    let (mut ann, mut bob) = sides();
    let mut early = half.clone();
    early.settle();
    ann.absorb(partition, &past, &collected(early));
    bob.absorb(partition, &past, &collected(past.clone()));
    ann.write(&id);
    all.push((
        "one entity, and one node collected everything",
        exchange_until_equal(&mut ann, &mut bob)?,
    ));

    let (mut ann, mut bob) = sides();
    ann.absorb(partition, &past, &collected(half));
    ann.write(&id);
    all.push(("a new node", exchange_until_equal(&mut ann, &mut bob)?));
    Ok(all)
}

#[test]
fn earlier_incarnations_do_not_make_an_exchange_larger() -> TestResult {
    let few = exchanges(10)?;
    let many = exchanges(3_000)?;
    for ((case, few), (_, many)) in few.iter().zip(&many) {
        println!("{case}: {few:?} with few incarnations, {many:?} with many");
    }
    // In the first cases the vectors differ in a few entries, however many incarnations both nodes
    // know.
    for ((case, few), (_, many)) in few.iter().zip(&many).take(3) {
        assert!(many.bytes < few.bytes + 8_000, "{case}");
    }
    assert!(many[3].1.bytes < few[3].1.bytes + 20_000);
    assert!(many[4].1.bytes < few[4].1.bytes + 30_000);
    Ok(())
}

async fn store(incarnations: u64) -> TestResult {
    let directory = tempfile::tempdir()?;
    let open = || {
        Store::open(
            StoreOptions::new(directory.path(), STORE_HOOKS),
            Arc::new(SystemClock),
        )
    };
    let reopened = open()?;
    let mut completions = Vec::new();
    for partition in PartitionId::all() {
        let op = Op {
            partition,
            entities: Vec::new(),
            claim: Claim::Absorb {
                vector: vector(incarnations, partition.get()),
                frontier: Frontier::default(),
            },
        };
        completions.push(reopened.enqueue(op, Timestamp::ZERO).await?);
    }
    for completion in completions {
        completion.await??;
    }
    // Write to each partition.
    for number in 0..WRITES {
        reopened
            .write(WriteMode::Queued, id(number), |edit| {
                Ok::<_, String>((name(&edit), ()))
            })
            .await?;
    }
    reopened.close().await;
    drop(reopened);
    let size = || std::fs::metadata(directory.path().join("data.redb"));
    let file = size()?.len();
    grapevine_store::compact(directory.path(), STORE_HOOKS)?;
    println!("  data.redb: {file} bytes, {} compacted", size()?.len());
    let before = resident_mib();
    let started = Instant::now();
    let reopened = open()?;
    println!(
        "  a start: {:?}, {} MiB more",
        started.elapsed(),
        resident_mib().saturating_sub(before)
    );
    for number in 0..WRITES {
        reopened
            .write(WriteMode::Queued, id(number), |edit| {
                Ok::<_, String>((name(&edit), ()))
            })
            .await?;
    }
    let started = Instant::now();
    reopened.close().await;
    println!(
        "  a batch that touches all partitions: {:?}",
        started.elapsed()
    );
    Ok(())
}

#[tokio::test]
#[ignore = "measures"]
async fn the_cost_of_earlier_incarnations_is_measured() -> TestResult {
    let incarnations = std::env::var("INCARNATIONS").unwrap_or_else(|_| "10,10000".to_owned());
    for incarnations in incarnations.split(',') {
        println!("{incarnations} incarnations in each partition");
        let incarnations = incarnations.trim().parse()?;
        for (case, traffic) in exchanges(incarnations)? {
            println!("  an exchange, {case}: {traffic:?}");
        }
        kernel(incarnations)?;
        store(incarnations).await?;
    }
    Ok(())
}
