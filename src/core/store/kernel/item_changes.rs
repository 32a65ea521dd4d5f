//! Records what an operation changes for users. This happens inside the write batch, so the writes
//! of other clients and peers cannot get between the two states of an item.

use grapevine_crdt::raw::Entity;
use grapevine_model::{EntityId, ItemSummary, StoreHooks, short_hash};

/// Two different states of one item. `None` means that users see nothing.
#[derive(Debug)]
pub(crate) struct ItemChange {
    pub(crate) kind: &'static str,
    /// Unlike the key, it has a small fixed size.
    pub(crate) key_hash: u128,
    pub(crate) before: Option<ItemSummary>,
    pub(crate) after: Option<ItemSummary>,
}

/// The changes of one operation, in their order.
#[derive(Debug)]
pub(crate) struct ItemChanges {
    pub(crate) now_ms: u64,
    pub(crate) list: Vec<ItemChange>,
}

impl ItemChanges {
    pub(super) fn record(&mut self, hooks: &StoreHooks, id: &EntityId, states: [&Entity; 2]) {
        let summarize = hooks.for_collection(id.collection()).summary;
        let [before, after] = states.map(|entity| summarize(id.key(), entity, self.now_ms));
        if before != after
            && let Some(kind) = before.as_ref().or(after.as_ref()).map(|item| item.kind)
        {
            self.list.push(ItemChange {
                kind,
                key_hash: short_hash(id.key().as_bytes()),
                before,
                after,
            });
        }
    }
}
