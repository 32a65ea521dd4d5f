//! The file format of a bundle: a magic number, a version, sections, and a checksum.
//!
//! A section is a length (4 bytes, big-endian, at most [`MAX_SECTION_BYTES`]) and a [`Section`]
//! encoded with [`codec`](grapevine_util::codec). The first is [`Section::Header`]. Then follow,
//! for each partition in order, a [`Section::Partition`] and its [`Section::Page`]s.
//! [`Section::End`] is the last. The checksum is the BLAKE3 hash of everything before it.

use std::{
    io::{self, ErrorKind, Read, Seek, Write},
    ops::RangeInclusive,
};

use grapevine_crdt::raw::{Timestamp, VersionVector};
use grapevine_model::{
    EntityCells, EntityId, Frontier, Invalid, PartitionId, PartitionSet, cell_codec::messages,
};
use grapevine_secret::Fingerprint;
use grapevine_util::{
    advice,
    codec::{self, CodecError},
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::head_compression::HeadCompression;
use crate::StoreError;

pub(super) const MAGIC: &[u8; 8] = b"GVBUNDLE";

/// The version of the format.
pub(crate) const BUNDLE_VERSION: u8 = 13;

/// The version of 0.5.0 to 0.7.0. The later ones only add: masks that erase in 12, and in 13
/// the last deadline of a counter, and pages whose cells share their stamps.
const OLDEST_VERSION: u8 = 11;

/// Maximum number of bytes of a section without its length: 112 MiB, as for a frame between peers.
/// One entity must fit, because it is never split.
pub const MAX_SECTION_BYTES: usize = 112 * 1024 * 1024;

const CHECKSUM_BYTES: usize = 32;

/// The origin of a bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleHeader {
    /// The cluster. Nodes of other clusters refuse the bundle.
    pub cluster: String,
    /// The name of the node that wrote it.
    pub node: String,
    /// The id of that node's store. It stays the same through all incarnations.
    pub store: Uuid,
    /// The time at which the bundle was begun, by that node's clock, in milliseconds since
    /// 1970-01-01T00:00:00Z.
    pub unix_ms: u64,
    /// True if it has everything of that node. [`Export`](super::Export) sets it.
    pub is_full: bool,
    /// The partitions that the node has. One without a section is empty, or has nothing new.
    /// [`Export`](super::Export) sets them.
    pub partitions: PartitionSet,
    /// That node's knowledge of the members. Only the layer above reads it.
    pub membership: Vec<u8>,
}

/// One part of a bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Section {
    Header(BundleHeader),
    Partition(PartitionHead),
    /// A page up to version 12, in the plain encoding.
    PlainPage(Vec<EntityCells>),
    End {
        partitions: u64,
        entities: u64,
    },
    /// The pages of this partition lack an entity, because it is damaged in the store.
    Omitted(EntityId),
    Page(#[serde(with = "messages::entities")] Vec<EntityCells>),
}

/// The reason why a bundle cannot be written or imported. Unless a variant says otherwise, nothing
/// was changed.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// The file cannot be read or written.
    #[error("cannot read or write the bundle: {0}")]
    Io(io::Error),
    /// The file does not begin like a bundle.
    #[error("this file is not a bundle")]
    NotABundle,
    /// The bundle or its seal has a format that this version no longer reads.
    #[error(
        "this file was written by an older version of Grapevine. To move the data, run `restore` \
         (or `bundle import`) and `dump` of the old program, and then `load` of this one"
    )]
    OlderVersion,
    /// The bundle or its seal has a format that this version does not know.
    #[error("this file was written by a newer version of Grapevine; upgrade this program")]
    NewerVersion,
    /// The file has no seal, but the cluster has a secret.
    #[error(
        "the file is not sealed with a cluster secret, so anyone could have changed it; \
         `grapevine bundle import --foreign` takes its data without its tokens and members"
    )]
    Unsealed,
    /// The file is sealed with the secret that has this fingerprint, which is not available.
    #[error(
        "the file is sealed with the cluster secret {0}, which is not available here; \
         name a file with that secret with --secret-file"
    )]
    OtherSecret(Fingerprint),
    /// The file is from or for a leaf, and is not used as such.
    #[error(
        "this file travels between a leaf and the hubs, and is no backup; only \
         `grapevine bundle import` without --foreign reads it"
    )]
    LeafFile,
    /// No key of this node opens the envelope of the file.
    #[error(
        "the file was made for another node or cluster; only hubs read the files of a leaf, and a \
         leaf needs one from `grapevine bundle export --for NAME` on a hub"
    )]
    OtherRecipient,
    /// The sender of the file is no hub of this leaf, or poses as another node.
    #[error("the file is forged: its key does not belong to the node that it claims to come from")]
    Forged,
    /// The file or this node has only the scope of a leaf.
    #[error(
        "a leaf with a scope has only a part of the data, so it exchanges files only with hubs \
         that know its scope"
    )]
    Scoped,
    /// This node would have to rejoin from a file that no current secret has sealed.
    #[error(
        "the file would replace data of this node, but no current cluster secret has sealed it; \
         export again, or use --foreign to take only what is missing here"
    )]
    Untrusted,
    /// The file ends too early.
    #[error("the bundle is incomplete; copy the file again")]
    CutOff,
    /// The content was changed after writing.
    #[error("the bundle is damaged: {0}")]
    Damaged(String),
    /// The bundle has impossible content.
    #[error("the bundle has impossible content: {0}")]
    Impossible(#[from] Invalid),
    /// The bundle comes from another cluster.
    #[error("the bundle comes from the cluster {theirs}, but this node belongs to {ours}")]
    Foreign {
        /// The cluster of the bundle.
        theirs: String,
        /// The cluster of this node.
        ours: String,
    },
    /// The clock of the node that wrote the bundle is too far ahead.
    #[error(
        "the clock of the node that wrote the bundle is {ahead_ms} ms ahead of this node's clock; \
         correct the clock that is wrong. If that node has written with a wrong clock, {}",
        advice::clock_lead(*.excess_ms)
    )]
    Clock {
        /// How far it is ahead, in milliseconds.
        ahead_ms: u64,
        /// How much of that is beyond the limit.
        excess_ms: u64,
    },
    /// The bundle needs writes that this node does not have.
    #[error(
        "the bundle needs {missing} writes that this node does not have; import the earlier bundles first, \
         or export again with the token of this node"
    )]
    Base {
        /// How many writes are missing.
        missing: u64,
    },
    /// The bundle does not contain everything.
    #[error(
        "this bundle has only a part of the data; restore from a backup, or from a bundle that was exported without a token"
    )]
    Partial,
    /// This node has to rejoin a partition, and the bundle has only a part of it. If this is found
    /// while the bundle is applied, the partitions before this one are imported.
    #[error(
        "in partition {partition}, the other node has garbage-collected deletions that this node has not seen; \
         export again without a token, or with the token of this node"
    )]
    Frontier {
        /// The partition that this node has to rejoin, which needs its whole state.
        partition: PartitionId,
    },
    /// This node has to rejoin a partition, and would take omitted entities for deleted ones.
    #[error(
        "this node has to rejoin partition {partition}, but the node that wrote the bundle has damaged entities there; \
         export on another node, or after their repair"
    )]
    Omission {
        /// The partition in which the bundle leaves out damaged entities.
        partition: PartitionId,
    },
    /// A partition is too large to be rejoined. The partitions before this one are imported.
    #[error("cannot rejoin partition {partition}: it is too large")]
    TooLarge {
        /// The partition at which the import stopped.
        partition: PartitionId,
    },
    /// This node was evicted, and cannot rejoin from this bundle. If this is found while the bundle
    /// is applied, the partitions before this one are imported.
    #[error(
        "this node was evicted from the cluster; to rejoin, it needs a full bundle: \
         export a new one without a token on a hub that is not evicted, and import it here"
    )]
    ReaderEvicted,
    /// The node that wrote the bundle was evicted, and has not rejoined yet. If this is found while
    /// the bundle is applied, the partitions before this one are imported.
    #[error(
        "the node that wrote the bundle was evicted from the cluster, and has to rejoin first: \
         export a bundle here without a token, import it there, and then export there without a \
         token"
    )]
    WriterEvicted,
    /// Some data cannot be encoded.
    #[error("{0}")]
    Codec(#[from] CodecError),
    /// The store failed. If this happens while the bundle is applied, the applied part stays;
    /// import the bundle again.
    #[error("{0}")]
    Store(#[from] StoreError),
}

impl From<io::Error> for BundleError {
    /// The reader of a sealed file wraps its own errors.
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(Self::Io)
    }
}

pub(super) fn damaged(why: &str) -> BundleError {
    BundleError::Damaged(why.to_owned())
}

pub(super) fn check_version(found: u8, supported: RangeInclusive<u8>) -> Result<(), BundleError> {
    if found < *supported.start() {
        Err(BundleError::OlderVersion)
    } else if found > *supported.end() {
        Err(BundleError::NewerVersion)
    } else {
        Ok(())
    }
}

/// Writes a bundle.
pub(super) struct BundleWriter<W> {
    out: W,
    hasher: blake3::Hasher,
    heads: HeadCompression,
}

impl<W: Write> BundleWriter<W> {
    pub(super) fn new(out: W) -> Self {
        let hasher = blake3::Hasher::new();
        Self {
            out,
            hasher,
            heads: HeadCompression::default(),
        }
    }

    pub(super) fn begin(out: W, header: BundleHeader) -> Result<Self, BundleError> {
        let mut writer = Self::new(out);
        writer.put(MAGIC)?;
        writer.put(&[BUNDLE_VERSION])?;
        writer.section(&Section::Header(header))?;
        Ok(writer)
    }

    pub(super) fn section(&mut self, section: &Section) -> Result<(), BundleError> {
        let mut bytes = codec::encode(section)?;
        if matches!(section, Section::Partition(_)) {
            bytes = self.heads.compress(bytes)?;
        }
        self.block(&bytes)
    }

    /// Writes a length and `bytes`.
    pub(super) fn block(&mut self, bytes: &[u8]) -> Result<(), BundleError> {
        let length = u32::try_from(bytes.len()).ok();
        let length = length.filter(|_| bytes.len() <= MAX_SECTION_BYTES);
        let length = length.ok_or_else(|| {
            CodecError::Encode(format!("a section of {} bytes is too large", bytes.len()))
        })?;
        self.put(&length.to_be_bytes())?;
        self.put(bytes)
    }

    /// Writes the checksum, which ends the bundle.
    pub(super) fn finish(&mut self) -> Result<(), BundleError> {
        self.out.write_all(self.hasher.finalize().as_bytes())?;
        self.out.flush()?;
        Ok(())
    }

    /// Returns the hash of all bytes so far.
    pub(super) fn digest(&self) -> blake3::Hash {
        self.hasher.finalize()
    }

    /// Returns the output.
    pub(super) const fn out(&mut self) -> &mut W {
        &mut self.out
    }

    pub(super) fn put(&mut self, bytes: &[u8]) -> Result<(), BundleError> {
        self.hasher.update(bytes);
        self.out.write_all(bytes)?;
        Ok(())
    }
}

/// Reads a bundle, section by section.
pub(super) struct BundleReader<R> {
    input: R,
    hasher: blake3::Hasher,
    heads: HeadCompression,
}

impl<R: Read> BundleReader<R> {
    pub(super) fn new(input: R) -> Self {
        let hasher = blake3::Hasher::new();
        Self {
            input,
            hasher,
            heads: HeadCompression::default(),
        }
    }

    pub(super) fn begin(input: R) -> Result<(Self, BundleHeader), BundleError> {
        let mut reader = Self::new(input);
        if reader.take(MAGIC.len())? != MAGIC {
            return Err(BundleError::NotABundle);
        }
        check_version(reader.take(1)?[0], OLDEST_VERSION..=BUNDLE_VERSION)?;
        let Section::Header(header) = reader.section()? else {
            return Err(damaged("it has no header"));
        };
        Ok((reader, header))
    }

    pub(super) fn section(&mut self) -> Result<Section, BundleError> {
        let bytes = self.block(MAX_SECTION_BYTES)?;
        let bytes = self
            .heads
            .decompress(bytes)
            .map_err(|error| damaged(&error.to_string()))?;
        codec::decode(&bytes).map_err(|error| BundleError::Damaged(error.to_string()))
    }

    /// Reads a length and that many bytes.
    pub(super) fn block(&mut self, max_bytes: usize) -> Result<Vec<u8>, BundleError> {
        let length = usize::try_from(u32::from_be_bytes(self.array()?)).unwrap_or(usize::MAX);
        if length > max_bytes {
            return Err(damaged("a section is too large"));
        }
        self.take(length)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], BundleError> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    /// Returns the hash of all bytes so far.
    pub(super) fn digest(&self) -> blake3::Hash {
        self.hasher.finalize()
    }

    pub(super) fn rewind(&mut self) -> io::Result<()>
    where
        R: Seek,
    {
        self.hasher.reset();
        self.heads = HeadCompression::default();
        self.input.rewind()
    }

    /// Reads the checksum after the last section, and checks that nothing follows.
    pub(super) fn finish(&mut self) -> Result<(), BundleError> {
        let expected = self.hasher.finalize();
        if self.take(CHECKSUM_BYTES)? != expected.as_bytes() {
            return Err(damaged("the checksum is wrong"));
        }
        if self.input.read(&mut [0])? > 0 {
            return Err(damaged("there is data after its end"));
        }
        Ok(())
    }

    /// Reads `count` bytes. The buffer grows only as data arrives, so a wrong length cannot reserve
    /// memory.
    fn take(&mut self, count: usize) -> Result<Vec<u8>, BundleError> {
        let mut bytes = Vec::new();
        let limit = u64::try_from(count).unwrap_or(u64::MAX);
        let read = self.input.by_ref().take(limit).read_to_end(&mut bytes);
        match read {
            Ok(read) if read == count => {}
            Ok(_) => return Err(BundleError::CutOff),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                return Err(BundleError::CutOff);
            }
            Err(error) => return Err(error.into()),
        }
        self.hasher.update(&bytes);
        Ok(bytes)
    }
}

/// Describes the pages that follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionHead {
    /// The partition that the pages belong to. The vectors below cover only this partition.
    pub partition: PartitionId,
    /// The writes that the importing node must already have.
    pub base: VersionVector,
    /// The writes that it has after the import.
    pub vector: VersionVector,
    /// The GC frontier of the node that wrote the bundle.
    pub frontier: Frontier,
    /// The clock of that node. No time in the pages is later.
    pub clock: Timestamp,
}

#[cfg(test)]
mod tests {
    use core::fmt::Write as _;

    use grapevine_crdt::raw::{
        CausalContext, Cell, Dot, FieldCell, FieldKey, Rank, ReplicaId, Seq, Timestamp, Value,
        VersionVector,
    };
    use grapevine_model::{Collection, EntityId, Frontier};

    use super::*;

    const GOLDEN: &str = "475642554e444c450d000000450005666c656574047368697010080808080808080808080808080808080501fdfffffffffffffffffdfffffffffffffffffdfffffffffffffffffdffffffffffffffff01090000001d01bb00011007070707070707070707070707070707010000fc000005000000002405220103000161021676616c75651900070707070707070707070707070707070106017800000003030101b5c9b39021e631c63ab3e5d4e5326f5d9640e9dbaf997edff0732454a09fb0b0";
    const GOLDEN_12: &str = "475642554e444c450c000000450005666c656574047368697010080808080808080808080808080808080501fdfffffffffffffffffdfffffffffffffffffdfffffffffffffffffdffffffffffffffff01090000001d01bb00011007070707070707070707070707070707010000fc000005000000002502010301610001000576616c75650310070707070707070707070707070707070100010178000000030301015008287eea60c6501b4ae9acb9e11e15ae1d81a34d77db0240091c7a65dcd811";

    fn sections() -> Vec<Section> {
        let replica = ReplicaId::from_bytes([7; 16]);
        let id = EntityId::new(Collection::Kv, "a").expect("a valid key");
        let head = PartitionHead {
            partition: id.partition(),
            base: VersionVector::default(),
            vector: [(replica, Seq::new(1))].into_iter().collect(),
            frontier: Frontier::default(),
            clock: Timestamp::from_unix_ms(5),
        };
        let cell = Cell {
            rank: Rank::new(3),
            dot: Dot::new(replica, Seq::new(1)),
            seen: CausalContext::default(),
            value: Value::Bytes(b"x".to_vec()),
        };
        let field = FieldKey::Register("value".into());
        let cells = vec![FieldCell { field, cell }];
        vec![
            Section::Partition(head),
            Section::Page(vec![EntityCells {
                id,
                fence: None,
                cells,
            }]),
            Section::End {
                partitions: 1,
                entities: 1,
            },
        ]
    }

    fn header() -> BundleHeader {
        BundleHeader {
            cluster: "fleet".to_owned(),
            node: "ship".to_owned(),
            store: Uuid::from_bytes([8; 16]),
            unix_ms: 5,
            is_full: true,
            partitions: PartitionSet::ALL,
            membership: vec![9],
        }
    }

    fn bundle() -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = BundleWriter::begin(&mut bytes, header()).expect("memory");
        for section in sections() {
            writer.section(&section).expect("memory");
        }
        writer.finish().expect("memory");
        bytes
    }

    fn read(bytes: &[u8]) -> Result<Vec<Section>, BundleError> {
        let (mut reader, _) = BundleReader::begin(bytes)?;
        let mut sections = Vec::new();
        for _ in 0..3 {
            sections.push(reader.section()?);
        }
        reader.finish()?;
        Ok(sections)
    }

    #[test]
    fn the_bytes_of_a_bundle_never_change() {
        let bytes = bundle();
        let hex = bytes.iter().fold(String::new(), |mut hex, byte| {
            write!(hex, "{byte:02x}").expect("writing to a string cannot fail");
            hex
        });
        assert_eq!(hex, GOLDEN);
        assert_eq!(read(&bytes).expect("the bundle is valid"), sections());
    }

    #[test]
    fn a_page_of_an_earlier_version_has_the_same_cells() -> Result<(), Box<dyn std::error::Error>> {
        let byte = |start| u8::from_str_radix(&GOLDEN_12[start..start + 2], 16);
        let bytes = (0..GOLDEN_12.len()).step_by(2).map(byte);
        let mut expected = sections();
        if let Section::Page(entities) = &expected[1] {
            expected[1] = Section::PlainPage(entities.clone());
        }
        assert_eq!(read(&bytes.collect::<Result<Vec<_>, _>>()?)?, expected);
        Ok(())
    }

    #[test]
    fn a_replica_takes_few_bytes_in_each_further_vector() -> Result<(), BundleError> {
        let replicas =
            (0..1_000_u32).map(|start| grapevine_model::short_hash(&start.to_be_bytes()));
        // Each partition has a random half of the replicas.
        let heads = (0..40).map(|number| {
            let ids = replicas.clone().filter(|id| (id >> number) & 1 == 1);
            Section::Partition(PartitionHead {
                partition: PartitionId::new(number),
                base: VersionVector::default(),
                vector: ids
                    .map(|id| (ReplicaId::from_bytes(id.to_be_bytes()), Seq::new(1)))
                    .collect(),
                frontier: Frontier::default(),
                clock: Timestamp::ZERO,
            })
        });
        let mut bytes = Vec::new();
        let mut writer = BundleWriter::begin(&mut bytes, header())?;
        heads.clone().try_for_each(|head| writer.section(&head))?;
        assert!(bytes.len() < 40 * 500 * 4, "{} bytes", bytes.len());
        let (mut reader, _) = BundleReader::begin(&*bytes)?;
        for head in heads {
            assert_eq!(reader.section()?, head);
        }
        Ok(())
    }

    #[test]
    fn a_bundle_with_any_damaged_or_missing_byte_is_refused() {
        let bytes = bundle();
        for offset in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[offset] ^= 0x10;
            assert!(read(&damaged).is_err(), "byte {offset}");
            assert!(read(&bytes[..offset]).is_err(), "cut off at {offset}");
        }
        let longer = [&bytes[..], b"x"].concat();
        assert!(matches!(read(&longer), Err(BundleError::Damaged(_))));
        assert!(matches!(read(b"GVBUNDL?"), Err(BundleError::NotABundle)));
        assert!(matches!(
            read(b"GVBUNDLE\x0a"),
            Err(BundleError::OlderVersion)
        ));
        assert!(matches!(
            read(b"GVBUNDLE\xff"),
            Err(BundleError::NewerVersion)
        ));
        assert!(matches!(
            read(b"GVBUNDLE\x0b\xff\xff\xff\xff"),
            Err(BundleError::Damaged(_))
        ));
    }
}
