//! Bytes and cells from peers and disks are refused if they would break an invariant.

use std::collections::BTreeMap;

use bincode::{config::standard, serde::decode_from_slice, serde::encode_to_vec};
use grapevine_crdt::raw::{
    CausalContext, Cell, Entity, Field, FieldCell, FieldKey, Malformed, Rank, ReplicaId, Seq,
    Value, VersionVector,
};
use proptest::prelude::*;

use crate::{
    cases,
    world::{dot, three_states},
};

fn encoded(value: impl serde::Serialize) -> Vec<u8> {
    encode_to_vec(value, standard()).expect("memory suffices")
}

/// Decodes with a limit, as the nodes do. Without one, bincode allocates any length that it reads.
fn decoded<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    decode_from_slice(bytes, standard().with_limit::<{ 1 << 20 }>())
        .ok()
        .map(|(value, _)| value)
}

proptest! {
    #![proptest_config(cases(128))]

    #[test]
    fn an_encoded_entity_decodes_to_the_same_entity([entity, _, _] in three_states()) {
        prop_assert_eq!(decoded::<Entity>(&encoded(&entity)), Some(entity));
    }

    /// An entity decoded from damaged bytes can be used without a panic.
    #[test]
    fn damaged_bytes_cause_no_panic(
        [entity, other, _] in three_states(),
        index in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        let mut bytes = encoded(&entity);
        let index = index.index(bytes.len());
        bytes[index] = byte;
        if let Some(mut entity) = decoded::<Entity>(&bytes) {
            entity.merge(&other);
            let _ = (entity.is_visible(), entity.is_revived(), entity.removal());
            let _ = grapevine_crdt::raw::PnCounterView::new(&entity, 0).value();
        }
    }
}

#[test]
fn a_name_that_claims_more_bytes_than_exist_is_refused() {
    let variant_and_length = (0_u8, 5_353_108_699_571_290_364_u64);
    assert_eq!(decoded::<FieldKey>(&encoded(variant_and_length)), None);
}

#[test]
fn a_vector_or_context_with_a_zero_entry_is_refused() {
    let zero = BTreeMap::from([(ReplicaId::from_bytes([1; 16]), Seq::ZERO)]);
    assert_eq!(decoded::<VersionVector>(&encoded(&zero)), None);
    assert_eq!(decoded::<CausalContext>(&encoded(&zero)), None);
}

fn cell(id: u8, seq: u64, rank: u64, value: Value) -> Cell {
    Cell {
        rank: Rank::new(rank),
        dot: dot(id, seq),
        seen: CausalContext::default(),
        value,
    }
}

#[test]
fn a_field_with_unsorted_cells_is_refused() {
    let low = cell(1, 1, 1, Value::Tombstone);
    let high = cell(1, 2, 2, Value::Tombstone);
    let field =
        |winner: &Cell, conflicts: &[&Cell]| decoded::<Field>(&encoded((winner, conflicts)));
    assert!(field(&high, &[&low]).is_some());
    assert!(field(&low, &[&high]).is_none());
    assert!(field(&high, &[&high]).is_none(), "a cell is held once");
}

#[test]
fn cells_that_no_honest_writer_makes_are_refused() {
    let owner = dot(1, 1).replica;
    let check = |field: &FieldKey, cell: Cell| {
        let field = field.clone();
        FieldCell { field, cell }.check()
    };
    let dots = |seq| Value::Dots([dot(1, seq)].into_iter().collect());
    let register = FieldKey::Register("a".into());
    let attribute = FieldKey::Attribute("a".into());
    let removal = FieldKey::Removal(owner);
    let slot = FieldKey::Clearing(owner);
    let having_seen = |seq| Cell {
        seen: [dot(1, seq)].into_iter().collect(),
        ..cell(1, 5, 9, Value::Tombstone)
    };

    assert_eq!(
        check(&register, cell(1, 0, 9, Value::Tombstone)),
        Err(Malformed::ZeroSeq)
    );
    assert_eq!(
        check(&slot, cell(2, 5, 5, dots(4))),
        Err(Malformed::ForeignSlot)
    );
    assert_eq!(check(&slot, cell(1, 5, 5, dots(4))), Ok(()));
    // In a register, only a tombstone has a causal context: the one value that it cancels.
    assert_eq!(check(&register, having_seen(4)), Ok(()));
    let mut value = having_seen(4);
    let mut two = having_seen(4);
    value.value = Value::Bytes(Vec::new());
    two.seen.insert(dot(2, 1));
    for cell in [value, two] {
        assert_eq!(check(&register, cell), Err(Malformed::UnwantedMemory));
    }
    assert_eq!(check(&attribute, having_seen(4)), Ok(()));
    assert_eq!(
        check(&attribute, having_seen(5)),
        Err(Malformed::OwnWriteSeen)
    );
    assert_eq!(check(&removal, cell(1, 5, 5, dots(4))), Ok(()));
    assert_eq!(
        check(&removal, cell(1, 5, 5, dots(5))),
        Err(Malformed::OwnWriteSeen)
    );
    assert_eq!(
        check(&removal, cell(1, 5, 6, dots(4))),
        Err(Malformed::ForeignRank)
    );
    assert_eq!(
        check(&attribute, cell(1, 5, 9, dots(4))),
        Err(Malformed::ForeignValue)
    );
    assert_eq!(
        check(&removal, cell(1, 5, 5, Value::Tombstone)),
        Err(Malformed::ForeignValue)
    );
}
