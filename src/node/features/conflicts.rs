//! The conflicts of contacts, for the background tasks. Concurrent cells of a contact are not
//! always a conflict: the address book combines edits of different parts of an entry.

use grapevine_crdt::raw::Entity;

/// Returns true if a contact lists a conflict.
pub(crate) fn contact_has_conflicts(entity: &Entity) -> bool {
    #[cfg(feature = "contacts")]
    return !grapevine_contacts::conflicts::conflicts(entity).is_empty();
    #[cfg(not(feature = "contacts"))]
    entity.has_conflicts()
}
