//! Shows the later cards of a file what its earlier cards have changed, also in a dry run.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, Seek as _, SeekFrom, Write as _},
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use grapevine_contacts_model::{ContactVersion, index::merged_rows};
use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_model::{Collection, EntityId, short_hash};
use grapevine_platform::FileExt as _;
use grapevine_service::DataView;
use grapevine_store::{RowRange, Rows, Snapshot, Store, StoreError, Table, Visit, read_history};
use grapevine_util::codec;

use crate::search::{ContactRows, stored_contact};

/// The changes of an import that a view of the store lacks.
#[derive(Debug, Default)]
pub(super) struct Overlay {
    /// In a dry run, a temporary file with the contacts, because they may not fit into memory.
    file: Option<File>,
    directory: PathBuf,
    /// The offset and the length of each contact in the file, by a hash of its id.
    contacts: BTreeMap<u128, (u64, usize)>,
    /// The index rows that find a contact by another id. With a layout, a view caches the old rows.
    aliases: BTreeSet<Bytes>,
}

impl Overlay {
    pub(super) fn for_dry_run(directory: &Path) -> io::Result<Self> {
        Ok(Self {
            file: Some(tempfile::tempfile_in(directory)?),
            directory: directory.to_owned(),
            ..Self::default()
        })
    }

    pub(super) fn insert(&mut self, id: &str, entity: &Entity) -> io::Result<()> {
        self.aliases.extend(merged_rows(id, entity));
        if let Some(file) = &mut self.file {
            let bytes = codec::encode(entity).map_err(io::Error::other)?;
            // On Windows, a read has moved the cursor.
            let extent = (file.seek(SeekFrom::End(0))?, bytes.len());
            file.write_all(&bytes)?;
            self.contacts.insert(short_hash(id.as_bytes()), extent);
        }
        Ok(())
    }

    pub(super) fn over<'a>(&'a self, data: &'a DataView, store: &Store) -> OverlayRows<'a> {
        OverlayRows {
            overlay: self,
            data,
            local: store.snapshot(),
            max_versions: store.history_limits().versions,
        }
    }
}

/// A view of the store, with an [`Overlay`].
pub(super) struct OverlayRows<'a> {
    overlay: &'a Overlay,
    data: &'a DataView,
    local: Arc<Snapshot>,
    max_versions: usize,
}

impl ContactRows for OverlayRows<'_> {
    fn contact(&self, id: &str) -> Result<Entity, StoreError> {
        let Some(file) = &self.overlay.file else {
            return stored_contact(self.data, id);
        };
        let Some(&(offset, length)) = self.overlay.contacts.get(&short_hash(id.as_bytes())) else {
            return stored_contact(self.data, id);
        };
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, offset)
            .map_err(|source| StoreError::Directory {
                directory: self.overlay.directory.clone(),
                source,
            })?;
        Ok(codec::decode(&bytes)?)
    }

    fn history(&self, id: &str) -> Result<(Vec<ContactVersion>, bool), StoreError> {
        let id = EntityId::new(Collection::Contacts, id).ok();
        let versions = id.map(|id| read_history(self.data, &id)).transpose()?;
        let versions = versions.into_iter().flatten();
        let versions: Vec<_> = versions.map(|(_, version)| version).collect();
        let is_full = versions.len() >= self.max_versions;
        Ok((versions, is_full))
    }

    fn vector(&self, id: &str) -> Option<&VersionVector> {
        let id = EntityId::new(Collection::Contacts, id).ok()?;
        Some(&self.local.state().partition(id.partition()).vector)
    }
}

impl Rows for OverlayRows<'_> {
    fn damaged(&self) -> &[EntityId] {
        self.data.damaged()
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.data.get(table, key)
    }

    /// Only for the few index rows of one id.
    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let added = self
            .overlay
            .aliases
            .range(Bytes::copy_from_slice(range.from)..);
        let mut keys: BTreeSet<Bytes> = added
            .take_while(|key| key[..] < *range.to)
            .cloned()
            .collect();
        self.data.scan(range, &mut |key, _| {
            keys.insert(Bytes::copy_from_slice(key));
            ControlFlow::Continue(())
        })?;
        let _ended = keys.iter().try_for_each(|key| visit(key, &[]));
        Ok(())
    }
}
