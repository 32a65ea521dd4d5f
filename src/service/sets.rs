//! Reads of sets, and the deletion of a whole set.

use std::ops::ControlFlow;

use grapevine_api::{MAX_MEMBERS_PER_WRITE, SetEntry};
use grapevine_model::{
    Collection, EntityId,
    set::{Member, SetKey},
};
use grapevine_store::{EntityRow, Listing, Range, Rows, StoreError, group_size, list_range};

use super::{
    Caller, Page, PageBuilder, PageRequest, Preconditions, Reader, Service, ServiceError, Session,
    SetCommand, Write, long_read,
};

impl Reader {
    /// Returns the size of a set. One that was never changed has no members.
    pub fn set(&self, key: &SetKey) -> Result<SetEntry, ServiceError> {
        self.caller.check(&key.id())?;
        Ok(SetEntry {
            key: key.text().to_owned(),
            size: group_size(&self.view, &key.id())?,
        })
    }

    /// Returns true if `member` is in the set.
    pub fn has_member(&self, key: &SetKey, member: &[u8]) -> Result<bool, ServiceError> {
        Ok(self.entity(&key.member_id(member))?.is_visible())
    }

    /// Lists the members of a set.
    pub async fn members(
        self,
        key: SetKey,
        request: PageRequest,
        render: impl Fn(&Member) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page, ServiceError> {
        self.caller.check(&key.id())?;
        let after = request.after;
        if after
            .as_ref()
            .is_some_and(|after| !after.starts_with(&key.prefix()))
        {
            return Err(ServiceError::foreign_cursor());
        }
        long_read(move || {
            let mut page = PageBuilder::new(request.limit);
            let mut take = |id: EntityId, row: EntityRow<'_>| {
                page.take(id.key(), || {
                    if row.is_hidden() {
                        return Ok(None);
                    }
                    let member = Member::read(id.key(), &row.read()?);
                    member.as_ref().map(&render).transpose()
                })
            };
            list_members(&self.view, &key, after.as_deref(), &mut take)?;
            page.finish()
        })
        .await
    }

    /// Lists the sets that have members.
    pub async fn sets(
        self,
        request: PageRequest,
        render: impl Fn(&SetEntry) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page, ServiceError> {
        let Some(prefix) = self.caller.narrow(Collection::Sets, &request.prefix)? else {
            return Ok(Page::default());
        };
        self.page(request.limit, move |reader| {
            let mut page = PageBuilder::new(request.limit);
            let mut take = |name: &str, _partition| {
                page.take(name, || {
                    let Ok(key) = SetKey::new(name) else {
                        return Ok(None);
                    };
                    let entry = reader.set(&key)?;
                    (entry.size > 0).then(|| render(&entry)).transpose()
                })
            };
            let listing = Listing {
                collection: Collection::Sets,
                prefix: &prefix,
                after: request.after.as_deref(),
            };
            reader.view.list_groups(&listing, &mut take)?;
            page.finish()
        })
        .await
    }
}

/// Calls `visit` for the members of a set after the key `after`, removed ones too, until it breaks.
fn list_members(
    rows: &impl Rows,
    set: &SetKey,
    after: Option<&str>,
    visit: &mut dyn FnMut(EntityId, EntityRow<'_>) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let prefix = set.prefix();
    let range = Range {
        partition: set.id().partition(),
        collection: Collection::Sets,
        from: after.unwrap_or(&prefix),
        exclusive: after.is_some(),
        to: &format!("{}\u{1}", set.text()),
    };
    list_range(rows, &range, visit)
}

/// Returns the first `limit` members of a set.
pub(super) fn first_members(
    rows: &impl Rows,
    set: &SetKey,
    limit: usize,
) -> Result<Vec<EntityId>, StoreError> {
    let mut members = Vec::new();
    list_members(rows, set, None, &mut |id, row| {
        if !row.is_hidden() {
            members.push(id);
        }
        if members.len() < limit {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    Ok(members)
}

impl Service {
    /// Removes all members of a set that this node holds now. A large set takes several commits.
    /// Returns the new session token.
    pub async fn delete_set(
        &self,
        caller: &Caller,
        session: Session,
        key: SetKey,
    ) -> Result<String, ServiceError> {
        let (mut session, mut after) = (session, None);
        loop {
            let request = PageRequest {
                prefix: String::new(),
                after: after.take(),
                limit: MAX_MEMBERS_PER_WRITE,
            };
            let reader = self.read_partition(caller, &session, key.id().partition());
            let reader = reader.await?;
            let members = reader.members(key.clone(), request, |member| {
                Ok(member.bytes.clone().unwrap_or_default())
            });
            let Page { items, next } = members.await?;
            let write = Write {
                id: key.id(),
                command: SetCommand::Remove(key.clone(), items).into(),
                preconditions: Preconditions::default(),
            };
            let (_reply, token) = self.write(caller, session, write).await?;
            if next.is_none() {
                return Ok(token);
            }
            after = next;
            session = Session::parse(Some(&token))?;
        }
    }
}
