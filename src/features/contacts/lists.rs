//! Lists of contacts: sorted, found by a search, and possible duplicates.

use grapevine_api::ContactsSummary;
use grapevine_contacts_model::{Contact, ContactOrder, SortBy, SortLocale, read_contact};
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, Limit};
use grapevine_service::{Caller, Page, PageBuilder, PageRequest, ServiceError, Session};
use grapevine_util::codec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    Contacts,
    search::{list_contacts, list_duplicates, search, summarize},
    service::{begin_book_read, page_item, read_query},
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

impl ContactsRequest {
    /// Identifies the list. A search has no `order`. The ids that the client may see begin with
    /// `prefix`.
    fn hash(&self, order: Option<ContactOrder>, prefix: &str) -> [u8; 8] {
        let order = order.map_or_default(|order| order.to_string());
        let group = self.group.as_deref().unwrap_or("\0");
        let mut hasher = blake3::Hasher::new();
        for part in [&self.search, group, &order, prefix] {
            hasher.update(part.as_bytes()).update(&[0xff]);
        }
        let hash = hasher.finalize();
        *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
    }
}

/// The cursor at which a page ends. `list` has the first bytes of a hash of the request, so that a
/// cursor of a different request is refused.
#[derive(Serialize, Deserialize)]
struct ListCursor {
    list: [u8; 8],
    at: Vec<u8>,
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
        show: impl Fn(&Contact, &Entity) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page<Vec<u8>>, ServiceError> {
        let query = read_query(&request.search)?;
        let is_search = !query.readings().is_empty();
        if is_search && request.sort.is_some() {
            let detail = "sort cannot be used with q: a search lists the best matches first";
            return Err(ServiceError::malformed("sort", detail));
        }
        let ranges = caller.rights().narrow_list(Collection::Contacts, "")?;
        let sees_all = ranges == [Limit::prefix(Collection::Contacts, String::new())];
        let prefixes: String = ranges.into_iter().map(|range| range.prefix).collect();
        if !sees_all && (is_search || request.group.is_some()) {
            let detail = "a search or a group needs an access token for all contacts";
            return Err(caller.audit().refuse(None, detail.to_owned()));
        }
        let order = ContactOrder {
            by: request.sort.unwrap_or_default(),
            locale: request.locale.unwrap_or(self.sort_locale),
        };
        let list = request.hash((!is_search).then_some(order), &prefixes);
        let after = match decode_cursor::<ListCursor>(request.after.as_deref())? {
            Some(cursor) if cursor.list != list => return Err(ServiceError::foreign_cursor()),
            cursor => cursor.map(|cursor| cursor.at),
        };

        let reader = self.reads.read(caller, session).await?;
        let show = move |id: &str, entity: &Entity| {
            let contact = read_contact(id, entity);
            contact.map(|contact| show(&contact, entity)).transpose()
        };
        let (items, next) = if sees_all {
            let audited = begin_book_read(caller, if is_search { "search" } else { "list" });
            let page = reader.page(request.limit, move |reader| {
                let mut page = PageBuilder::new(request.limit);
                let visit = &mut |id: &str, entity: &Entity| page.take(id, || show(id, entity));
                let rows = &reader.view;
                let group = request.group.as_deref();
                let next = if is_search {
                    let after = decode_cursor(after.as_deref())?;
                    encode_cursor(search(rows, &query, group, after, visit)?)?
                } else {
                    list_contacts(rows, order, group, after.as_deref(), visit)?
                };
                let items = page.finish()?.items;
                Ok(Page { items, next })
            });
            let Page { items, next } = audited.record_page(page.await)?;
            (items, next)
        } else {
            let after = after.map(String::from_utf8).transpose();
            let request = PageRequest {
                prefix: String::new(),
                after: after.map_err(|_not_ours| ServiceError::foreign_cursor())?,
                limit: request.limit,
            };
            let page = reader.list(Collection::Contacts, request, move |_, id, entity| {
                show(id.key(), entity)
            });
            let Page { items, next } = page.await?;
            (items, next.map(String::into_bytes))
        };
        let next = encode_cursor(next.map(|at| ListCursor { list, at }))?;
        Ok(Page { items, next })
    }

    /// Counts the contacts, and the members of each group.
    pub async fn contacts_summary(
        &self,
        caller: &Caller,
        session: &Session,
    ) -> Result<ContactsSummary, ServiceError> {
        caller.rights().check_all(Collection::Contacts, "")?;
        let reader = self.reads.read(caller, session).await?;
        let summary = caller
            .long_read(move || Ok(summarize(&reader.view)?))
            .await?;
        begin_book_read(caller, "summary").end_read(summary.groups.len());
        Ok(summary)
    }

    /// Lists groups of contacts that may be the same person.
    pub async fn duplicates(
        &self,
        caller: &Caller,
        session: &Session,
        after: Option<Vec<u8>>,
        limit: usize,
    ) -> Result<Page<Vec<u8>>, ServiceError> {
        caller.rights().check_all(Collection::Contacts, "")?;
        let after = decode_cursor(after.as_deref())?;
        let reader = self.reads.read(caller, session).await?;
        let audited = begin_book_read(caller, "duplicates");
        let page = reader.page(limit, move |reader| {
            let mut page = PageBuilder::new(limit);
            let next = list_duplicates(&reader.view, Option::clone(&after), &mut |set| {
                page.take(&set.value, || page_item(&set))
            })?;
            let items = page.finish()?.items;
            let next = encode_cursor(next)?;
            Ok(Page { items, next })
        });
        audited.record_page(page.await)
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
