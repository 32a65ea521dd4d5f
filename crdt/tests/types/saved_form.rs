//! Saved documents stay readable. A change of the golden files needs a new format name.

use grapevine_crdt::{Document, Replica};
use proptest::{prelude::*, sample::Index};

use crate::{encode, laws::three_copies, sample::Folder};

/// Has each type, a conflict, tombstones, a reset with a concurrent count, and a compaction.
const GOLDEN_BINCODE: &[u8] = include_bytes!("golden/1.bincode");
const GOLDEN_JSON: &str = include_str!("golden/1.json");

fn decode(bytes: &[u8]) -> Option<Document<Folder>> {
    let config = bincode::config::standard().with_limit::<{ 1 << 20 }>();
    let (document, _) = bincode::serde::decode_from_slice(bytes, config).ok()?;
    Some(document)
}

#[test]
fn the_golden_document_is_read_and_written_unchanged() {
    let document = decode(GOLDEN_BINCODE).expect("the golden bytes are a document");
    assert_eq!((document.visits.value(), document.balance.value()), (5, -2));
    assert_eq!(document.name.get(), Some(&2));
    assert!(document.name.conflicts().eq(&[1]));
    assert!(document.settings.iter().eq([(&true, &7)]));
    assert!(document.children[&true].tags.iter().eq(&[false, true]));
    assert_eq!(encode(&document), GOLDEN_BINCODE);
    assert_eq!(
        serde_json::to_string(&document).expect("JSON"),
        GOLDEN_JSON.trim_end()
    );
}

#[test]
fn another_format_is_refused_by_its_name() {
    let result = serde_json::from_str::<Document<Folder>>(r#"["crdt/2", "anything"]"#);
    let error = result.expect_err("the format is unknown").to_string();
    assert!(error.contains(r#"has the format "crdt/2""#), "{error}");
}

proptest! {
    #[test]
    fn a_document_is_the_same_after_json_cbor_and_bincode([document, _, _] in three_copies()) {
        let mut cbor = Vec::new();
        ciborium::into_writer(&document, &mut cbor)?;
        let bytes = encode(&document);
        for loaded in [
            decode(&bytes).expect("it was just encoded"),
            ciborium::from_reader(cbor.as_slice())?,
            serde_json::from_value(serde_json::to_value(&document)?)?,
        ] {
            prop_assert_eq!(&encode(&loaded), &bytes);
            prop_assert_eq!(&loaded, &document);
        }
    }

    #[test]
    fn a_damaged_document_causes_no_panic(
        [document, mut other, _] in three_copies(),
        index in any::<Index>(),
        byte in any::<u8>(),
    ) {
        let mut bytes = encode(&document);
        *index.get_mut(&mut bytes) = byte;
        if let Some(mut damaged) = decode(&bytes) {
            other.merge(&damaged);
            damaged.merge(&other);
            damaged.edit(&mut Replica::new(|| 1), grapevine_crdt::Crdt::clear);
            damaged.compact([])?;
        }
    }
}
