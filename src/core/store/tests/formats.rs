//! The stored bytes of each format. A change here makes every existing data directory unreadable.

use grapevine_crdt::raw::{
    CausalContext, Cell, Deadline, Dot, Entity, FieldCell, FieldKey, OrMapView, Rank, ReplicaId,
    Seq, Timestamp, Value,
};
use grapevine_model::{Claim, EntityCells, Op};

use super::fixture::{TestResult, kv};
use crate::{
    StoredEntity, WalEntry, entity_hash,
    files::{
        data::Mark,
        wal::format::{Record, encode_record},
    },
    row_format,
};

fn hex(bytes: &[u8]) -> String {
    use core::fmt::Write;
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a string never fails");
        text
    })
}

fn unhex(text: &str) -> Vec<u8> {
    let byte = |start| u8::from_str_radix(&text[start..start + 2], 16).expect("it is hexadecimal");
    (0..text.len()).step_by(2).map(byte).collect()
}

fn dot() -> Dot {
    Dot::new(ReplicaId::from_bytes([0xA1; 16]), Seq::new(300))
}

fn cell() -> FieldCell {
    FieldCell {
        field: FieldKey::Register("v".into()),
        cell: Cell {
            rank: Rank::new(0x0102_0304),
            dot: dot(),
            seen: CausalContext::default(),
            value: Value::Bytes(vec![0xEE, 0xFF]),
        },
    }
}

#[test]
fn the_stored_bytes_of_an_entity_stay_the_same() -> TestResult {
    let mut entity = Entity::default();
    entity.merge_cell(cell());
    let hash = entity_hash(&kv("k"), &entity)?;
    assert_eq!(format!("{hash:032x}"), "6d442c21ce3704889e3145d6ba51c1e0");
    let (stored, _) = StoredEntity::new(&kv("k"), &entity, None)?;
    let row = "036d442c21ce3704889e3145d6ba51c1e0350206761900a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1ac02888c901002eeff";
    assert_eq!(hex(&stored.encode()?), row);
    let plain = "016d442c21ce3704889e3145d6ba51c1e00001000176fc0403020110a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c01000102eeff00";
    for row in [row, plain] {
        assert_eq!(row_format::decode_entity(&unhex(row))?.entity, entity);
    }
    assert_eq!(
        hex(&row_format::entity_key(kv("k").partition(), &kv("k"))),
        "d3036b"
    );
    Ok(())
}

#[test]
fn the_stored_bytes_of_the_log_stay_the_same() {
    assert_eq!(
        hex(&row_format::log_key(kv("k").partition(), dot())),
        "d3a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1000000000000012c"
    );
    assert_eq!(hex(&row_format::log_value(&kv("k"))), "01036b");
}

#[test]
fn the_stored_bytes_of_a_commit_stay_the_same() -> TestResult {
    let commit = WalEntry {
        number: 7,
        clock: Timestamp::from_u64(0x0102_0304_0506),
        ops: vec![Op {
            partition: kv("k").partition(),
            entities: vec![EntityCells {
                id: kv("k"),
                fence: None,
                cells: vec![cell()],
            }],
            claim: Claim::Advance {
                replica: dot().replica,
                after: Seq::new(299),
                upto: dot().seq,
                needs: CausalContext::default(),
            },
        }],
    };
    let mut record = Vec::new();
    encode_record(&mut record, &[0xB2; 16], &commit, 1)?;
    let shared = "b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b200000000000000070000008400000000000000000000000000000001b7ad9730481a0fcba2a8e138f2e8287aff07fd060504030201000001d3010300016b0206761900a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1ac02888c901002eeff0110a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2b01fb2c01";
    assert_eq!(hex(&record), shared);
    let plain = "b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b200000000000000070000008700000000000000000000000000000001a6bd356a54f1c2e624238f324c9334db07fd060504030201000001d30103016b0001000176fc0403020110a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c01000102eeff0110a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2b01fb2c01";
    for record in [shared, plain] {
        let record = Record::verify(unhex(record)).ok_or("the record is damaged")?;
        assert_eq!(record.decode()?, commit);
    }
    Ok(())
}

#[test]
fn the_stored_bytes_of_the_mark_stay_the_same() -> TestResult {
    let mark = Mark {
        number: 7,
        chain: 0x0102,
        clock: Timestamp::from_u64(0x0102_0304_0506),
    };
    assert_eq!(
        hex(&grapevine_util::codec::encode_versioned(1, &mark)?),
        "0107fb0201fd0605040302010000"
    );
    Ok(())
}

#[test]
fn the_stored_bytes_of_a_value_a_slot_and_a_lifetime_stay_the_same() -> TestResult {
    let mut entity = Entity::default();
    let time = Timestamp::from_u64(9);
    let cells = OrMapView::new(&entity)
        .write(dot(), time, 0)
        .set("v", vec![0xEE])
        .add("n", -2)
        .finish();
    entity.merge_under(None, cells);
    let cells = OrMapView::new(&entity)
        .write(dot(), time, 0)
        .expire(Deadline::At(7))
        .finish();
    entity.merge_under(None, cells);
    let plain = "01000000000000000000000000000000000003010e2b6e6131613161316131613161310910a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c01000301a1a1a1a1a1a1fb2c01000001fb2c01fb2c0103090109a1a1a1a1a1a10001023d760910a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c010003000109a1a1a1a1a1a101ee0001096c69666574696d65730910a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c010003020109a1a1a1a1a1a110a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c0100070110a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c010000";
    let compressed = "0200000000000000000000000000000000c6000000860003010e2b6e613102003b0910a1010062fb2c010003011500f201fb2c01000001fb2c01fb2c010309010916005f0001023d7639000414002500ef01ee0001096c69666574696d65732e000414022e000f8600022d0701170050fb2c010000";
    let shared = "0300000000000000000000000000000000d706392b6e6131613161316131613161311e00a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1ac02120301a1a1a1a1a1a1fb2c01000001fb2c01fb2c0103090109a1a1a1a1a1a1093d76430200a1a1a1a1a1a101ee256c69666574696d65730603020109a1a1a1a1a1a110a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c0100070110a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1fb2c0100";
    assert_eq!(
        hex(&row_format::decode_entity(&unhex(plain))?.encode()?),
        shared
    );
    for row in [plain, compressed, shared] {
        assert_eq!(row_format::decode_entity(&unhex(row))?.entity, entity);
    }
    assert_eq!(hex(&grapevine_util::codec::encode(&entity)?), plain[34..]);
    Ok(())
}
