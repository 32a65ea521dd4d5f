//! Entities with many writes, and entities that grew by merging.

use grapevine_crdt::{Dot, Entity, LwwMap, ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{Collection, EntityId};

use super::fixture::apply_group;
use crate::{DeltaBudget, Edit, MAX_MERGED_BYTES, MemoryRows, State, layout, read_delta};

const REPLICA: ReplicaId = ReplicaId::from_bytes([1; 16]);

#[test]
fn a_delta_has_an_entity_once_however_often_a_replica_wrote_to_it() {
    let ids = [Collection::Kv, Collection::Maps]
        .map(|collection| EntityId::new(collection, "a").expect("the key is valid"));
    let (mut rows, mut state) = (MemoryRows::default(), State::default());
    for (field, id) in ids.iter().cycle().take(20).enumerate() {
        let set = |edit: Edit<'_>| {
            let map = LwwMap::new(edit.entity);
            Ok::<_, ()>(map.set(&field.to_string(), b"", edit.dot, edit.time))
        };
        let written = apply_group(&mut rows, &mut state, |batch| {
            batch.write(id, REPLICA, 1, set)
        });
        written.expect("the edit refuses nothing");
    }
    let (partition, base) = (ids[0].partition(), VersionVector::default());
    let budget = DeltaBudget {
        entities: 1,
        bytes: 1,
    };
    let (mut sent, mut cursor) = (Vec::new(), None);
    loop {
        let page = read_delta(
            &rows,
            partition,
            state.partition(partition),
            &base,
            cursor,
            budget,
        );
        let page = page.expect("rows in memory can be read");
        sent.extend(page.entities.iter().map(|entity| entity.cells.len()));
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(sent, [10, 10]);
}

#[test]
fn the_largest_entity_that_a_merge_stores_can_be_read() {
    let mut entity = Entity::default();
    let (value, dot) = (vec![0; MAX_MERGED_BYTES], Dot::new(REPLICA, Seq::new(1)));
    let cells = LwwMap::new(&entity).set("a", &value, dot, Timestamp::ZERO);
    entity.merge_under(None, cells);
    let row = layout::encode_entity(0, &entity).expect("the entity can be encoded");
    assert!(layout::decode_entity(&row).is_ok_and(|read| read.entity == entity));
}
