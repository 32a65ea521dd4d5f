//! Edits of numbers, maps and sets, made by the functions that the service uses.

use grapevine_crdt::raw::{Fence, FieldCell, OrMapView};
use grapevine_model::{
    Collection, EntityId, kv,
    map::{FieldValue, MapEdit, Patch},
    merged,
    set::{self, SetKey},
};
use grapevine_store::Edit;
use rand::{Rng, RngExt};
use serde_json::json;

const KEYS: u32 = 4;

/// An edit of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ValueChange {
    Set(i32),
    Add(i32),
    Delete,
    /// Lets the value expire after this time, in milliseconds.
    Expire(u64),
    /// Removes the value if it has expired.
    Sweep,
    SetField(u8, i32),
    /// Patches a nested member of a field, or removes it.
    PatchField(u8, i32),
    DeleteField(u8),
    AddToField(u8, i32),
    ExpireMap(u64),
    DeleteMap,
    SweepMap,
    AddMember,
    RemoveMember,
}

/// The only member of the only set.
pub(crate) const MEMBER: &str = "m";
/// The number of fields that a map can have.
pub(crate) const FIELDS: u8 = 3;

fn set_key() -> SetKey {
    SetKey::new("set").expect("a short key")
}

/// Draws a random edit.
pub(crate) fn draw(rng: &mut dyn Rng) -> (EntityId, ValueChange) {
    match rng.random_range(0..5) {
        0 => return (set_key().member_id(MEMBER.as_bytes()), draw_member(rng)),
        1 | 2 => {
            let key = format!("map-{}", rng.random_range(0..KEYS / 2));
            let id = EntityId::new(Collection::Maps, key).expect("a short key");
            return (id, draw_field(rng));
        }
        _ => {}
    }
    let key = format!("number-{}", rng.random_range(0..KEYS));
    let id = EntityId::new(Collection::Kv, key).expect("a short key");
    let change = match rng.random_range(0..10) {
        0 | 1 => ValueChange::Set(rng.random()),
        2..=5 => ValueChange::Add(rng.random()),
        6 => ValueChange::Delete,
        7 => ValueChange::Expire(rng.random_range(0..5_000)),
        _ => ValueChange::Sweep,
    };
    (id, change)
}

fn draw_member(rng: &mut dyn Rng) -> ValueChange {
    if rng.random_bool(0.6) {
        ValueChange::AddMember
    } else {
        ValueChange::RemoveMember
    }
}

fn draw_field(rng: &mut dyn Rng) -> ValueChange {
    let field = rng.random_range(0..FIELDS);
    match rng.random_range(0..12) {
        0 | 1 => ValueChange::SetField(field, rng.random()),
        2 | 3 => ValueChange::PatchField(field, rng.random()),
        4 => ValueChange::DeleteField(field),
        5..=8 => ValueChange::AddToField(field, rng.random()),
        9 => ValueChange::ExpireMap(rng.random_range(0..5_000)),
        10 => ValueChange::DeleteMap,
        _ => ValueChange::SweepMap,
    }
}

/// Draws an edit under a lease, with a fencing token; 0 stands for a client that names no lease.
pub(crate) fn draw_fenced(rng: &mut dyn Rng) -> (EntityId, u64, ValueChange) {
    let key = format!("led-{}", rng.random_range(0..KEYS / 2));
    let is_map = rng.random_bool(0.5);
    let change = match rng.random_range(0..6) {
        0 if is_map => ValueChange::DeleteMap,
        1 if is_map => ValueChange::DeleteField(rng.random_range(0..3)),
        2 if is_map => ValueChange::ExpireMap(rng.random_range(0..5_000)),
        3 if is_map => ValueChange::SweepMap,
        _ if is_map => ValueChange::SetField(rng.random_range(0..3), rng.random()),
        0 => ValueChange::Delete,
        1 => ValueChange::Expire(rng.random_range(0..5_000)),
        2 => ValueChange::Sweep,
        _ => ValueChange::Set(rng.random()),
    };
    let collection = if is_map {
        Collection::Maps
    } else {
        Collection::Kv
    };
    let id = EntityId::new(collection, key).expect("a short key");
    (id, rng.random_range(0..100), change)
}

/// Returns the fence of a fencing token.
pub(crate) fn fence(token: u64) -> Option<Fence> {
    (token > 0).then(|| Fence::new("lead", token))
}

impl ValueChange {
    /// Returns the cells of this edit under a lease, or none if the node knows of a later holder.
    pub(crate) fn decide_under(self, token: u64, edit: &Edit<'_>) -> Vec<FieldCell> {
        let fence = fence(token);
        let current = edit.entity.fence();
        if fence.as_ref() < current {
            return Vec::new();
        }
        let cells = self.decide(edit);
        if fence.as_ref() > current
            && !matches!(
                self,
                Self::Set(_) | Self::Delete | Self::Expire(_) | Self::Sweep
            )
        {
            let after = merged(edit.entity, &cells);
            return MapEdit::new(&after, edit.dot, edit.time, edit.time.unix_ms()).whole();
        }
        cells
    }

    /// Returns the cells of this edit, or none if there is nothing to do.
    pub(crate) fn decide(self, edit: &Edit<'_>) -> Vec<FieldCell> {
        let entity = edit.entity;
        let dot = edit.dot;
        let time = edit.time;
        let now_ms = time.unix_ms();
        let write = map_edit(edit);
        match self {
            Self::Set(number) => {
                let encoded = kv::encode("text/plain", number.to_string().as_bytes(), None);
                kv::put(entity, encoded.expect("a small value"), dot, time)
            }
            Self::Add(by) => {
                let added = kv::add(entity, by.into(), now_ms, dot, time);
                added.map_or_else(|_out_of_range| Vec::new(), |(cells, _)| cells)
            }
            Self::Delete => kv::delete(entity, dot, time),
            Self::Expire(after_ms) => {
                let expires_ms = Some(now_ms + after_ms);
                OrMapView::new(entity)
                    .write(dot, time, now_ms)
                    .expire(expires_ms.into())
                    .finish()
            }
            // The nodes must converge even if a clean-up does not wait for the other members.
            Self::Sweep | Self::SweepMap => {
                OrMapView::new(entity).clean_up(edit.vector, &[].into(), now_ms, dot, time)
            }
            Self::SetField(field, value) => {
                let value = Some(FieldValue::Json(value.into()));
                write.change(&[(format!("field {field}"), value)].into())
            }
            Self::PatchField(field, value) => {
                let change = match value.rem_euclid(4) {
                    0 => json!({"a": null}),
                    1 => json!({"a": {"b": value}}),
                    2 => json!({"c": value}),
                    _ => json!({"$replace": {"a": {"b": value}, "c": value}}),
                };
                let fields = [(format!("field {field}"), change)].into_iter().collect();
                write.patch(&Patch::from_json(fields).expect("a valid patch"))
            }
            Self::DeleteField(field) => write.change(&[(format!("field {field}"), None)].into()),
            Self::AddToField(field, by) => {
                let added = write.add(&format!("field {field}"), by.into());
                added.map_or_else(|_out_of_range| Vec::new(), |(cells, _)| cells)
            }
            Self::ExpireMap(after_ms) => write.expire(Some(now_ms + after_ms)),
            Self::DeleteMap => write.delete(),
            Self::AddMember => set::add(&set_key(), MEMBER.as_bytes(), entity, dot, time),
            Self::RemoveMember => set::remove(entity, dot),
        }
    }
}

fn map_edit<'a>(edit: &Edit<'a>) -> MapEdit<'a> {
    MapEdit::new(edit.entity, edit.dot, edit.time, edit.time.unix_ms())
}
