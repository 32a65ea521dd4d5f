//! A decoder returns exactly what was encoded, and no input makes it use much memory.

use grapevine_crdt::raw::{
    CausalContext, Cell, Deadline, Dot, Entity, Fence, FieldCell, FieldKey, Generation,
    GenerationId, OrMapView, Origin, Rank, ReplicaId, Seq, Timestamp, Value, ValueForm, ValueId,
};
use grapevine_util::codec::{self, CodecError};
use proptest::{
    collection::vec,
    option,
    prelude::*,
    sample::{Index, select},
};

use super::{Decoder, Encoder, MAX_EXPANSION};
use crate::{Collection, EntityCells, EntityId};

fn dot(replica: u8, seq: u64) -> Dot {
    Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq))
}

/// Few numbers, so that parts repeat, with those at which a difference wraps.
fn numbers() -> impl Strategy<Value = u64> {
    select(&[1, 2, 300, 1 << 57, 1 << 63, u64::MAX][..])
}

fn dots() -> impl Strategy<Value = Dot> {
    (0..3_u8, numbers()).prop_map(|(replica, seq)| dot(replica, seq))
}

fn contexts() -> impl Strategy<Value = CausalContext> {
    vec(dots(), 0..3).prop_map(CausalContext::from_iter)
}

fn values() -> impl Strategy<Value = Value> {
    let parts = (option::of(numbers()), numbers(), 0..2_u8);
    let generation = parts.prop_map(|(deadline, time, origin)| Generation {
        deadline: Deadline::from(deadline),
        id: GenerationId {
            time: Timestamp::from_u64(time),
            origin: Origin::from_bytes([origin; 6]),
        },
    });
    let id = option::of(prop_oneof![
        dots().prop_map(ValueId::from),
        Just(ValueId::Edit([7; 16]))
    ]);
    let parts = (0..6, generation, any::<bool>(), id, vec(any::<u8>(), 0..9));
    (parts, contexts()).prop_map(|((kind, generation, creates_map, id, bytes), dots)| {
        let form = match kind {
            0 => return Value::Dots(dots),
            1 => ValueForm::Tombstone,
            2 => ValueForm::Bytes,
            3 => ValueForm::Creation(generation),
            4 => ValueForm::Value(generation),
            _ => ValueForm::Tagged {
                generation,
                creates_map,
                id,
            },
        };
        form.join(&bytes)
    })
}

fn cells() -> impl Strategy<Value = Vec<FieldCell>> {
    let field = (0..5, "[aé]{0,2}", dots()).prop_map(|(kind, name, dot)| match kind {
        0 => FieldKey::Register(name.into()),
        1 => FieldKey::Removal(dot.replica),
        2 => FieldKey::Clearing(dot.replica),
        _ => FieldKey::Attribute(name.into()),
    });
    let parts = (field, numbers(), dots(), contexts(), values());
    let cell = parts.prop_map(|(field, rank, dot, seen, value)| {
        FieldCell::new(field, Rank::new(rank), dot, seen, value)
    });
    vec(cell, 0..12)
}

fn entities() -> impl Strategy<Value = Vec<EntityCells>> {
    let fence = option::of(numbers().prop_map(|token| Fence::new("lease", token)));
    let parts = (select(&Collection::ALL[..]), "[aé/\0]{1,6}", fence, cells());
    let entity = parts.prop_map(|(collection, key, fence, cells)| EntityCells {
        id: EntityId::new(collection, key).expect("the key is short"),
        fence,
        cells,
    });
    vec(entity, 0..8)
}

fn encode(entities: &[EntityCells]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut encoder = Encoder::new(&mut bytes);
    encoder.entities(entities).expect("cells can be encoded");
    bytes
}

fn decode(bytes: &[u8]) -> Result<Vec<EntityCells>, CodecError> {
    let mut decoder = Decoder::new(bytes);
    let entities = decoder.entities()?;
    decoder.finish().map(|()| entities)
}

fn entity(collection: Collection, key: &str, cells: Vec<FieldCell>) -> EntityCells {
    let id = EntityId::new(collection, key).expect("the key is short");
    let fence = None;
    EntityCells { id, fence, cells }
}

/// Returns a map of ten fields, each with a value of one byte.
fn record(number: u64) -> EntityCells {
    let empty = Entity::default();
    let map = OrMapView::new(&empty);
    let time = Timestamp::from_unix_ms(1_800_000_000_000 + number);
    let mut write = map.write(dot(1, number), time, 0);
    for field in 0..10 {
        write.set(&*format!("field {field}"), vec![field]);
    }
    let cells = write.create_map().finish();
    entity(Collection::Maps, &format!("tasks/{number:04}"), cells)
}

/// Returns many tombstones that have one long name and one long context.
fn repetitive() -> Vec<EntityCells> {
    let cell = FieldCell {
        field: FieldKey::Attribute("n".repeat(5_000).into()),
        cell: Cell {
            rank: Rank::new(0),
            dot: dot(0, 1),
            seen: (1..=200).map(|replica| dot(replica, 1)).collect(),
            value: Value::Tombstone,
        },
    };
    let key = format!("{}/k", "f".repeat(1_000));
    vec![entity(Collection::Maps, &key, vec![cell; 10]); 100]
}

proptest! {
    #[test]
    fn a_list_is_decoded_as_it_was_encoded(entities in entities()) {
        prop_assert_eq!(decode(&encode(&entities))?, entities);
    }

    #[test]
    fn an_entity_is_decoded_as_it_was_encoded(cells in cells(), epoch in option::of(numbers())) {
        let mut entity = Entity::default();
        entity.merge_under(epoch.map(Fence::unbound).as_ref(), cells);
        let mut bytes = Vec::new();
        Encoder::new(&mut bytes).entity(&entity)?;
        let mut decoder = Decoder::new(&bytes);
        prop_assert_eq!(decoder.entity()?, entity);
        decoder.finish()?;
    }

    #[test]
    fn a_list_that_is_cut_off_is_refused(entities in entities(), ends: [Index; 16]) {
        let bytes = encode(&entities);
        for end in ends {
            prop_assert!(decode(&bytes[..end.index(bytes.len())]).is_err());
        }
    }

    #[test]
    fn a_changed_list_is_refused_or_can_be_sent_on(
        entities in entities(),
        changes: [(Index, u8); 16],
    ) {
        let bytes = encode(&entities);
        for (position, byte) in changes {
            let mut changed = bytes.clone();
            *position.get_mut(&mut changed) = byte;
            if let Ok(entities) = decode(&changed) {
                prop_assert_eq!(decode(&encode(&entities))?, entities);
            }
        }
    }
}

#[test]
fn a_further_record_of_a_page_takes_three_bytes_for_each_field_and_little_else() {
    let page: Vec<_> = (1..=101).map(record).collect();
    let bytes = (encode(&page).len() - encode(&page[..1]).len()) / 100;
    assert!(bytes <= 10 * (3 + 1) + 20, "{bytes}");
}

#[test]
fn the_size_of_a_list_does_not_show_whether_secrets_are_alike() {
    let size = |collection, keys: [&str; 2], values: [&str; 2]| {
        let entities = keys.into_iter().zip(values).map(|(key, value)| {
            let field = FieldKey::Register("value".into());
            let value = Value::Bytes(value.into());
            let seen = CausalContext::default();
            let cell = FieldCell::new(field, Rank::new(1), dot(1, 1), seen, value);
            entity(collection, key, vec![cell])
        });
        encode(&Vec::from_iter(entities)).len()
    };
    let secret = "4711/0815";
    let sizes = ["4711/0815", "4711/9999", "9999/9999"].map(|guess| {
        let [secret_key, guessed_key] = [secret, guess].map(|text| text.replace('/', "-"));
        let keys = [format!("otp/{secret_key}"), format!("otp/{guessed_key}")];
        let members = [secret, guess].map(|member| format!("otp/codes\0{member}"));
        [
            size(Collection::Kv, ["a", "b"], [secret, guess]),
            size(Collection::Kv, [&keys[0], &keys[1]], [""; 2]),
            size(Collection::Sets, [&members[0], &members[1]], [""; 2]),
        ]
    });
    assert_eq!(sizes, [sizes[0]; 3]);
}

#[test]
fn long_names_keys_and_contexts_are_written_again_before_they_expand_too_much() {
    let entities = repetitive();
    let bytes = encode(&entities);
    let plain = codec::encoded_len(&entities).expect("cells can be encoded");
    assert!((plain / MAX_EXPANSION / 2..plain / 8).contains(&bytes.len()));
    assert_eq!(decode(&bytes).expect("it was encoded"), entities);
}

#[test]
fn a_short_list_that_repeats_a_long_name_is_refused() {
    let list = |repeats: u8| {
        let head = [1, Collection::Maps.into(), 0, 1, b'k', 2 * (1 + repeats)];
        // A name of 4,095 bytes, and then references to it. All cells are tombstones.
        let first = [&[0xFD, 0x7F][..], &[b'n'; 4_095], &[0]].concat();
        [&head[..], &first, &[0, 0].repeat(repeats.into())].concat()
    };
    assert!(decode(&list(16)).is_ok());
    let error = decode(&list(17)).expect_err("it expands too much");
    assert!(error.to_string().contains("share too much"), "{error}");
}

#[test]
fn the_limit_of_a_list_counts_its_plain_size() {
    let entities = repetitive();
    let bytes = encode(&entities);
    let plain = codec::encoded_len(&entities).expect("cells can be encoded");
    let fits = |limit| Decoder::new(&bytes).limited_to(limit).entities().is_ok();
    assert!(fits(plain) && !fits(plain * 9 / 10));
}
