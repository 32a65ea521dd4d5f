//! Deletes all key-values, maps and sets, as `FLUSHDB` does in Redis.
//!
//! It deletes what this node has observed, page by page. Counters, keys that are bound to a lease,
//! topics and contacts stay.
//!
//! The client gets its reply at the end, also with `ASYNC`.

use grapevine_crdt::raw::OrMapView;
use grapevine_model::{
    Collection, EntityId, Role, Scope,
    set::{Member, SetKey},
};
use grapevine_service::{
    Caller, KvCommand, MAX_PAGE_LIMIT, MapCommand, Page, PageRequest, Receipts, Service,
    ServiceError, Session, SetCommand, Write,
};

/// Deletes the key-values, maps and sets that `caller` may change. That takes many commits.
/// After an error, the deletions so far stay.
pub(crate) async fn flush_keys(service: &Service, caller: &Caller) -> Result<(), ServiceError> {
    caller.rights().require(Role::Write)?;
    // The log records it like a change by an admin, so by default.
    let audited = caller.audit().begin(Role::Admin, "keys flush");
    let result = async {
        for collection in [Collection::Kv, Collection::Maps, Collection::Sets] {
            flush_collection(service, caller, collection).await?;
        }
        Ok(())
    };
    audited.record(result.await)
}

async fn flush_collection(
    service: &Service,
    caller: &Caller,
    collection: Collection,
) -> Result<(), ServiceError> {
    let local_scope = caller.rights().local_scope();
    if !local_scope.overlaps(Role::Write, collection) {
        return Ok(());
    }
    if let Scope::One(limit) = caller.scope()
        && limit.is_exact
    {
        let key = limit.prefix.clone().into_bytes();
        return delete_items(service, caller, collection, vec![key]).await;
    }
    let mut after = None;
    loop {
        let Page { items, next } = list_items(service, caller, collection, after).await?;
        delete_items(service, caller, collection, items).await?;
        if next.is_none() {
            return Ok(());
        }
        after = next;
    }
}

/// Lists the keys that have data, expired data included. The item of a member is the key of its
/// set, a zero byte, and the member.
async fn list_items(
    service: &Service,
    caller: &Caller,
    collection: Collection,
    after: Option<String>,
) -> Result<Page, ServiceError> {
    let request = PageRequest {
        prefix: String::new(),
        after,
        limit: MAX_PAGE_LIMIT,
    };
    let reader = service.reads.read(caller, &Session::default()).await?;
    let page = reader.list(collection, request, move |reader, id, entity| {
        let may_write = reader.caller.rights().local_scope().allows(Role::Write, id);
        if !may_write || entity.binding().is_some() || !OrMapView::new(entity).has_data() {
            return Ok(None);
        }
        Ok(match collection {
            Collection::Sets => Member::read(id.key(), entity)
                .and_then(|member| Some([member.set.as_bytes(), &[0], &member.bytes?].concat())),
            _ => Some(id.key().as_bytes().to_vec()),
        })
    });
    service.local.unless_closing(page).await?
}

async fn delete_items(
    service: &Service,
    caller: &Caller,
    collection: Collection,
    items: Vec<Vec<u8>>,
) -> Result<(), ServiceError> {
    let writes = items.iter().map(|item| deletion(collection, item));
    let writes = writes.collect::<Result<_, _>>()?;
    let session = Session::default();
    let mut written = Receipts::default();
    let replies = service
        .writes
        .write_all(caller, &session, writes, &mut written);
    replies
        .await?
        .into_iter()
        .try_for_each(|reply| match reply {
            // The map has expired, or the key is bound to a lease.
            Ok(_) | Err(ServiceError::LeaseNotHeld { .. }) => Ok(()),
            Err(error) => Err(error),
        })
}

/// Returns the write that deletes an item of [`list_items`].
fn deletion(collection: Collection, item: &[u8]) -> Result<Write, ServiceError> {
    if collection == Collection::Sets {
        let mut parts = item.splitn(2, |byte| *byte == 0);
        let set = SetKey::new(String::from_utf8_lossy(parts.next().unwrap_or_default()))?;
        let members = parts.map(<[u8]>::to_vec).collect();
        return Ok(Write::new(set.id(), SetCommand::Remove(set, members)));
    }
    let id = EntityId::new(collection, String::from_utf8_lossy(item))?;
    Ok(match collection {
        Collection::Maps => Write::new(id, MapCommand::Delete),
        _ => Write::new(id, KvCommand::Delete),
    })
}
