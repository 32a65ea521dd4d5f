//! The hooks by which a feature adds commands, or a collection, to the service.
//!
//! A feature calls the service like any client. The hooks are for the cases where the service must
//! call the feature: when a command arrives from another node, and when a request of the core, such
//! as a recovery, meets an entity of the feature.

use std::{fmt::Debug, sync::Arc};

use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Collection, EntityId, FeatureName, OfflineEdit, OfflineOperation, conflict::Conflict,
    kv::offline_operation,
};
use grapevine_store::{Rows, StoreError};
use uuid::Uuid;

use crate::{
    CollectionType, Command, CommandWriter, EditSource, FeatureCommand, HintEdit, HintedChange,
    OfflineCommand, Reply, ServiceError, Write, core_collection,
};

/// A feature that has commands.
pub trait Feature: Debug + Send + Sync {
    /// Returns the name that its commands have as their [`FeatureCommand::feature`].
    fn name(&self) -> FeatureName;

    /// Decodes a command of this feature from CBOR.
    fn decode_command(&self, cbor: &[u8]) -> Result<Arc<dyn FeatureCommand>, ServiceError>;

    /// Decodes a reply from CBOR. Returns `None` if it is not a reply of this feature.
    fn decode_reply(&self, _cbor: &[u8]) -> Option<Reply> {
        None
    }

    /// Returns the rules of `collection`, if this feature defines it.
    fn collection(&self, _collection: Collection) -> Option<&'static dyn FeatureCollection> {
        None
    }
}

/// The further hooks for a collection that a feature defines.
pub trait FeatureCollection: CollectionType {
    /// Returns the conflicts of an entity; `None` if it is deleted.
    fn conflicts(&self, entity: &Entity) -> Option<Vec<Conflict>>;

    /// Writes an offline edit, with [`OfflineCommand::merge`].
    fn merge_offline(
        &self,
        command: &OfflineCommand,
        id: &EntityId,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError>;

    /// Returns the offline edit for the hint with this id: see [`FeatureCommand::hint`].
    fn read_hint(
        &self,
        id: Uuid,
        change: &HintedChange,
    ) -> Result<Arc<dyn OfflineOperation>, String>;

    /// Returns true if a deleted entity lives on in another one, so that a recovery leaves it out.
    fn is_replaced(&self, rows: &dyn Rows, id: &EntityId) -> Result<bool, StoreError>;

    /// Reads the rows that [`Self::is_replaced`] needs for any entity, so that they are fetched
    /// from other nodes once.
    fn read_ahead(&self, rows: &dyn Rows);

    /// Returns the writes that update the copies which entities keep of other entities. They are
    /// made after a recovery, and in the background.
    fn outdated_copies(&self, rows: &dyn Rows) -> Result<Vec<Write>, ServiceError>;
}

/// The features of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Features {
    all: Arc<[&'static dyn Feature]>,
}

impl Features {
    /// Lists the features of a node.
    #[must_use]
    pub fn new(all: &[&'static dyn Feature]) -> Self {
        Self { all: all.into() }
    }

    /// Returns the rules of a collection, if a feature of this node defines it.
    #[must_use]
    pub fn collection(&self, collection: Collection) -> Option<&'static dyn FeatureCollection> {
        self.all
            .iter()
            .find_map(|feature| feature.collection(collection))
    }

    /// Returns the rules of a collection of users, unless this node lacks its feature.
    #[must_use]
    pub fn collection_type(&self, collection: Collection) -> Option<&'static dyn CollectionType> {
        core_collection(collection).or_else(|| Some(self.collection(collection)?))
    }

    /// Like [`Self::collection_type`], with an error in place of `None`.
    pub fn require_type(
        &self,
        collection: Collection,
    ) -> Result<&'static dyn CollectionType, ServiceError> {
        self.require(collection)?;
        let detail = || format!("{collection} has no data of users");
        self.collection_type(collection)
            .ok_or_else(|| ServiceError::invalid("collection", detail()))
    }

    /// Refuses a collection that belongs to a feature which this node lacks.
    pub fn require(&self, collection: Collection) -> Result<(), ServiceError> {
        if collection.feature().is_some() && self.collection(collection).is_none() {
            return Err(ServiceError::Unavailable(format!(
                "this node was built without the feature `{collection}`; name another collection, \
                 or send the request to another node"
            )));
        }
        Ok(())
    }

    /// Decodes a forwarded command of the feature `name`. Fails if this node lacks the feature.
    pub fn decode_command(&self, name: FeatureName, cbor: &[u8]) -> Result<Command, ServiceError> {
        let missing = || ServiceError::internal(format!("no feature knows this {name:?} command"));
        let feature = self.all.iter().find(|feature| feature.name() == name);
        let command = feature.ok_or_else(missing)?.decode_command(cbor)?;
        Ok(Command::Feature(command))
    }

    pub(crate) fn decode_reply(&self, cbor: &[u8]) -> Result<Reply, ServiceError> {
        self.all
            .iter()
            .find_map(|feature| feature.decode_reply(cbor))
            .ok_or_else(|| ServiceError::internal("no feature knows this reply"))
    }

    /// Reads an offline edit. The error says why it is not valid.
    pub fn read_edit(&self, source: &EditSource) -> Result<OfflineEdit, String> {
        let HintEdit { id, target, change } = match source {
            EditSource::Client(json) => {
                return self
                    .read_client_edit(json)
                    .map_err(|error| error.to_string());
            }
            EditSource::Hint(hint) => hint,
        };
        let operation = match change {
            HintedChange::Put(value) => offline_operation(Some(value.clone())),
            HintedChange::Delete => offline_operation(None),
            HintedChange::Create(..) | HintedChange::Patch(_) | HintedChange::Upsert(_) => self
                .collection(target.collection())
                .ok_or("this node lacks the feature of the hint")?
                .read_hint(*id, change)?,
        };
        let at_ms = i64::try_from(id.as_u64_pair().0 >> u16::BITS).unwrap_or(i64::MAX);
        let edit = OfflineEdit::without_version(*id, target.clone(), at_ms, operation);
        Ok(edit)
    }
}
