//! Stores records about members for the command that names the voters. Each kind is one entity
//! beside the fences, so every node has it. It has one register for the store of each member.

use std::convert::Infallible;

use grapevine_crdt::raw::{FieldKey, Value};
use grapevine_model::{Collection, EntityId, register_cell};
use grapevine_store::{Edit, Store, WriteMode};
use uuid::Uuid;

/// A kind of record, identified by the key of its entity. The key has a control character, so it
/// cannot collide with the name of a lease.
#[derive(Clone, Copy)]
pub(crate) struct MemberRecords(&'static str);

impl MemberRecords {
    /// The last ensemble that each member has proposed.
    pub(crate) const PROPOSALS: Self = Self("\tproposals");
    /// An empty record for each member that was on the lists of all others.
    pub(crate) const KNOWN: Self = Self("\tknown");

    pub(crate) fn read(self, store: &Store) -> Result<Vec<(Uuid, Vec<u8>)>, String> {
        let entity = store.snapshot().entity(&self.id());
        let entity = entity
            .map_err(|error| error.to_string())?
            .unwrap_or_default();
        let records = entity.fields().filter_map(|(key, field)| {
            let FieldKey::Register(member) = key else {
                return None;
            };
            Some((member.parse().ok()?, field.winner().bytes()?.to_vec()))
        });
        Ok(records.collect())
    }

    /// Replaces the record of each of `members` by `record`.
    pub(crate) async fn write(
        self,
        store: &Store,
        members: Vec<Uuid>,
        record: Vec<u8>,
    ) -> Result<(), String> {
        let put = move |edit: Edit<'_>| {
            let cells = members.iter().map(|member| {
                let field = FieldKey::Register(member.to_string());
                register_cell(field, Value::Bytes(record.clone()), edit.dot, edit.time)
            });
            Ok::<_, Infallible>((cells.collect(), ()))
        };
        let result = store.write(WriteMode::Background, self.id(), put).await;
        result.map_err(|error| error.to_string())
    }

    fn id(self) -> EntityId {
        EntityId::new(Collection::Fences, self.0).expect("the key is short")
    }
}
