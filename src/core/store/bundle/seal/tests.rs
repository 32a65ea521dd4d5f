//! Tests of sealed and signed files.

use grapevine_secret::{Secret, Secrets};

use super::*;

const PREAMBLE_BYTES: usize = 45;
const PIECES: [&[u8]; 3] = [b"first piece", b"other piece", b"third piece"];

fn keys(secret: u8) -> FileKeys {
    let secrets = Secrets::new(vec![Secret::from_bytes([secret; 32])]);
    FileKeys {
        secrets: secrets.expect("one secret").keys(""),
        file_key: None,
        needs_seal: true,
    }
}

fn sealed(pieces: &[&[u8]]) -> Vec<u8> {
    write(Sealer::new(&keys(1).secrets[0]).expect("memory"), pieces)
}

fn write(mut sealer: Sealer, pieces: &[&[u8]]) -> Vec<u8> {
    let mut file = Vec::new();
    for piece in pieces {
        file.extend(sealer.seal(piece).expect("memory"));
    }
    let summary = Summary {
        partitions: 1,
        entities: 2,
        listed: PartitionSet::ALL,
    };
    [file, sealer.finish(&summary).expect("memory")].concat()
}

fn opened(file: &[u8], keys: &FileKeys) -> Result<Vec<u8>, BundleError> {
    let mut bytes = Vec::new();
    BundleFile::open(Cursor::new(file), keys)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Anyone can correct the checksum, so it must not be the only defence.
fn with_checksum(file: &[u8]) -> Vec<u8> {
    let content = &file[..file.len() - 32];
    [content, blake3::hash(content).as_bytes()].concat()
}

#[test]
fn a_sealed_file_hides_its_content_and_can_be_read_twice() {
    let long = vec![7; 3 * SEGMENT_BYTES + 1];
    let file = sealed(&[PIECES[0], &long]);
    assert!(
        !file
            .windows(8)
            .any(|window| window == b"first pi" || window == [7; 8])
    );
    assert_ne!(
        file[PREAMBLE_BYTES..70],
        sealed(&PIECES)[PREAMBLE_BYTES..70]
    );
    let mut reader = BundleFile::open(Cursor::new(&file), &keys(1)).expect("the key fits");
    for _ in 0..2 {
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes).expect("the seal is valid");
        assert_eq!(bytes, [PIECES[0], &long].concat());
        reader.rewind().expect("memory");
    }
    assert_eq!(verify_sealed(&file[..]).expect("complete").entities, 2);
}

#[test]
fn a_sealed_file_with_any_changed_missing_or_moved_part_is_refused() {
    let file = sealed(&PIECES);
    let keys = keys(1);
    assert_eq!(
        opened(&with_checksum(&file), &keys).ok(),
        Some(PIECES.concat())
    );
    for offset in 0..file.len() {
        let mut changed = file.clone();
        changed[offset] ^= 1;
        assert!(verify_sealed(&changed[..]).is_err(), "byte {offset}");
        assert!(opened(&file[..offset], &keys).is_err(), "end at {offset}");
        if offset < file.len() - 32 {
            changed = with_checksum(&changed);
        }
        assert!(opened(&changed, &keys).is_err(), "byte {offset}");
    }
    let block_bytes = 4 + PIECES[0].len() + 16;
    let (preamble, rest) = file.split_at(PREAMBLE_BYTES);
    let (blocks, end) = rest.split_at(3 * block_bytes);
    let blocks: Vec<&[u8]> = blocks.chunks(block_bytes).collect();
    for order in [&[0, 1][..], &[1, 0, 2], &[0, 1, 2, 2], &[]] {
        let blocks: Vec<&[u8]> = order.iter().map(|index| blocks[*index]).collect();
        let forged = with_checksum(&[preamble, &blocks.concat(), end].concat());
        let refused = opened(&forged, &keys);
        assert!(matches!(refused, Err(BundleError::Damaged(_))), "{order:?}");
    }
}

#[test]
fn the_key_of_a_file_opens_only_that_file_and_gives_no_trust() {
    let file = sealed(&PIECES);
    let refused = opened(&file, &keys(2));
    assert!(matches!(refused, Err(BundleError::OtherSecret(_))));
    let seal = Seal::read(&mut Cursor::new(&file)).expect("a seal");
    let keys = FileKeys {
        file_key: seal.and_then(|seal| seal.key(&keys(1).secrets)),
        ..keys(2)
    };
    assert_eq!(opened(&file, &keys).ok(), Some(PIECES.concat()));
    let reader = BundleFile::open(Cursor::new(&file), &keys).expect("the key fits");
    assert!(!reader.is_trusted());
    assert!(opened(&sealed(&PIECES), &keys).is_err());
    assert!(matches!(opened(MAGIC, &keys), Err(BundleError::Unsealed)));
}

fn sender_of(file: &[u8], recipient: &KeyPair) -> Result<PublicKey, BundleError> {
    let recipients = std::slice::from_ref(recipient);
    let (mut file, sender) = BundleFile::open_signed(Cursor::new(file), recipients)?;
    file.check_seal().map(|()| sender.key)
}

#[test]
fn only_its_recipient_opens_a_signed_file_and_not_even_its_key_can_change_it() {
    let [hub, leaf] = [KeyPair::random(), KeyPair::random()];
    let sealer = Sealer::signed(&hub, &leaf.public(), &[]).expect("memory");
    let seal = sealer.seal.clone();
    let file = write(sealer, &PIECES);
    assert_eq!(sender_of(&file, &leaf).ok(), Some(hub.public()));
    assert!(matches!(
        sender_of(&file, &hub),
        Err(BundleError::OtherRecipient)
    ));
    assert!(matches!(
        opened(&file, &keys(1)),
        Err(BundleError::LeafFile)
    ));

    let Seal::Envelope(message) = &seal else {
        panic!("the file has no envelope");
    };
    let (_, payload) = envelope::open(&leaf, message).expect("it is for the leaf");
    let key = Key::from_bytes(*payload.first_chunk().expect("a key"));
    let forge = |signer| {
        let sealer = Sealer::begin(seal.clone(), &key, signer).expect("memory");
        write(sealer, &[PIECES[1], PIECES[0], PIECES[2]])
    };
    // The preamble and the signature are those of the hub.
    let mut spliced = file.clone();
    let segments_end = seal.to_bytes().len() + 3 * (4 + PIECES[0].len() + 16);
    spliced[..segments_end].copy_from_slice(&forge(None)[..segments_end]);
    for forged in [
        forge(None),
        forge(Some(leaf.clone())),
        with_checksum(&spliced),
    ] {
        assert!(matches!(
            sender_of(&forged, &leaf),
            Err(BundleError::Forged)
        ));
    }
}
