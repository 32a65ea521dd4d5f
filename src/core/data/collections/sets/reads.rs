//! Reads of sets.

use grapevine_api::SetEntry;
use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Collection, EntityId,
    set::{Member, SetKey, SetState},
};
use grapevine_store::{EntityRow, StoreError};
use serde_json::Value;

use super::members::{list_members, no_set, set_tag};
use crate::{
    Page, PageBuilder, PageRequest, Reader, ServiceError, Tag,
    read::small_family::read_small_family, read_set, to_api,
};

impl Reader {
    /// Returns a set without its members, and its tag.
    pub fn set(&self, key: &SetKey) -> Result<(SetEntry, Tag), ServiceError> {
        let id = key.id();
        self.caller.rights().check(&id)?;
        let state = read_set(&self.view, key, self.now_ms)?;
        let tag = set_tag(&state);
        let audited = self.caller.audit().begin_read("get").with_entity(&id);
        audited.end_read(tag.is_some().into());
        let tag = tag.ok_or_else(no_set)?;
        let entry = SetEntry {
            key: key.text().to_owned(),
            size: state.size(),
            expires_at: state.expires_ms().map(to_api::time),
            members: None,
        };
        Ok((entry, tag))
    }

    /// Returns true if `member` is in the set.
    pub fn has_member(&self, key: &SetKey, member: &[u8]) -> Result<bool, ServiceError> {
        let member = self.entity(&key.member_id(member))?;
        Ok(read_set(&self.view, key, self.now_ms)?.contains(&member))
    }

    /// Lists the members of a set.
    pub async fn members(
        self,
        key: SetKey,
        after: Option<String>,
        limit: usize,
        render: impl Fn(&Member) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page, ServiceError> {
        let id = key.id();
        self.caller.rights().check(&id)?;
        if after
            .as_ref()
            .is_some_and(|after| !after.starts_with(&key.prefix()))
        {
            return Err(ServiceError::foreign_cursor());
        }
        let audited = self.caller.audit().begin_read("list").with_entity(&id);
        let page = self.caller.long_read(move || {
            let state = read_set(&self.view, &key, self.now_ms)?;
            if state.size() == 0 {
                return Ok(Page::default());
            }
            let mut page = PageBuilder::new(limit);
            let mut take = |id: EntityId, row: EntityRow<'_>| {
                page.take(id.key(), || {
                    if row.is_hidden() {
                        return Ok(None);
                    }
                    let member = live_member(&state, &id, &row.read()?);
                    member.as_ref().map(&render).transpose()
                })
            };
            list_members(&self.view, &key, after.as_deref(), &mut take)?;
            page.finish()
        });
        audited.record_page(page.await)
    }

    /// Returns all members of a set, if it is small.
    fn few_members(
        &self,
        key: &SetKey,
        read_bytes: &mut usize,
    ) -> Result<Option<Vec<Value>>, StoreError> {
        let state = read_set(&self.view, key, self.now_ms)?;
        read_small_family(
            read_bytes,
            |visit| list_members(&self.view, key, None, visit),
            |id, entity| Ok(live_member(&state, id, entity).map(|member| member.to_json())),
        )
    }

    /// Lists the sets that have members. `with_members` adds the members of small sets.
    pub async fn sets(
        self,
        request: PageRequest,
        with_members: bool,
        render: impl Fn(&SetEntry) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page, ServiceError> {
        let ranges = self
            .caller
            .rights()
            .narrow_list(Collection::Sets, &request.prefix)?;
        let audited = self.caller.audit().begin_read("list");
        let audited = audited.with_prefix(Some(Collection::Sets), &request.prefix);
        let page = self.page(request.limit, move |reader| {
            let mut page = PageBuilder::new(request.limit);
            let take = |page: &mut PageBuilder, name: &str| {
                let mut read_bytes = 0;
                let flow = page.take(name, || {
                    let Ok(key) = SetKey::new(name) else {
                        return Ok(None);
                    };
                    match reader.set(&key) {
                        Ok((mut entry, _)) => {
                            if with_members {
                                entry.members = reader.few_members(&key, &mut read_bytes)?;
                            }
                            render(&entry).map(Some)
                        }
                        Err(ServiceError::NotFound(_)) => Ok(None),
                        Err(error) => Err(error),
                    }
                });
                page.count_bytes(read_bytes);
                flow
            };
            page.fill(&ranges, request.after.as_deref(), |page, _, listing| {
                Ok(reader
                    .view
                    .list_families(listing, &mut |name| take(page, name))?)
            })?;
            page.finish()
        });
        audited.record_page(page.await)
    }
}

fn live_member(state: &SetState, id: &EntityId, entity: &Entity) -> Option<Member> {
    Member::read(id.key(), entity).filter(|_| state.contains(entity))
}
