//! Sealed files: bundles that are encrypted and authenticated under a key from the cluster secret.
//!
//! The construction is STREAM (Hoang, Reyhanitabar, Rogaway and Vizár, 2015) over
//! ChaCha20-Poly1305. Each file has its own key, from the secret and a random salt, so the nonce
//! prefix is zero. A *block* is a length (4 bytes, big-endian) and that many bytes.
//!
//! | part | content |
//! |---|---|
//! | preamble | `GVSEALED`, the version, the fingerprint of the secret, the salt |
//! | blocks | the segments of the bundle |
//! | an empty block | the end of the segments |
//! | a block | the summary, not encrypted |
//! | a block | the last segment. It is empty, and authenticates the preamble and the summary |
//! | checksum | the BLAKE3 hash of everything before it |
//!
//! The summary and the checksum let a command without the secret check a download. They prove
//! nothing about the origin of the file.

use std::io::{self, Cursor, Read, Seek, SeekFrom};

use chacha20poly1305::{
    ChaCha20Poly1305,
    aead::{
        Payload,
        generic_array::GenericArray,
        stream::{DecryptorBE32, EncryptorBE32},
    },
};
use grapevine_model::PartitionSet;
use grapevine_secret::{Fingerprint, Key, SecretKeys};
use grapevine_util::codec::{self, CodecError};
use rand::RngExt as _;
use serde::{Deserialize, Serialize};

use super::{
    ImportStats,
    format::{BundleError, BundleReader, BundleWriter, MAGIC, check_version},
};

pub(super) const SEALED_MAGIC: &[u8; 8] = b"GVSEALED";
const VERSION: u8 = 2;

/// Maximum number of bytes of the bundle in one segment.
const SEGMENT_BYTES: usize = 64 * 1024;
/// Maximum number of bytes of a block: a segment with its authentication tag.
const MAX_BLOCK_BYTES: usize = SEGMENT_BYTES + 16;

/// The preamble of a sealed file.
#[derive(Clone, Debug)]
pub struct Seal {
    fingerprint: Fingerprint,
    salt: [u8; 32],
}

/// The part of a sealed file that can be read without the secret.
#[derive(Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) partitions: u64,
    pub(super) entities: u64,
    pub(super) listed: PartitionSet,
}

impl Seal {
    /// Reads the seal of `input`, and rewinds it. Returns `None` for a bundle without a seal.
    pub fn read(input: &mut (impl Read + Seek)) -> Result<Option<Self>, BundleError> {
        let seal = Self::take(&mut BundleReader::new(&mut *input))?;
        input.rewind()?;
        Ok(seal)
    }

    /// Returns the key of the file, if one of `secrets` has sealed it. The key opens no other file.
    #[must_use]
    pub fn key(&self, secrets: &[SecretKeys]) -> Option<Key> {
        let keys = secrets
            .iter()
            .find(|keys| keys.fingerprint == self.fingerprint);
        keys.map(|keys| keys.files.derive(&self.salt))
    }

    fn take(reader: &mut BundleReader<impl Read>) -> Result<Option<Self>, BundleError> {
        match &reader.array()? {
            SEALED_MAGIC => {}
            MAGIC => return Ok(None),
            _ => return Err(BundleError::NotABundle),
        }
        let [version] = reader.array()?;
        check_version(version, VERSION)?;
        Ok(Some(Self {
            fingerprint: Fingerprint::from_bytes(reader.array()?),
            salt: reader.array()?,
        }))
    }

    fn to_bytes(&self) -> Vec<u8> {
        let fingerprint = self.fingerprint.to_bytes();
        [&SEALED_MAGIC[..], &[VERSION], &fingerprint, &self.salt].concat()
    }
}

/// Seals a bundle piece by piece.
pub(super) struct Sealer {
    seal: Seal,
    writer: BundleWriter<Vec<u8>>,
    encryptor: EncryptorBE32<ChaCha20Poly1305>,
}

impl Sealer {
    pub(super) fn new(keys: &SecretKeys) -> Result<Self, BundleError> {
        let seal = Seal {
            fingerprint: keys.fingerprint,
            salt: rand::rng().random(),
        };
        let key = keys.files.derive(&seal.salt);
        let mut writer = BundleWriter::new(Vec::new());
        writer.put(&seal.to_bytes())?;
        Ok(Self {
            seal,
            writer,
            encryptor: EncryptorBE32::new(key.bytes().into(), &GenericArray::default()),
        })
    }

    /// Returns the next bytes of the file, which contain `piece`.
    pub(super) fn seal(&mut self, piece: &[u8]) -> Result<Vec<u8>, BundleError> {
        for segment in piece.chunks(SEGMENT_BYTES) {
            let sealed = self.encryptor.encrypt_next(segment);
            self.writer.block(&sealed.map_err(|_| too_long())?)?;
        }
        Ok(std::mem::take(self.writer.out()))
    }

    /// Returns the last bytes of the file.
    pub(super) fn finish(mut self, summary: &Summary) -> Result<Vec<u8>, BundleError> {
        let summary = codec::encode(summary)?;
        let aad = &[&self.seal.to_bytes()[..], &summary].concat();
        let last = self.encryptor.encrypt_last(Payload { msg: &[], aad });
        for block in [&[][..], &summary, &last.map_err(|_| too_long())?] {
            self.writer.block(block)?;
        }
        self.writer.finish()?;
        Ok(std::mem::take(self.writer.out()))
    }
}

fn too_long() -> CodecError {
    CodecError::Encode("the bundle has too many segments".to_owned())
}

fn broken() -> BundleError {
    BundleError::Damaged("its seal is not valid".to_owned())
}

/// Checks the checksum of a sealed file, and returns its summary. Needs no secret.
pub(super) fn verify_sealed(input: impl Read) -> Result<ImportStats, BundleError> {
    let mut reader = BundleReader::new(input);
    let seal = Seal::take(&mut reader)?.ok_or(BundleError::Unsealed)?;
    while !reader.block(MAX_BLOCK_BYTES)?.is_empty() {}
    let summary = reader.block(MAX_BLOCK_BYTES)?;
    reader.block(MAX_BLOCK_BYTES)?;
    reader.finish()?;
    let summary: Summary = codec::decode(&summary).map_err(|_| broken())?;
    Ok(ImportStats {
        partitions: summary.partitions,
        entities: summary.entities,
        listed: summary.listed.iter().collect(),
        sealed_with: Some(seal.fingerprint),
        ..ImportStats::default()
    })
}

/// The keys that may open a file.
#[derive(Clone, Debug, Default)]
pub struct FileKeys {
    /// The trusted secrets.
    pub secrets: Vec<SecretKeys>,
    /// The key of this file, from a secret that may be stolen or foreign.
    pub file_key: Option<Key>,
    /// True if a file without a seal is refused.
    pub needs_seal: bool,
}

/// The bundle in a file, with or without a seal. A sealed file yields only authenticated bytes, and
/// ends without an error only if it is complete. Of all seeks, it supports only rewinding.
pub struct BundleFile<R> {
    content: Content<R>,
    is_trusted: bool,
}

enum Content<R> {
    Plain(R),
    Sealed(Box<SealedReader<R>>),
}

impl<R: Read + Seek> BundleFile<R> {
    /// Opens `input` with one of `keys`.
    pub fn open(mut input: R, keys: &FileKeys) -> Result<Self, BundleError> {
        let Some(seal) = Seal::read(&mut input)? else {
            if keys.needs_seal {
                return Err(BundleError::Unsealed);
            }
            return Ok(Self {
                content: Content::Plain(input),
                is_trusted: true,
            });
        };
        let trusted = seal.key(&keys.secrets);
        let is_trusted = trusted.is_some();
        let key = trusted.or_else(|| keys.file_key.clone());
        let mut reader = SealedReader {
            key: key.ok_or(BundleError::OtherSecret(seal.fingerprint))?,
            seal,
            reader: BundleReader::new(input),
            decryptor: None,
            has_ended: false,
            segment: Cursor::default(),
        };
        reader.restart()?;
        Ok(Self {
            content: Content::Sealed(Box::new(reader)),
            is_trusted,
        })
    }

    /// Returns false if only [`FileKeys::file_key`] opens the file.
    pub const fn is_trusted(&self) -> bool {
        self.is_trusted
    }
}

impl<R: Read + Seek> Read for BundleFile<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.content {
            Content::Plain(input) => input.read(buffer),
            Content::Sealed(reader) => {
                reader.fill().map_err(io::Error::other)?;
                reader.segment.read(buffer)
            }
        }
    }
}

impl<R: Read + Seek> Seek for BundleFile<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        if to != SeekFrom::Start(0) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        match &mut self.content {
            Content::Plain(input) => input.rewind()?,
            Content::Sealed(reader) => reader.restart().map_err(io::Error::other)?,
        }
        Ok(0)
    }
}

struct SealedReader<R> {
    seal: Seal,
    key: Key,
    reader: BundleReader<R>,
    /// `None` after the last segment, and after an error.
    decryptor: Option<DecryptorBE32<ChaCha20Poly1305>>,
    has_ended: bool,
    segment: Cursor<Vec<u8>>,
}

impl<R: Read + Seek> SealedReader<R> {
    fn restart(&mut self) -> Result<(), BundleError> {
        self.reader.rewind()?;
        Seal::take(&mut self.reader)?;
        let nonce = GenericArray::default();
        self.decryptor = Some(DecryptorBE32::new(self.key.bytes().into(), &nonce));
        self.segment = Cursor::default();
        self.has_ended = false;
        Ok(())
    }

    /// Decrypts segments until there are unread bytes, or the file has ended.
    fn fill(&mut self) -> Result<(), BundleError> {
        while self.segment.position() == self.segment.get_ref().len() as u64 && !self.has_ended {
            let mut decryptor = self.decryptor.take().ok_or_else(broken)?;
            let block = self.reader.block(MAX_BLOCK_BYTES)?;
            if block.is_empty() {
                let summary = self.reader.block(MAX_BLOCK_BYTES)?;
                let aad = &[self.seal.to_bytes(), summary].concat();
                let msg = &self.reader.block(MAX_BLOCK_BYTES)?;
                let last = decryptor.decrypt_last(Payload { msg, aad });
                last.map_err(|_| broken())?;
                self.reader.finish()?;
                self.has_ended = true;
                break;
            }
            let segment = decryptor.decrypt_next(&block[..]).map_err(|_| broken())?;
            self.segment = Cursor::new(segment);
            self.decryptor = Some(decryptor);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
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
        let mut sealer = Sealer::new(&keys(1).secrets[0]).expect("memory");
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
}
