//! The conflicts of contacts, for the background tasks. Concurrent cells of a contact are not
//! always a conflict: the address book combines edits of different parts of an entry.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};

/// Returns the cells of the write `dot` that trims the conflicts of a contact.
pub(crate) fn trim_contact(entity: &Entity, dot: Dot, now: Timestamp) -> Vec<FieldCell> {
    #[cfg(feature = "contacts")]
    return grapevine_contacts::trim_conflicts(entity, dot, now);
    #[cfg(not(feature = "contacts"))]
    grapevine_model::trim(entity, dot, now)
}

/// Returns true if a contact lists a conflict.
pub(crate) fn contact_has_conflicts(entity: &Entity) -> bool {
    #[cfg(feature = "contacts")]
    return !grapevine_contacts::conflicts::conflicts(entity).is_empty();
    #[cfg(not(feature = "contacts"))]
    entity.has_conflicts()
}
