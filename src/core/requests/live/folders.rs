//! The changes of shared folders, in pages and in streams (invariant 45).
//!
//! A position is valid with any rights. So a client that took an empty page for a folder without a
//! right would later miss all its records. It therefore gets a denial instead.

use grapevine_api::{Change, FolderAccess};
use grapevine_crdt::raw::VersionVector;
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{
    Collection, KeyRanges, Limit, MemberRole, Position, Role, SharedFolder, Since,
};
use grapevine_positions::{ChangesRead, CutView};
use grapevine_store::RequiredWrites;

use crate::{
    ChangeItem, ChangeReads, Filter, PAGE, PageQuery,
    reads::shares::{read_guard, require_guard, role_in},
};

const fn access(role: Option<MemberRole>) -> FolderAccess {
    match role {
        None => FolderAccess::Denied,
        Some(MemberRole::Read) => FolderAccess::Read,
        Some(MemberRole::Own) => FolderAccess::Own,
        Some(MemberRole::Write) => FolderAccess::Write,
    }
}

fn guard_range(folder: &SharedFolder) -> Limit {
    Limit::key(Collection::Maps, folder.guard.key())
}

/// Returns `caller` as a member of `folder`.
pub(super) fn as_member(caller: &Caller, folder: &SharedFolder) -> Caller {
    let mut member = caller.clone();
    member.add_rights(folder.rights(MemberRole::Read, caller.subject(), &[]));
    member
}

impl ChangeReads {
    /// Returns the access of `caller` to all under `prefix` in the view of a page, and a position
    /// that includes this decision.
    pub(super) async fn judge_folder(
        &self,
        caller: &Caller,
        prefix: &str,
        (view, position): &(CutView, Position),
    ) -> Result<(FolderAccess, Since), ServiceError> {
        let allows = |role: Role| {
            // The JWT may allow the maps of a folder, and not its other collections.
            caller.rights().needed_folder(role, prefix).is_none()
                && caller.grant().is_none_or(|grant| grant.role() >= role)
                && caller.scope().allows_prefix(role, Collection::Maps, prefix)
        };
        let jwt_role = if allows(Role::Write) {
            Some(MemberRole::Write)
        } else {
            allows(Role::Read).then_some(MemberRole::Read)
        };
        let Some(folder) = caller.rights().needed_folder(Role::Write, prefix) else {
            return Ok((access(jwt_role), Since::Position(*position)));
        };
        require_guard(caller, &folder)?;
        let query = PageQuery {
            view: view.clone(),
            position: *position,
            since: None,
            budget: PAGE,
            selection: vec![guard_range(&folder)].into(),
            filters: Vec::new(),
        };
        let user = caller.clone();
        let judge = move |page: ChangesRead| {
            let role = page
                .entities
                .first()
                .and_then(|(_, guard)| role_in(&user, guard));
            (
                access(role.max(jwt_role)),
                Since::Position(*page.since.newest()),
            )
        };
        self.read_page(caller, query, judge).await
    }
}

/// The shared folders of one stream. It subscribes to their guards, and reads those afterwards. So
/// it misses no revocation.
pub(super) struct WatchedFolders {
    /// The keys that the JWT allows.
    own: KeyRanges,
    /// A denied folder is removed for good.
    folders: Vec<WatchedFolder>,
}

struct WatchedFolder {
    folder: SharedFolder,
    /// The keys of its filter.
    ranges: KeyRanges,
    /// `None` until the guard was read.
    role: Option<MemberRole>,
    /// No event says that a guard has expired. So one with a lifetime is read at each event.
    may_expire: bool,
}

impl WatchedFolders {
    /// Returns `None` if no filter needs a share.
    pub(super) fn new(filters: &[Filter], caller: &Caller) -> Option<Self> {
        let watch = |filter: &Filter| {
            let folder = filter.needed_folder(caller)?;
            let member = as_member(caller, &folder);
            Some(WatchedFolder {
                ranges: Filter::union(std::slice::from_ref(filter), &member),
                folder,
                role: None,
                may_expire: false,
            })
        };
        let folders: Vec<_> = filters.iter().filter_map(watch).collect();
        (!folders.is_empty()).then(|| Self {
            own: Filter::union(filters, caller),
            folders,
        })
    }

    /// Returns the keys to subscribe to. The client must not get all of them.
    pub(super) fn subscribed_ranges(&self) -> KeyRanges {
        let mut ranges = self.own.as_slice().to_vec();
        for watched in &self.folders {
            ranges.extend_from_slice(watched.ranges.as_slice());
            ranges.push(guard_range(&watched.folder));
        }
        ranges.into()
    }

    /// Reads the guards among `changed`, or all without it. Returns an event for each folder that
    /// is now denied, or has another role.
    pub(super) async fn check(
        &mut self,
        source: &ChangeReads,
        caller: &Caller,
        changed: Option<&[ChangeItem]>,
    ) -> Result<Vec<ChangeItem>, ServiceError> {
        let mut events = Vec::new();
        for watched in &mut self.folders {
            let guard = &watched.folder.guard;
            let items = changed.into_iter().flatten();
            let items: Vec<_> = items.filter(|item| item.id == *guard).collect();
            if changed.is_some() && items.is_empty() && !watched.may_expire {
                continue;
            }
            // With a layout, the replica that responds must have what this node has heard.
            let cut = source.local.checkpoints.positions().view();
            let dots = items.iter().flat_map(|item| &item.dots);
            let mut known: VersionVector = dots.map(|dot| (dot.replica, dot.seq)).collect();
            known.join(&cut.state.partition(guard.partition()).vector);
            let needs = RequiredWrites::from_vectors(guard.partition().into(), |_| &known);
            let view = source.replicas.current().view(&needs)?;
            let entity = read_guard(&view, caller, &watched.folder).await?;
            let role = role_in(caller, &entity);
            watched.may_expire = entity.may_need_clean_up();
            if role.is_none() || watched.role.is_some_and(|old| Some(old) != role) {
                events.push(access_event(&watched.folder, role)?);
            }
            watched.role = role;
        }
        self.folders.retain(|watched| watched.role.is_some());
        Ok(events)
    }

    /// Returns true if the client may get a change.
    pub(super) fn allows(&self, item: &ChangeItem) -> bool {
        let mut shared = self.folders.iter().map(|watched| &watched.ranges);
        self.own.contains(&item.id) || shared.any(|ranges| ranges.contains(&item.id))
    }
}

fn access_event(
    folder: &SharedFolder,
    role: Option<MemberRole>,
) -> Result<ChangeItem, ServiceError> {
    let change: Change = Change {
        access: Some(access(role)),
        deleted: false,
        ..Change::new("maps", &folder.prefix, None)
    };
    let json = serde_json::to_vec(&change).map_err(ServiceError::internal)?;
    Ok(ChangeItem::remote(
        folder.guard.clone(),
        json.into(),
        Box::default(),
    ))
}
