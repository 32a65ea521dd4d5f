//! Encodes pushes, and passes them to the links.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::{Dot, ReplicaId, Timestamp};
use grapevine_model::CommitRecord;

use crate::{
    driver::{links::peers::Peers, shared::Shared},
    transport::{Frame, FrameError},
};

/// The approximate size of a frame of pushes. A larger commit is split.
const PUSH_FRAME_BYTES: usize = 256 * 1024;

/// Records, and the peers that get them.
pub(crate) type Push = (Vec<ReplicaId>, Arc<[CommitRecord]>);

/// Sends the pushes of one step. The engine forwards records one by one, but each peer gets
/// them together, because a burst of small frames would fill its queue.
pub(crate) fn send(shared: &Shared, peers: &Peers, pushes: &[Push], clock: Timestamp) {
    if let [(replicas, records)] = pushes {
        let records: Vec<_> = records.iter().collect();
        return push_records(shared, peers, replicas, clock, &records);
    }
    let mut by_peer = BTreeMap::<ReplicaId, Vec<usize>>::new();
    for (index, (replicas, _)) in pushes.iter().enumerate() {
        for replica in replicas {
            by_peer.entry(*replica).or_default().push(index);
        }
    }
    let mut by_indexes = BTreeMap::<Vec<usize>, Vec<ReplicaId>>::new();
    for (replica, indexes) in by_peer {
        by_indexes.entry(indexes).or_default().push(replica);
    }
    for (indexes, replicas) in by_indexes {
        let records = indexes.iter().flat_map(|index| pushes[*index].1.iter());
        let records: Vec<_> = records.collect();
        push_records(shared, peers, &replicas, clock, &records);
    }
}

/// Sends records to several peers. Encodes them only once.
fn push_records(
    shared: &Shared,
    peers: &Peers,
    replicas: &[ReplicaId],
    clock: Timestamp,
    records: &[&CommitRecord],
) {
    let last = |record: &&CommitRecord| (record.partition, Dot::new(record.replica, record.upto));
    let reused_dots = shared.store.reused_dots();
    reused_dots.note_pushed(records.iter().map(last));
    let mut frames = Vec::new();
    if let Err(error) = push_frames(clock, records, &mut frames) {
        shared.warn(&format!("cannot send a push: {error}"));
    }
    for sender in replicas.iter().filter_map(|peer| peers.sender(*peer)) {
        for frame in &frames {
            sender.push(frame.clone());
        }
    }
}

/// Splits `records` into frames, in order. A frame exceeds [`PUSH_FRAME_BYTES`] only if it has a
/// single record.
fn push_frames(
    clock: Timestamp,
    records: &[&CommitRecord],
    frames: &mut Vec<Frame>,
) -> Result<(), FrameError> {
    let encoded = Frame::encode_push(clock, records);
    let splits = match &encoded {
        Ok(frame) => frame.bytes().len() > PUSH_FRAME_BYTES,
        Err(_) => true,
    };
    if splits && records.len() > 1 {
        let (first, second) = records.split_at(records.len() / 2);
        push_frames(clock, first, frames)?;
        return push_frames(clock, second, frames);
    }
    frames.push(encoded?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{CausalContext, FieldCell, FieldKey, Rank, Seq, Value};
    use grapevine_model::{Collection, EntityCells, EntityId};
    use grapevine_sync::Message;

    use super::*;

    fn record(seq: u64, key: usize) -> CommitRecord {
        let id = EntityId::new(Collection::Kv, "k".repeat(key)).expect("a valid key");
        CommitRecord {
            partition: id.partition(),
            replica: ReplicaId::from_bytes([1; 16]),
            after: Seq::new(seq),
            upto: Seq::new(seq + 1),
            needs: CausalContext::default(),
            entities: vec![EntityCells {
                id,
                fence: None,
                cells: Vec::new(),
            }],
        }
    }

    #[test]
    fn a_decoded_push_weighs_what_its_cells_would_without_sharing() {
        let mut record = record(1, 1);
        let field = FieldKey::Attribute("n".repeat(1_000).into());
        let dot = Dot::new(record.replica, record.upto);
        let seen = CausalContext::default();
        let cell = FieldCell::new(field, Rank::default(), dot, seen, Value::Tombstone);
        record.entities[0].cells = vec![cell; 100];
        let frame = Frame::encode_push(Timestamp::ZERO, &[&record]).expect("the record fits");
        let message: Message = grapevine_util::codec::decode(&frame.bytes()[4..]).expect("a push");
        assert!(frame.bytes().len() < 10_000);
        assert!(message.weight_of_cells() > 100_000);
    }

    #[test]
    fn a_large_commit_is_pushed_in_small_frames_in_order() {
        let records: Vec<_> = (0..1_000).map(|seq| record(seq, 1_000)).collect();
        let mut frames = Vec::new();
        push_frames(
            Timestamp::ZERO,
            &records.iter().collect::<Vec<_>>(),
            &mut frames,
        )
        .expect("the records fit");
        let mut pushed = Vec::new();
        for frame in &frames {
            assert!(frame.bytes().len() <= PUSH_FRAME_BYTES);
            let message = grapevine_util::codec::decode(&frame.bytes()[4..]).expect("a message");
            assert_eq!(*frame, Frame::encode(&message).expect("the message fits"));
            let Message::Push { records, .. } = message else {
                panic!("expected a push, got {message:?}");
            };
            pushed.extend(records);
        }
        assert!(frames.len() > 3);
        assert_eq!(pushed, records);
    }
}
