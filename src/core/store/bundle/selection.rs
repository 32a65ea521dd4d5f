//! Reads selected entities of a backup in chunks, for a recovery.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Read, Seek, Write},
};

use grapevine_crdt::raw::{FieldCell, Timestamp, VersionVector};
use grapevine_model::{EntityCells, Frontier, PartitionId, RecoveryFilter, set::SetKey};

use super::{
    format::{BundleError, BundleHeader, BundleWriter, PartitionHead, Section},
    import::walk_backup,
};

/// Maximum number of entities of a chunk.
const MAX_CHUNK_ENTITIES: usize = 1_000;
/// The size of the values of a chunk, in bytes. The entity that reaches it is the last.
const CHUNK_BYTES: usize = 4 * 1_024 * 1_024;

/// A backup that was checked to its end, and the entities to take from it.
#[derive(Debug)]
pub struct Selection<R> {
    input: R,
    filter: RecoveryFilter,
    header: BundleHeader,
    /// The number of selected entities in each pass.
    counts: [u64; RecoveryFilter::PASSES],
    /// The cells with the deadlines of the selected sets.
    lifetimes: BTreeMap<SetKey, Vec<FieldCell>>,
}

impl<R: Read + Seek> Selection<R> {
    /// Checks the backup `input`, and counts the entities that `filter` selects. Blocks.
    pub fn new(mut input: R, filter: RecoveryFilter) -> Result<Self, BundleError> {
        let mut counts = [0; RecoveryFilter::PASSES];
        let mut lifetimes = BTreeMap::new();
        let header = each_entity(&mut input, &filter, &mut |pass, entity| {
            match set_with_lifetimes(&entity) {
                Some(set) => drop(lifetimes.insert(set, entity.cells)),
                None => counts[pass] += 1,
            }
            Ok(())
        })?;
        Ok(Self {
            input,
            filter,
            header,
            counts,
            lifetimes,
        })
    }

    /// Returns the origin of the backup.
    pub const fn header(&self) -> &BundleHeader {
        &self.header
    }

    /// Returns the number of selected entities, deleted ones included.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Calls `visit` for each chunk. A chunk has whole entities of one pass, in the order of their
    /// partitions. A member of a set also has the cells with the deadlines of its set, so that each
    /// chunk can be recovered alone. Blocks.
    pub fn for_each_chunk<E: From<BundleError>>(
        mut self,
        mut visit: impl FnMut(Vec<EntityCells>) -> Result<(), E>,
    ) -> Result<(), E> {
        for current in (0..RecoveryFilter::PASSES).filter(|pass| self.counts[*pass] > 0) {
            self.input.rewind().map_err(BundleError::from)?;
            let mut chunk = Vec::new();
            let mut bytes = 0;
            let mut failure = None;
            let read = each_entity(&mut self.input, &self.filter, &mut |pass, mut entity| {
                if pass == current && set_with_lifetimes(&entity).is_none() {
                    let set = SetKey::from_id(&entity.id);
                    let lifetimes = set.and_then(|set| self.lifetimes.get(&set));
                    entity
                        .cells
                        .extend(lifetimes.into_iter().flatten().cloned());
                    let sizes = entity.cells.iter().map(|change| change.cell.value.size());
                    bytes += sizes.sum::<usize>();
                    chunk.push(entity);
                }
                if chunk.len() == MAX_CHUNK_ENTITIES || bytes >= CHUNK_BYTES {
                    bytes = 0;
                    failure = visit(std::mem::take(&mut chunk)).err();
                }
                // Any error ends the walk. `failure` replaces it below.
                failure
                    .as_ref()
                    .map_or(Ok(()), |_| Err(BundleError::CutOff))
            });
            failure.map_or(Ok(()), Err)?;
            read?;
            if !chunk.is_empty() {
                visit(chunk)?;
            }
        }
        Ok(())
    }
}

/// Returns the set whose deadlines are in `entity`, if it is such an entity.
fn set_with_lifetimes(entity: &EntityCells) -> Option<SetKey> {
    SetKey::from_id(&entity.id).filter(|set| set.id() == entity.id)
}

/// Encodes a chunk as a bundle that is good only for a recovery.
pub fn encode_chunk(header: &BundleHeader, chunk: &[EntityCells]) -> Result<Vec<u8>, BundleError> {
    let mut bytes = Vec::new();
    let mut writer = RecoveryWriter::begin(&mut bytes, header)?;
    for page in chunk.chunk_by(|one, other| one.id.partition() == other.id.partition()) {
        writer.page(page.to_vec())?;
    }
    writer.finish()?;
    Ok(bytes)
}

/// Writes a bundle that is good only for a recovery. An import refuses it for its clock.
pub(super) struct RecoveryWriter<W> {
    writer: BundleWriter<W>,
    current: Option<PartitionId>,
    partitions: u64,
    entities: u64,
}

impl<W: Write> RecoveryWriter<W> {
    pub(super) fn begin(out: W, header: &BundleHeader) -> Result<Self, BundleError> {
        let header = BundleHeader {
            is_full: false,
            membership: Vec::new(),
            ..header.clone()
        };
        Ok(Self {
            writer: BundleWriter::begin(out, header)?,
            current: None,
            partitions: 0,
            entities: 0,
        })
    }

    /// Adds whole entities of one partition. The partitions must come in their order.
    pub(super) fn page(&mut self, page: Vec<EntityCells>) -> Result<(), BundleError> {
        let Some(partition) = page.first().map(|entity| entity.id.partition()) else {
            return Ok(());
        };
        if self.current.replace(partition) != Some(partition) {
            self.partitions += 1;
            self.writer.section(&Section::Partition(PartitionHead {
                partition,
                base: VersionVector::default(),
                vector: VersionVector::default(),
                frontier: Frontier::default(),
                clock: Timestamp::MAX,
            }))?;
        }
        self.entities += page.len() as u64;
        self.writer.section(&Section::Page(page))
    }

    pub(super) fn finish(mut self) -> Result<(), BundleError> {
        self.writer.section(&Section::End {
            partitions: self.partitions,
            entities: self.entities,
        })?;
        self.writer.finish()
    }
}

/// Calls `visit` once for each selected entity, with its pass.
fn each_entity(
    input: impl Read,
    filter: &RecoveryFilter,
    visit: &mut dyn FnMut(usize, EntityCells) -> Result<(), BundleError>,
) -> Result<BundleHeader, BundleError> {
    // A partition of a bundle can repeat an entity for each replica that wrote to it.
    let mut partition = None;
    let mut seen = BTreeSet::new();
    let (header, _) = walk_backup(input, &mut |page| {
        for entity in page {
            let Some(pass) = filter.pass(&entity.id) else {
                continue;
            };
            if partition.replace(entity.id.partition()) != Some(entity.id.partition()) {
                seen.clear();
            }
            let mut replicas = entity.cells.iter().map(|change| change.cell.dot.replica);
            let first = replicas.next();
            if replicas.all(|replica| Some(replica) == first) || seen.insert(entity.id.clone()) {
                visit(pass, entity)?;
            }
        }
        Ok(())
    })?;
    Ok(header)
}
