//! The records in the collection `fences`: the last holder of each lease, and what admins have
//! unbound.

use grapevine_crdt::raw::{Dot, Entity, Fence, FieldCell, FieldKey, Timestamp, Value};

use crate::{
    Collection, EntityCells, EntityId,
    data::{kv, map::MapEdit, register::Register},
    register_cell,
};

/// All fencing tokens are below this number, so that they are exact in JSON.
pub const TOKEN_LIMIT: u64 = 1 << 53;

/// It has no content. An entity needs a cell to store its fence.
const HOLDER: Register = Register::new("");

/// The record of a lease. Its fence is that of the last holder that has written.
#[derive(Clone, Debug, Default)]
pub struct HolderRecord(pub Entity);

impl HolderRecord {
    /// Returns the fencing token of that holder; 0 if there is none.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.0.fence().map_or(0, |fence| fence.token)
    }

    /// Returns true if a node takes writes of `holder` without asking the voters.
    #[must_use]
    pub fn accepts(&self, holder: &Fence) -> bool {
        self.0.is_bound_to(holder)
    }

    /// Returns the only cell of a record, for the write `dot` at `time`.
    #[must_use]
    pub fn cell(dot: Dot, time: Timestamp) -> FieldCell {
        HOLDER.put(&(), dot, time)
    }
}

/// The prefixes that admins have unbound and the leases that they have reset, each with its epoch.
/// A fence of an earlier epoch binds nothing there, also if it arrives later from an absent node.
#[derive(Clone, Debug, Default)]
pub struct UnbindRules(pub Entity);

/// The names of the registers. The first two go on with a prefix of keys, or the name of a lease.
const PREFIX: &str = "prefix/";
const LEASE: &str = "lease/";
const LAST: &str = "last";

impl UnbindRules {
    /// Returns the entity of the rules. No lease has this name, because it has a control character.
    #[must_use]
    pub fn entity_id() -> EntityId {
        EntityId::new(Collection::Fences, "\tunbound").expect("the key is short")
    }

    /// Returns the first epoch in which `lease` can bind `key`.
    #[must_use]
    pub fn min_epoch(&self, key: &str, lease: &str) -> u64 {
        self.max_epoch(|name| {
            name.strip_prefix(LEASE) == Some(lease)
                || name
                    .strip_prefix(PREFIX)
                    .is_some_and(|prefix| key.starts_with(prefix))
        })
    }

    /// Returns the fence and the cells of a write `dot` at `now` that saves the value of `stored`
    /// from the fence of `incoming`. Returns `None` if that fence may replace the value.
    ///
    /// An absent node may have bound a key that the admin never saw bound. Its fence would replace
    /// all that was written without a lease. So the node that receives it first writes its own
    /// value again, one epoch above it. A node with a later value does the same when that write
    /// arrives.
    #[must_use]
    pub fn preserve(
        &self,
        stored: &Entity,
        incoming: &EntityCells,
        dot: Dot,
        now: Timestamp,
    ) -> Option<(Fence, Vec<FieldCell>)> {
        let fence = incoming.fence.as_ref()?;
        let times = stored.cells().map(|(_, cell)| cell.rank.time());
        let time = times.filter(|time| *time <= now).max()?;
        let is_later = |change: &FieldCell| (time..=now).contains(&change.cell.rank.time());
        let epoch = if fence.lease.is_empty() {
            // The epochs of admins are times of day, so this one is that of a saved value.
            (fence.epoch == 1 && !incoming.cells.iter().any(is_later)).then_some(1)?
        } else {
            let is_void = fence.epoch < self.min_epoch(incoming.id.key(), &fence.lease);
            is_void.then(|| fence.epoch + 1)?
        };
        let collection = incoming.id.collection();
        let cells = if collection == Collection::Maps {
            MapEdit::new(stored, dot, time, now.unix_ms()).whole()
        } else if collection == Collection::Kv {
            kv::whole(stored, now.unix_ms(), dot, time).ok()?
        } else {
            return None;
        };
        Some((Fence::unbound(epoch), cells))
    }

    /// Returns an epoch after all that are in use.
    #[must_use]
    pub fn next_epoch(&self) -> u64 {
        self.max_epoch(|_| true).saturating_add(1)
    }

    /// Returns the cells of the write `dot` at `time` that begins `epoch`, with a rule for `prefix`
    /// and one for `lease`.
    #[must_use]
    pub fn cells(
        epoch: u64,
        (prefix, lease): (Option<&str>, Option<&str>),
        dot: Dot,
        time: Timestamp,
    ) -> Vec<FieldCell> {
        let names = [
            Some(LAST.to_owned()),
            prefix.map(|prefix| format!("{PREFIX}{prefix}")),
            lease.map(|lease| format!("{LEASE}{lease}")),
        ];
        let value = Value::Bytes(epoch.to_be_bytes().into());
        let cell =
            |name: String| register_cell(FieldKey::Register(name.into()), value.clone(), dot, time);
        names.into_iter().flatten().map(cell).collect()
    }

    fn max_epoch(&self, applies: impl Fn(&str) -> bool) -> u64 {
        let cells = self.0.cells();
        cells
            .filter(|(key, _)| matches!(key, FieldKey::Register(name) if applies(name)))
            .filter_map(|(_, cell)| cell.bytes()?.try_into().ok())
            .map(u64::from_be_bytes)
            .fold(0, u64::max)
    }
}
