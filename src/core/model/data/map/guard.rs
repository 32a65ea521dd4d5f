//! The two rules by which the guard of a shared folder differs from other maps.
//!
//! - A revocation wins over each concurrent role, even a later one. The cells merge as in any map,
//!   because only the settings of a node say which maps are guards. So readers apply this rule.
//! - A write gives no role that it does not name. For example, the creation of a guard would reveal
//!   the shares that the deletion of an earlier one hides.

use std::{borrow::Cow, collections::BTreeMap};

use grapevine_crdt::raw::{Cell, Dot, Entity, FieldCell, LazyOrMap, OrMapView, Path};
use serde_json::Value;

use super::{
    FieldValue, Map, MapConflicts, MapEdit, Patch, has_conflicts,
    patch::{Change, Creates, PatchWriter},
    tree::Tree,
};
use crate::{
    Collection, FolderMembers, MemberRole, WinningEdit,
    access::share::{MEMBERS, REVOKED, role},
    merged,
    offline_edit::without_duplicates,
};

/// Returns the members whose revocation is a conflict, alone or in a whole field `members`, each
/// with the cell of that conflict.
fn hidden_revocations<'a>(conflicts: &'a MapConflicts<'_>) -> BTreeMap<String, &'a Cell> {
    let mut revocations = BTreeMap::new();
    for lost in conflicts.iter().filter(|lost| lost.path.field() == MEMBERS) {
        let names: Vec<_> = lost.path.names().skip(1).collect();
        match (&names[..], lost.values().0) {
            ([name], role) if role == REVOKED => {
                revocations.insert((*name).to_owned(), lost.cell);
            }
            ([], Value::Object(roles)) => {
                let revoked = roles.into_iter().filter(|(_, role)| role == REVOKED);
                revocations.extend(revoked.map(|(name, _)| (name, lost.cell)));
            }
            _ => {}
        }
    }
    revocations
}

/// Returns the field `members` as a guard shows it, and calls `on_override` for each revocation
/// that an ordinary map would hide. With `names`, only the roles of these are right.
pub(crate) fn visible_roles(
    guard: &Entity,
    names: Option<&[String]>,
    now_ms: u64,
    mut on_override: impl FnMut(&str, &Cell),
) -> Value {
    let guard = without_duplicates(Collection::Maps, guard);
    let Some(map) = Map::read(&guard, now_ms) else {
        return Value::Null;
    };
    let (mut roles, conflicts) = map.with_conflicts(MEMBERS, names);
    if roles.is_object() {
        for (name, cell) in hidden_revocations(&conflicts) {
            if roles[&name] != REVOKED {
                on_override(&name, cell);
                roles[name] = REVOKED.into();
            }
        }
    }
    roles
}

/// Returns the cells with which an ordinary map shows [`visible_roles`]. Without a `dot`, each has
/// that of its revocation.
fn revocation_cells(guard: &Entity, dot: Option<Dot>, now_ms: u64) -> Vec<FieldCell> {
    let mut cells = Vec::new();
    if has_conflicts(guard) {
        let map = OrMapView::new(guard);
        visible_roles(guard, None, now_ms, |name, revocation| {
            let path = Path::from(MEMBERS).join(name);
            let dot = dot.unwrap_or(revocation.dot);
            cells.extend(map.overriding_cell(&path, revoked().encode(), revocation, dot));
        });
    }
    cells
}

fn revoked() -> FieldValue {
    FieldValue::Bytes(REVOKED.into())
}

/// Returns the map that `guard` shows, for reading only. The roles that lose are its conflicts.
#[must_use]
pub fn visible_guard(guard: &Entity, now_ms: u64) -> Cow<'_, Entity> {
    match &revocation_cells(guard, None, now_ms)[..] {
        [] => Cow::Borrowed(guard),
        cells => Cow::Owned(merged(guard, cells)),
    }
}

/// Takes the `later` edits that an offline edit has met, and leaves out the roles that lose to a
/// revocation in `guard`.
pub fn retain_visible_roles(later: &mut Vec<WinningEdit>, guard: &Entity, now_ms: u64) {
    let member_of = |edit: &WinningEdit| match &edit.members[..] {
        [name] if edit.field == MEMBERS && role(&edit.value).is_some() => Some(name.clone()),
        _ => None,
    };
    let names: Vec<_> = later.iter().filter_map(member_of).collect();
    if !names.is_empty() {
        let roles = visible_roles(guard, Some(&names), now_ms, |_, _| {});
        later.retain(|edit| member_of(edit).is_none_or(|name| roles[name] != REVOKED));
    }
}

/// The possible side effects of a write on the members of a guard that it does not name.
#[derive(Debug)]
pub struct GuardChange {
    dot: Dot,
    /// The members whose role has risen, each with the earlier one.
    raised: Vec<(String, Option<MemberRole>)>,
    /// The members whose hidden revocation the write has cancelled unseen.
    revoked: Vec<String>,
}

impl GuardChange {
    /// Compares a guard before and after the write `dot`. Returns `None` if no role has risen, and
    /// no revocation is lost.
    #[must_use]
    pub fn new(before: &Entity, after: &Entity, dot: Dot, now_ms: u64) -> Option<Self> {
        Map::read(after, now_ms)?;
        let [old, new] = FolderMembers::read_change(before, after, now_ms);
        let raised = new.above(&old);
        let raised: Vec<_> = raised.map(|name| (name.clone(), old.role(name))).collect();
        let mut revoked = Vec::new();
        // An online write that creates the guard, or its field `members`, cancels all that is
        // hidden there, although nobody has seen it. An offline edit cancels only what it had read.
        let is_creation = !old.is_object()
            && (new.is_object() || Map::read(before, now_ms).is_none())
            && after.edit_markers_of(dot).is_empty();
        if is_creation {
            let state = LazyOrMap::new(before, now_ms);
            let conflicts = MapConflicts::from_view(&state.partial([MEMBERS]), now_ms);
            let names = hidden_revocations(&conflicts).into_keys();
            revoked.extend(names.filter(|name| !new.is_revoked(name)));
        }
        (!raised.is_empty() || !revoked.is_empty()).then_some(Self {
            dot,
            raised,
            revoked,
        })
    }
}

impl MapEdit<'_> {
    /// Stores the hidden revocations of a guard as its latest values. That changes nothing that it
    /// shows, but the next write can treat it as an ordinary map.
    #[must_use]
    pub fn store_revocations(&self) -> Vec<FieldCell> {
        revocation_cells(self.entity, Some(self.dot), self.now_ms)
    }

    /// Cancels the roles that `change` has only revealed, and writes its lost revocations again.
    #[must_use]
    pub fn correct_guard(&self, change: &GuardChange) -> Vec<FieldCell> {
        let path_of = |name: &str| Path::from(MEMBERS).join(name);
        let raised = change.raised.iter().map(|(name, _)| name);
        let paths = raised.chain(&change.revoked).map(|name| path_of(name));
        let map = self.state.partial(paths);
        let mut write = map.write(self.dot, self.time, self.now_ms);
        write.edit();
        let members = Tree::new(&map, MEMBERS, self.now_ms);
        for (name, earlier) in &change.raised {
            let path = path_of(name);
            let writes = members.writes_at(&path);
            let own = writes
                .iter()
                .filter(|write| write.entry.cell.dot == change.dot);
            let allowed = own.map(|write| role(write.json)).fold(*earlier, Ord::max);
            let revealed = writes.iter().filter(|write| role(write.json) > allowed);
            let entries: Vec<_> = revealed.map(|write| write.entry).collect();
            write.cancel(&path, &entries);
        }
        if !change.revoked.is_empty() {
            let roles = (change.revoked.iter()).map(|name| (name.as_str(), revoked()));
            let patch = Patch([(MEMBERS.to_owned(), Change::Merge(roles.collect()))].into());
            let mut writer = PatchWriter {
                write: &mut write,
                creates: &Creates::Missing,
                edit_id: None,
            };
            writer.apply(&patch, self.now_ms);
        }
        write.finish()
    }
}
