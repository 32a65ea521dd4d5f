//! Lists of contacts: sorted, found by a search, and possible duplicates.

use std::ops::ControlFlow;

use grapevine_api::{ContactsSummary, Duplicates};
use grapevine_contacts_model::{
    Contact, ContactOrder, ContactQuery, SortBy, SortLocale, read_contact,
};
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId};
use grapevine_util::codec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use grapevine_service::{
    Caller, Page, PageBuilder, PageRequest, Reader, ServiceError, Session, long_read,
};

use crate::{
    Contacts,
    search::{VisitOutcome, list_contacts, list_duplicates, search, summarize},
};

/// A page of the address book that a client asks for.
#[derive(Clone, Debug, Default)]
pub struct ContactsRequest {
    /// Only the contacts that this search finds, the best matches first. Empty for all.
    pub search: String,
    /// Only the contacts of this group.
    pub group: Option<String>,
    /// The field to sort by. Not for a search.
    pub sort: Option<SortBy>,
    /// The language for sorting names; the default is that of the node.
    pub locale: Option<SortLocale>,
    /// The `next` of the previous page.
    pub after: Option<Vec<u8>>,
    /// The maximum number of contacts in the page.
    pub limit: usize,
}

/// The cursor at which a page ends. `list` has the first bytes of a hash of the request, so that a
/// cursor of a different request is refused.
#[derive(Serialize, Deserialize)]
struct ListCursor {
    list: [u8; 8],
    at: Vec<u8>,
}

/// A request that was checked.
struct ContactList {
    query: ContactQuery,
    group: Option<String>,
    order: ContactOrder,
    /// The ids that the client may see begin with this text.
    prefix: String,
    list: [u8; 8],
    after: Option<Vec<u8>>,
    limit: usize,
}

impl ContactList {
    fn new(
        caller: &Caller,
        request: ContactsRequest,
        locale: SortLocale,
    ) -> Result<Self, ServiceError> {
        let query = ContactQuery::read(&request.search);
        let query = query.map_err(|error| ServiceError::malformed("q", error.to_string()))?;
        let is_search = !query.readings().is_empty();
        if is_search && request.sort.is_some() {
            let detail = "sort cannot be used with q: a search lists the best matches first";
            return Err(ServiceError::malformed("sort", detail));
        }
        let prefix = caller.narrow(Collection::Contacts, "")?.unwrap_or_default();
        if !prefix.is_empty() && (is_search || request.group.is_some()) {
            let detail = "a search or a group needs an access token for all contacts";
            return Err(caller.refuse(None, detail.to_owned()));
        }
        let order = ContactOrder {
            by: request.sort.unwrap_or_default(),
            locale: request.locale.unwrap_or(locale),
        };
        let order_name = if is_search {
            String::new()
        } else {
            order.to_string()
        };
        let group = request.group.as_deref().unwrap_or("\0");
        let mut hasher = blake3::Hasher::new();
        for part in [&request.search, group, &order_name, &prefix] {
            hasher.update(part.as_bytes()).update(&[0xff]);
        }
        let mut list = [0; 8];
        list.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
        let after = match decode_cursor::<ListCursor>(request.after.as_deref())? {
            Some(cursor) if cursor.list != list => return Err(ServiceError::foreign_cursor()),
            cursor => cursor.map(|cursor| cursor.at),
        };
        Ok(Self {
            query,
            group: request.group,
            order,
            prefix,
            list,
            after,
            limit: request.limit,
        })
    }

    /// Reads the page in sorted order, or as the search finds it.
    fn read(
        &self,
        reader: &Reader,
        show: impl Fn(&EntityId, &Entity) -> Result<Option<Vec<u8>>, ServiceError>,
    ) -> Result<Page<Vec<u8>>, ServiceError> {
        let mut page = PageBuilder::new(self.limit);
        let mut visit = |id: &EntityId, entity: &Entity| {
            Ok::<_, ServiceError>(taken(page.take(id.key(), || show(id, entity))))
        };
        let (rows, group, after) = (&reader.view, self.group.as_deref(), self.after.as_deref());
        let next = if self.query.readings().is_empty() {
            list_contacts(rows, self.order, group, after, &mut visit)?
        } else {
            encode_cursor(search(
                rows,
                &self.query,
                group,
                decode_cursor(after)?,
                &mut visit,
            )?)?
        };
        let items = page.finish()?.items;
        Ok(Page { items, next })
    }
}

impl Contacts {
    /// Lists contacts in sorted order, or finds them by a search. If the client may see only some
    /// contacts, they are listed in the order of their ids, because a cursor in a sorted list would
    /// reveal the names of others.
    pub async fn contacts(
        &self,
        caller: &Caller,
        session: &Session,
        request: ContactsRequest,
        show: impl Fn(&Contact) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page<Vec<u8>>, ServiceError> {
        let contacts = ContactList::new(caller, request, self.sort_locale)?;
        let reader = self.read(caller, session).await?;
        let show = move |id: &EntityId, entity: &Entity| {
            let contact = read_contact(id.key(), entity);
            contact.as_ref().map(&show).transpose()
        };
        let list = contacts.list;
        let page = if contacts.prefix.is_empty() {
            reader
                .page(contacts.limit, move |reader| contacts.read(reader, &show))
                .await?
        } else {
            let after = contacts.after.map(String::from_utf8).transpose();
            let request = PageRequest {
                prefix: contacts.prefix,
                after: after.map_err(|_not_ours| ServiceError::foreign_cursor())?,
                limit: contacts.limit,
            };
            let page = reader.list(Collection::Contacts, request, move |_, id, entity| {
                show(id, entity)
            });
            let Page { items, next } = page.await?;
            let next = next.map(String::into_bytes);
            Page { items, next }
        };
        Ok(Page {
            items: page.items,
            next: encode_cursor(page.next.map(|at| ListCursor { list, at }))?,
        })
    }

    /// Counts the contacts, and the members of each group.
    pub async fn contacts_summary(
        &self,
        caller: &Caller,
        session: &Session,
    ) -> Result<ContactsSummary, ServiceError> {
        caller.check_all(Collection::Contacts, "")?;
        let reader = self.read(caller, session).await?;
        long_read(move || Ok(summarize(&reader.view)?)).await
    }

    /// Lists groups of contacts that may be the same person.
    pub async fn duplicates(
        &self,
        caller: &Caller,
        session: &Session,
        after: Option<Vec<u8>>,
        limit: usize,
        show: impl Fn(&Duplicates) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page<Vec<u8>>, ServiceError> {
        caller.check_all(Collection::Contacts, "")?;
        let after = decode_cursor(after.as_deref())?;
        let reader = self.read(caller, session).await?;
        reader
            .page(limit, move |reader| {
                let mut page = PageBuilder::new(limit);
                let next = list_duplicates(&reader.view, Option::clone(&after), &mut |group| {
                    Ok::<_, ServiceError>(taken(page.take(&group.value, || show(&group).map(Some))))
                })?;
                let items = page.finish()?.items;
                let next = encode_cursor(next)?;
                Ok(Page { items, next })
            })
            .await
    }
}

/// Decodes the cursor after which a page begins.
fn decode_cursor<T: DeserializeOwned>(after: Option<&[u8]>) -> Result<Option<T>, ServiceError> {
    let cursor = after.map(codec::decode).transpose();
    cursor.map_err(|_not_ours| ServiceError::foreign_cursor())
}

fn encode_cursor<T: Serialize>(cursor: Option<T>) -> Result<Option<Vec<u8>>, ServiceError> {
    let cursor = cursor.map(|cursor| codec::encode(&cursor)).transpose();
    cursor.map_err(ServiceError::internal)
}

const fn taken(flow: ControlFlow<()>) -> VisitOutcome {
    match flow {
        ControlFlow::Continue(()) => VisitOutcome::Yes,
        ControlFlow::Break(()) => VisitOutcome::Full,
    }
}
