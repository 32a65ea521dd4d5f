//! Random vectors and their compact encodings.

use proptest::prelude::*;

use super::*;

const MAX: usize = 65_536;

fn incarnation(number: u16) -> ReplicaId {
    let mut bytes = [0; 16];
    bytes[..2].copy_from_slice(&number.to_be_bytes());
    ReplicaId::from_bytes(bytes)
}

fn vector(entries: &[(u16, u64)]) -> HashedVector {
    let entries = entries
        .iter()
        .map(|(number, seq)| (incarnation(*number), Seq::new(*seq)));
    HashedVector::new(entries.collect())
}

/// Generates a common past, settled or not, and two vectors that add some entries to it.
fn sides() -> impl Strategy<Value = (HashedVector, HashedVector, HashedVector)> {
    let entries = |max| prop::collection::vec((0_u16..400, 1_u64..40), 0..max);
    (entries(300), entries(12), entries(90), any::<bool>()).prop_map(
        |(past, few, many, settles)| {
            let mut past = vector(&past);
            if settles {
                past.vector.settle();
            }
            let mut ann = past.clone();
            let mut bob = past.clone();
            ann.join(&vector(&few));
            bob.join(&vector(&many));
            (past, ann, bob)
        },
    )
}

proptest! {
    /// A receiver must never read more or less than the sender encoded.
    #[test]
    fn a_compact_vector_resolves_to_the_encoded_vector_or_to_nothing(
        (past, ann, bob) in sides(),
        ids in prop::collection::vec(0_u16..400, 0..40),
    ) {
        let ids: Vec<ReplicaId> = ids.into_iter().map(incarnation).collect();
        let table = Table::new(&bob.vector, ids.iter().copied().take(5));
        prop_assert_eq!(table.check(), Ok(()));
        let compact_vectors = [
            CompactVector::whole(&ann.vector),
            CompactVector::naming(&ann, ids.clone()),
            CompactVector::against(&ann, &bob),
            CompactVector::against(&ann, &past),
            CompactVector::beside(&ann, &table, ids),
        ];
        for compact_vector in &compact_vectors {
            prop_assert_eq!(compact_vector.check(MAX), Ok(()));
            for known in [&ann, &bob, &past, &HashedVector::default()] {
                if let Some(meant) = compact_vector.resolve(known) {
                    prop_assert_eq!(meant.vector.len(), meant.vector.iter().count());
                    prop_assert_eq!(&meant, &ann);
                    prop_assert_eq!(meant.hash, sum(meant.vector.iter()));
                }
            }
        }
        for known in [&ann, &bob, &past, &HashedVector::default()] {
            prop_assert!(compact_vectors[0].resolve(known).is_some(), "every receiver resolves a whole vector");
        }
        prop_assert!(compact_vectors[2].resolve(&bob).is_some());
        prop_assert!(compact_vectors[3].resolve(&past).is_some());
        prop_assert!(compact_vectors[4].resolve(&bob).is_some(), "the sender of the table resolves it");
    }
}

#[test]
fn a_wrong_hash_resolves_to_nothing() {
    let ann = vector(&[(1, 5), (2, 6)]);
    let mut compact_vector = CompactVector::naming(&ann, [incarnation(2)]);
    compact_vector.rest = compact_vector.rest.wrapping_add(1);
    assert_eq!(compact_vector.resolve(&ann), None);
    let mut whole = CompactVector::whole(&ann.vector);
    whole.rest = 1;
    assert_eq!(whole.resolve(&ann), None);
}

#[test]
fn malformed_compact_vectors_are_refused() {
    let ann = vector(&[(1, 5), (2, 6)]);
    let mut compact_vector = CompactVector::naming(&ann, [incarnation(1), incarnation(2)]);
    compact_vector.named.swap(0, 1);
    assert_eq!(compact_vector.check(MAX), Err(InvalidCompactVector::Order));
    let mut compact_vector = CompactVector::whole(&ann.vector);
    compact_vector.named[0].1 = Seq::ZERO;
    assert_eq!(compact_vector.check(MAX), Err(InvalidCompactVector::Order));
    let mut compact_vector = CompactVector::whole(&ann.vector);
    compact_vector.spans.push(Span::ALL);
    assert_eq!(compact_vector.check(MAX), Err(InvalidCompactVector::Order));
    let compact_vector = CompactVector::whole(&vector(&[(1, 1), (2, 1)]).vector);
    assert_eq!(compact_vector.check(MAX), Ok(()));
    let many: Vec<(u16, u64)> = (0..1_030).map(|number| (number, 1)).collect();
    let compact_vector = CompactVector::whole(&vector(&many).vector);
    assert_eq!(compact_vector.check(5), Err(InvalidCompactVector::Long));
}

#[test]
fn entries_that_both_sides_hold_are_not_sent() {
    let past: Vec<(u16, u64)> = (0..10_000).map(|number| (number, 7)).collect();
    let past = vector(&past);
    let mut ann = past.clone();
    ann.join(&vector(&[(77, 9), (20_000, 1)]));
    let bytes = |compact_vector: &CompactVector| {
        grapevine_util::codec::encode(compact_vector)
            .expect("it is below the size limit")
            .len()
    };
    assert!(bytes(&CompactVector::against(&ann, &past)) < 100);
    let table = Table::new(&past.vector, []);
    assert!(
        grapevine_util::codec::encode(&table)
            .expect("it is below the size limit")
            .len()
            < 4_000
    );
    // For each entry that differs, a range is sent whose length is the square root of the whole.
    assert!(bytes(&CompactVector::beside(&ann, &table, [])) < 4_000);
}
