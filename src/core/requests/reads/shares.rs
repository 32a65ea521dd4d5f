//! Gives a request the rights of the shared folders that it names (invariant 45).

use std::collections::BTreeMap;

use grapevine_crdt::raw::Entity;
use grapevine_data::{Caller, DataView, ServiceError};
use grapevine_model::{FolderMembers, MemberRole, Role, SharedFolder};
use grapevine_store::RequiredWrites;

use crate::{Reads, Replicas};

/// The prefix of a folder whose guard this node cannot read, and the reason.
pub type UnreadGuard = (String, ServiceError);

impl Reads {
    /// Adds the rights of the folders of `keys`, where the JWT alone does not give `role`. A key
    /// can also be a prefix.
    pub async fn resolve_shares(
        &self,
        caller: &mut Caller,
        role: Role,
        keys: &[&str],
    ) -> Result<(), ServiceError> {
        let mut unread = self.resolve_readable_shares(caller, role, keys).await?;
        unread.pop().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Like [`Self::resolve_shares`], but it goes on without the guards that it cannot read.
    pub async fn resolve_readable_shares(
        &self,
        caller: &mut Caller,
        role: Role,
        keys: &[&str],
    ) -> Result<Vec<UnreadGuard>, ServiceError> {
        let mut unread = Vec::new();
        let mut folders = BTreeMap::<SharedFolder, Vec<&str>>::new();
        for key in keys {
            if let Some(folder) = caller.rights().needed_folder(role, key) {
                folders.entry(folder).or_default().push(key);
            }
        }
        if folders.is_empty() {
            return Ok(unread);
        }
        let view = self.view()?;
        let mut rights = Vec::new();
        for (folder, keys) in folders {
            let guard = Box::pin(read_guard(&view, caller, &folder)).await;
            match guard.map(|guard| role_in(caller, &guard)) {
                Ok(Some(given)) => {
                    let subject = caller.subject();
                    let used = given.min(needed_role(&folder, role, subject, &keys));
                    rights.extend(folder.rights(used, subject, &keys));
                    caller.shares.folders.push((folder, used));
                }
                Ok(None) => {}
                Err(error) => unread.push((folder.prefix, error)),
            }
            // The request ends its turn only when it waits, and it can name 1,000 large guards.
            tokio::task::yield_now().await;
        }
        let member = caller.principal.possible_member();
        caller.shares.names = member.map_or_default(|user| user.member_names().to_vec());
        caller.add_rights(rights);
        Ok(unread)
    }
}

/// Returns the lowest role with which the member `subject` can use `role` on `keys` of `folder`.
fn needed_role(folder: &SharedFolder, role: Role, subject: &str, keys: &[&str]) -> MemberRole {
    if role <= Role::Read {
        MemberRole::Read
    } else if keys.iter().all(|key| folder.is_own(subject, key)) {
        MemberRole::Own
    } else {
        MemberRole::Write
    }
}

/// Refuses a request if a share that it uses has ended. Its client decides how long the body takes,
/// and what the request waits for. So call this after each wait.
pub(crate) async fn check_shares(
    replicas: &dyn Replicas,
    caller: &Caller,
) -> Result<(), ServiceError> {
    if caller.shares.folders.is_empty() {
        return Ok(());
    }
    let view = replicas.view(&RequiredWrites::default())?;
    // Few requests use a share, so the future of the others stays small.
    Box::pin(check_shares_in(&view, caller)).await
}

/// Refuses a request if the guards in `view` no longer give a share that it uses.
pub async fn check_shares_in(view: &DataView, caller: &Caller) -> Result<(), ServiceError> {
    for (folder, role) in &caller.shares.folders {
        let guard = read_guard(view, caller, folder).await?;
        let now_ms = caller.clock.unix_ms();
        if FolderMembers::role_of(&guard, &caller.shares.names, now_ms) < Some(*role) {
            let detail = format!("the share of {} has ended", folder.prefix);
            return Err(caller.audit().refuse(None, detail));
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Returns the error for offline edits whose share has ended while they waited. Only the edits of
/// that folder are to be refused, which the next try does.
#[must_use]
pub fn retry_edits(error: &ServiceError) -> ServiceError {
    ServiceError::Unavailable(format!("{error}; try again"))
}

/// Returns the guard of `folder`, which is empty if it does not exist. An error is no denial.
pub(crate) async fn read_guard(
    view: &DataView,
    caller: &Caller,
    folder: &SharedFolder,
) -> Result<Entity, ServiceError> {
    require_guard(caller, folder)?;
    let guard = view.resolve(|| Ok(view.entity(&folder.guard)?)).await?;
    Ok(guard.unwrap_or_default())
}

/// Returns the role that a guard gives to `caller`.
pub(crate) fn role_in(caller: &Caller, guard: &Entity) -> Option<MemberRole> {
    let names = caller.principal.possible_member()?.member_names();
    FolderMembers::role_of(guard, names, caller.clock.unix_ms())
}

/// Fails on a leaf whose scope lacks the guard, because the guard would look absent there.
pub(crate) fn require_guard(caller: &Caller, folder: &SharedFolder) -> Result<(), ServiceError> {
    let scope = caller.guard.own_scope();
    if !caller.guard.is_scoped() || scope.is_some_and(|leaf| leaf.may_read(&folder.guard)) {
        return Ok(());
    }
    Err(ServiceError::Unavailable(format!(
        "the members of {} are outside the scope of this leaf; send the request to a hub",
        folder.prefix
    )))
}
