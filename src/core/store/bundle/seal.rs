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
//!
//! A leaf has no secret, so files between a leaf and the hubs differ in two parts. The preamble is
//! `GVSIGNED`, the version, and a block with an [`envelope`], which has a random key for the file.
//! The last segment has the sender's signature of the hash of everything before it. So even a copy
//! of the recipient's key cannot forge a file, or put other data behind a real preamble.

use std::io::{self, Cursor, Read, Seek, SeekFrom};

use aead_stream::{DecryptorBE32, EncryptorBE32, StreamBE32};
use chacha20poly1305::{ChaCha20Poly1305, aead::Payload};
use grapevine_model::PartitionSet;
use grapevine_secret::{Fingerprint, Key, KeyPair, PublicKey, SecretKeys, envelope};
use grapevine_util::codec::{self, CodecError};
use rand::RngExt as _;
use serde::{Deserialize, Serialize};

use super::{
    ImportStats,
    format::{BundleError, BundleReader, BundleWriter, MAGIC, check_version},
};

type StreamNonce = aead_stream::Nonce<ChaCha20Poly1305, StreamBE32<ChaCha20Poly1305>>;

pub(super) const SEALED_MAGIC: &[u8; 8] = b"GVSEALED";
pub(super) const SIGNED_MAGIC: &[u8; 8] = b"GVSIGNED";
const VERSION: u8 = 2;

/// Maximum number of bytes of the bundle in one segment.
const SEGMENT_BYTES: usize = 64 * 1024;
/// Maximum number of bytes of a block: a segment with its authentication tag.
const MAX_BLOCK_BYTES: usize = SEGMENT_BYTES + 16;

/// The preamble of a sealed file.
#[derive(Clone, Debug)]
pub enum Seal {
    /// A cluster secret opens the file.
    Secret {
        /// Identifies that secret.
        fingerprint: Fingerprint,
        /// Gives the file its own key.
        salt: [u8; 32],
    },
    /// The key pair of one leaf opens the file, or that of the hubs.
    Envelope(Vec<u8>),
}

/// The origin of a signed file. It is proven only when the file was read to its end.
pub struct FileSender {
    /// The key of a leaf, or that of the hubs.
    pub key: PublicKey,
    /// The request to join, or its response. Only the layer above reads it.
    pub attachment: Vec<u8>,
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
        let Self::Secret { fingerprint, salt } = self else {
            return None;
        };
        let keys = secrets.iter().find(|keys| keys.fingerprint == *fingerprint);
        keys.map(|keys| keys.files.derive(salt))
    }

    const fn fingerprint(&self) -> Option<Fingerprint> {
        match self {
            Self::Secret { fingerprint, .. } => Some(*fingerprint),
            Self::Envelope(_) => None,
        }
    }

    fn take(reader: &mut BundleReader<impl Read>) -> Result<Option<Self>, BundleError> {
        let is_signed = match &reader.array()? {
            SEALED_MAGIC => false,
            SIGNED_MAGIC => true,
            MAGIC => return Ok(None),
            _ => return Err(BundleError::NotABundle),
        };
        let [version] = reader.array()?;
        check_version(version, VERSION..=VERSION)?;
        if is_signed {
            return Ok(Some(Self::Envelope(reader.block(MAX_BLOCK_BYTES)?)));
        }
        Ok(Some(Self::Secret {
            fingerprint: Fingerprint::from_bytes(reader.array()?),
            salt: reader.array()?,
        }))
    }

    fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Secret { fingerprint, salt } => {
                [&SEALED_MAGIC[..], &[VERSION], &fingerprint.to_bytes(), salt].concat()
            }
            Self::Envelope(message) => {
                let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
                [
                    &SIGNED_MAGIC[..],
                    &[VERSION],
                    &length.to_be_bytes(),
                    message,
                ]
                .concat()
            }
        }
    }
}

/// Seals a bundle piece by piece.
pub(super) struct Sealer {
    seal: Seal,
    signer: Option<KeyPair>,
    writer: BundleWriter<Vec<u8>>,
    encryptor: EncryptorBE32<ChaCha20Poly1305>,
}

impl Sealer {
    pub(super) fn new(keys: &SecretKeys) -> Result<Self, BundleError> {
        let salt: [u8; 32] = rand::rng().random();
        let fingerprint = keys.fingerprint;
        Self::begin(
            Seal::Secret { fingerprint, salt },
            &keys.files.derive(&salt),
            None,
        )
    }

    pub(super) fn signed(
        sender: &KeyPair,
        recipient: &PublicKey,
        attachment: &[u8],
    ) -> Result<Self, BundleError> {
        let key = Key::random();
        let payload = [&key.bytes()[..], attachment].concat();
        let message = envelope::seal(sender, recipient, &payload)
            .ok_or_else(|| CodecError::Encode("the attachment is too large".to_owned()))?;
        Self::begin(Seal::Envelope(message), &key, Some(sender.clone()))
    }

    fn begin(seal: Seal, key: &Key, signer: Option<KeyPair>) -> Result<Self, BundleError> {
        let mut writer = BundleWriter::new(Vec::new());
        writer.put(&seal.to_bytes())?;
        Ok(Self {
            seal,
            signer,
            writer,
            encryptor: EncryptorBE32::new(key.bytes().into(), &StreamNonce::default()),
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
        self.writer.block(&[])?;
        self.writer.block(&summary)?;
        let digest = self.writer.digest();
        let signature = self.signer.map(|signer| signer.sign(digest.as_bytes()));
        let msg = &signature.unwrap_or_default();
        let last = self.encryptor.encrypt_last(Payload { msg, aad });
        self.writer.block(&last.map_err(|_| too_long())?)?;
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
        sealed_with: seal.fingerprint(),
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

/// The bundle in a file, with or without a seal. A sealed file ends without an error only if it is
/// complete and authentic. Of all seeks, it supports only rewinding.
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
        let fingerprint = seal.fingerprint().ok_or(BundleError::LeafFile)?;
        let trusted = seal.key(&keys.secrets);
        let is_trusted = trusted.is_some();
        let key = trusted.or_else(|| keys.file_key.clone());
        let key = key.ok_or(BundleError::OtherSecret(fingerprint))?;
        let reader = SealedReader::new(input, seal, key, None)?;
        Ok(Self {
            content: Content::Sealed(Box::new(reader)),
            is_trusted,
        })
    }

    /// Opens a signed file that is for one of `recipients`. Anybody can make such a file, so the
    /// caller must check its sender.
    pub fn open_signed(
        mut input: R,
        recipients: &[KeyPair],
    ) -> Result<(Self, FileSender), BundleError> {
        let Seal::Envelope(message) = Seal::read(&mut input)?.ok_or(BundleError::Unsealed)? else {
            return Err(BundleError::OtherRecipient);
        };
        let content = recipients
            .iter()
            .find_map(|recipient| envelope::open(recipient, &message));
        let Some((sender, payload)) = content else {
            // A damaged envelope looks like that of another node.
            verify_sealed(input)?;
            return Err(BundleError::OtherRecipient);
        };
        let (key, attachment) = payload.split_first_chunk().ok_or_else(broken)?;
        let seal = Seal::Envelope(message);
        let reader = SealedReader::new(input, seal, Key::from_bytes(*key), Some(sender))?;
        let file = Self {
            content: Content::Sealed(Box::new(reader)),
            is_trusted: true,
        };
        let sender = FileSender {
            key: sender,
            attachment: attachment.to_vec(),
        };
        Ok((file, sender))
    }

    /// Reads the file to its end, which checks its seal, and rewinds it.
    pub fn check_seal(&mut self) -> Result<(), BundleError> {
        io::copy(self, &mut io::sink())?;
        Ok(self.rewind()?)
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
    signer: Option<PublicKey>,
    reader: BundleReader<R>,
    /// `None` after the last segment, and after an error.
    decryptor: Option<DecryptorBE32<ChaCha20Poly1305>>,
    has_ended: bool,
    segment: Cursor<Vec<u8>>,
}

impl<R: Read + Seek> SealedReader<R> {
    fn new(input: R, seal: Seal, key: Key, signer: Option<PublicKey>) -> Result<Self, BundleError> {
        let mut reader = Self {
            seal,
            key,
            signer,
            reader: BundleReader::new(input),
            decryptor: None,
            has_ended: false,
            segment: Cursor::default(),
        };
        reader.restart()?;
        Ok(reader)
    }

    fn restart(&mut self) -> Result<(), BundleError> {
        self.reader.rewind()?;
        Seal::take(&mut self.reader)?;
        let nonce = StreamNonce::default();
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
                let digest = self.reader.digest();
                let msg = &self.reader.block(MAX_BLOCK_BYTES)?;
                let last = decryptor.decrypt_last(Payload { msg, aad });
                let signature = last.map_err(|_| broken())?;
                if let Some(signer) = self.signer
                    && !signer.verify(digest.as_bytes(), &signature)
                {
                    return Err(BundleError::Forged);
                }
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
mod tests;
