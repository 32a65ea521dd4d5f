//! Reads the cards of the address book, chunk by chunk. No snapshot is held between two chunks, so
//! neither a large address book nor a slow client takes much memory.

use std::{collections::BTreeSet, mem, ops::ControlFlow, vec};

use grapevine_contacts::{
    cards::{BOOK_KEY, card_name, has_own_card, is_group_card},
    commands::contact_id,
    membership::touched_groups,
    search::next_group,
};
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, KeyRanges, PartitionSet, Position, Since};
use grapevine_service::{
    AuditEntry, DataView, Filter, RequiredWrites, ServiceError, Session, ViewSource,
};
use grapevine_store::{DeltaBudget, Listing, break_if};
use tokio::runtime::Handle;

use crate::{
    served_card::ServedCard,
    service::{Client, card_id},
};

/// A chunk ends after the card with which it reaches this size.
const CHUNK_BYTES: usize = 256 * 1_024;
/// The maximum number of contacts, deleted ones included, that are read from one snapshot.
const MAX_READ_AT_ONCE: usize = 1_000;
/// The number of named cards that are fetched from other nodes at once.
const READ_AHEAD_CARDS: usize = 100;
/// The maximum size in bytes of the changed contacts that are in memory at once.
const MAX_BYTES_AT_ONCE: usize = 8 * 1_024 * 1_024;

/// One event while cards are read.
pub(crate) enum CardEvent<'a> {
    /// A card with its name.
    Card(&'a str, &'a ServedCard<'a>),
    /// There is no card with this name, or no longer.
    Missing(&'a str),
    /// All cards were read.
    End {
        /// The position for the next synchronization, if changes were asked for.
        position: Option<String>,
        /// Whether there are more changes after this position.
        has_more: bool,
    },
}

/// Appends the text for an event. `Break` ends the reading.
pub(crate) type RenderCard = Box<dyn FnMut(CardEvent<'_>, &mut String) -> ControlFlow<()> + Send>;

/// The cards that a client asks for.
#[derive(Clone, Debug)]
pub(crate) enum CardsRequest {
    /// All cards.
    All,
    /// The cards with these names.
    ByName(Vec<String>),
    /// The cards that have changed since a position, or all cards if there is none.
    Changed {
        /// The position.
        since: Option<Since>,
        /// The maximum number of changes.
        limit: Option<usize>,
    },
}

/// The changes since a position.
struct Changes {
    runtime: Handle,
    selection: KeyRanges,
    /// The position that a node without a layout gives.
    position: Position,
    since: Option<Since>,
    /// True if the program has no cards yet.
    is_first: bool,
    /// How many more the response may have.
    remaining: usize,
    /// The ids of the groups that may have changed, also because contacts in them have.
    groups: BTreeSet<String>,
}

enum CardSource {
    All {
        prefix: String,
        after: Option<String>,
    },
    /// The groups without a stored card, after the one with this id.
    Groups(String),
    ByName(vec::IntoIter<String>),
    Changed(Changes),
}

/// The cards of a response, as an iterator over its chunks. Making one may block.
pub(crate) struct Cards {
    views: ViewSource,
    source: CardSource,
    output: Output,
}

/// The text that is not returned yet.
struct Output {
    client: Client,
    /// True if lists have the groups without a stored card.
    lists_all_groups: bool,
    render: RenderCard,
    chunk: String,
    has_ended: bool,
    failure: Option<ServiceError>,
    /// The entry that counts the cards: that of the whole response, or of one card that the client
    /// has named.
    audited: AuditEntry,
}

impl Output {
    /// Adds the text for an event. Breaks if the chunk is complete.
    fn add(&mut self, event: CardEvent<'_>) -> ControlFlow<()> {
        self.has_ended |= matches!(event, CardEvent::End { .. });
        let is_card = matches!(event, CardEvent::Card(..));
        let bytes_before = self.chunk.len();
        let is_cut = (self.render)(event, &mut self.chunk).is_break();
        // A search renders no text for a card that does not match, and only the end of the
        // response for a card beyond its limit.
        let is_sent = is_card && !is_cut && self.chunk.len() > bytes_before;
        self.audited.add_items(is_sent.into());
        self.has_ended |= is_cut;
        break_if(self.has_ended || self.chunk.len() >= CHUNK_BYTES)
    }

    fn add_card(
        &mut self,
        data: &DataView,
        name: &str,
        id: &str,
        entity: &Entity,
    ) -> ControlFlow<()> {
        if id == BOOK_KEY {
            return ControlFlow::Continue(());
        }
        match ServedCard::read(data, &self.client, id, entity) {
            Ok(Some(card)) => self.add(CardEvent::Card(name, &card)),
            Ok(None) => self.add(CardEvent::Missing(name)),
            Err(error) => {
                self.failure = Some(error);
                ControlFlow::Break(())
            }
        }
    }

    fn end(&mut self, position: Option<String>, has_more: bool) {
        let _complete = self.add(CardEvent::End { position, has_more });
    }
}

impl Cards {
    /// Reads cards until there is a chunk or the limit of one snapshot is reached.
    fn read_some(&mut self) -> Result<(), ServiceError> {
        let data = self.views.view()?;
        let output = &mut self.output;
        match &mut self.source {
            CardSource::All { prefix, after } => {
                output.add_all(&data, prefix, after)?;
                if after.is_none() {
                    self.source = CardSource::Groups(String::new());
                }
            }
            CardSource::Groups(after) => output.add_next_group(&data, after)?,
            CardSource::ByName(names) => output.add_by_name(&data, names)?,
            CardSource::Changed(changes) => output.add_changed(&data, changes)?,
        }
        data.check()?;
        output.failure.take().map_or(Ok(()), Err)
    }
}

impl Output {
    fn add_all(
        &mut self,
        data: &DataView,
        prefix: &str,
        after: &mut Option<String>,
    ) -> Result<(), ServiceError> {
        let from = after.take();
        let listing = Listing::new(Collection::Contacts, prefix, from.as_deref());
        let mut read = 0;
        data.list(&listing, &mut |id, entity| {
            read += 1;
            let flow = if has_own_card(&entity) && self.client.caller.rights().may_see(&id) {
                self.add_card(data, &card_name(id.key(), &entity), id.key(), &entity)
            } else {
                ControlFlow::Continue(())
            };
            if flow.is_continue() && read < MAX_READ_AT_ONCE {
                return ControlFlow::Continue(());
            }
            *after = Some(id.key().to_owned());
            ControlFlow::Break(())
        })?;
        Ok(())
    }

    fn add_next_group(&mut self, data: &DataView, after: &mut String) -> Result<(), ServiceError> {
        let Some(group) = next_group(data, after)?.filter(|_| self.lists_all_groups) else {
            self.end(None, false);
            return Ok(());
        };
        after.clone_from(&group);
        self.add_group(data, group, |entity, exists| {
            exists && !has_own_card(entity)
        })
    }

    /// Adds the card of a group if `is_listed` returns true for its entity and whether it exists.
    fn add_group(
        &mut self,
        data: &DataView,
        group: String,
        is_listed: impl Fn(&Entity, bool) -> bool,
    ) -> Result<(), ServiceError> {
        let Some(id) = contact_id(group)
            .ok()
            .filter(|id| self.client.caller.rights().may_see(id))
        else {
            return Ok(());
        };
        let entity = data.entity(&id)?.unwrap_or_default();
        if entity.is_empty() && !self.lists_all_groups {
            return Ok(());
        }
        let name = card_name(id.key(), &entity);
        let card = ServedCard::read(data, &self.client, id.key(), &entity)?;
        let card = card.filter(|_| self.lists_all_groups || has_own_card(&entity));
        if is_listed(&entity, card.is_some()) {
            let card = card.as_ref();
            let _flow = self.add(card.map_or(CardEvent::Missing(&name), |card| {
                CardEvent::Card(&name, card)
            }));
        }
        Ok(())
    }

    fn add_by_name(
        &mut self,
        data: &DataView,
        names: &mut vec::IntoIter<String>,
    ) -> Result<(), ServiceError> {
        let next = &names.as_slice()[..names.len().min(READ_AHEAD_CARDS)];
        let entities = || {
            next.iter()
                .filter_map(|name| data.entity(&card_id(name).ok()?).ok())
        };
        data.read_ahead(READ_AHEAD_CARDS, || entities().count())?;
        for name in names.by_ref().take(READ_AHEAD_CARDS) {
            let id = card_id(&name)
                .ok()
                .filter(|id| self.client.caller.rights().may_see(id));
            let entity = id.as_ref().map(|id| data.entity(id)).transpose()?;
            let entity = entity.flatten().unwrap_or_default();
            if let Some(id) = &id {
                self.audited = self.client.caller.audit().begin_read("get").with_entity(id);
            }
            let id = id.as_ref().map_or("", EntityId::key);
            let flow = self.add_card(data, &name, id, &entity);
            mem::take(&mut self.audited).end_with(self.failure.is_none());
            if flow.is_break() {
                return Ok(());
            }
        }
        if names.as_slice().is_empty() {
            self.end(None, false);
        }
        Ok(())
    }

    fn add_changed(&mut self, data: &DataView, changes: &mut Changes) -> Result<(), ServiceError> {
        let budget = DeltaBudget {
            entities: changes.remaining.min(MAX_READ_AT_ONCE),
            bytes: MAX_BYTES_AT_ONCE,
        };
        let page = (changes.position, changes.since);
        let page = self.client.changes.read_page_blocking(
            &changes.runtime,
            page,
            budget,
            &changes.selection,
        )?;
        changes.remaining -= page.entities.len().min(changes.remaining);
        // Fetches the rows that the cards need.
        data.read_ahead(page.entities.len(), || {
            for (id, entity) in &page.entities {
                let _speculative = ServedCard::read(data, &self.client, id.key(), entity);
            }
        })?;
        // A page is limited already, so all of it goes into one chunk.
        for (id, entity) in &page.entities {
            if is_group_card(entity) {
                changes.groups.insert(id.key().to_owned());
                continue;
            }
            let _flow = self.add_card(data, &card_name(id.key(), entity), id.key(), entity);
            changes.groups.extend(touched_groups(entity));
        }
        let has_more = page.has_more();
        if !has_more || changes.remaining == 0 {
            for group in mem::take(&mut changes.groups) {
                self.add_group(data, group, |_, exists| exists || !changes.is_first)?;
            }
            self.end(Some(page.since.to_text()), has_more);
        }
        changes.since = Some(page.since);
        Ok(())
    }
}

impl Iterator for Cards {
    type Item = Result<Vec<u8>, ServiceError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.output.has_ended && self.output.chunk.len() < CHUNK_BYTES {
            if let Err(error) = self.read_some() {
                self.output.has_ended = true;
                mem::take(&mut self.output.audited).end_with(false);
                return Some(Err(error));
            }
        }
        if self.output.has_ended {
            // The log has the entry before the client has the end of the response.
            mem::take(&mut self.output.audited).end_with(true);
        }
        let chunk = mem::take(&mut self.output.chunk);
        (!chunk.is_empty()).then_some(Ok(chunk.into_bytes()))
    }
}

impl Client {
    /// Reads cards. `render` makes the text of the response after `begin`.
    pub(crate) async fn cards(
        &self,
        request: CardsRequest,
        begin: String,
        render: RenderCard,
    ) -> Result<Cards, ServiceError> {
        self.reads.read(&self.caller, &Session::default()).await?;
        // For several ranges, it reads all cards and leaves out the others.
        let prefix = match self
            .caller
            .rights()
            .narrow_list(Collection::Contacts, "")?
            .as_slice()
        {
            [range] => range.prefix.clone(),
            _ => String::new(),
        };
        let begin_read = |operation| {
            let audited = self.caller.audit().begin_read(operation);
            audited.with_prefix(Some(Collection::Contacts), &prefix)
        };
        let audited = match request {
            CardsRequest::All => begin_read("list"),
            CardsRequest::ByName(_) => AuditEntry::default(),
            CardsRequest::Changed { .. } => begin_read("changes"),
        };
        let source = match request {
            CardsRequest::All => CardSource::All {
                prefix,
                after: None,
            },
            CardsRequest::ByName(names) => CardSource::ByName(names.into_iter()),
            CardsRequest::Changed { since, limit } => {
                let contacts = Filter {
                    collection: Some(Collection::Contacts),
                    ..Filter::default()
                };
                let selection = contacts.selection(&self.caller);
                self.changes
                    .prepare(&self.caller, since.as_ref(), PartitionSet::USER, &selection)
                    .await?;
                let (_, position) = self.local.checkpoints.now().await?;
                CardSource::Changed(Changes {
                    runtime: Handle::current(),
                    selection,
                    position,
                    since,
                    remaining: limit.unwrap_or(usize::MAX),
                    groups: BTreeSet::new(),
                    is_first: since.is_none(),
                })
            }
        };
        let mut cards = Cards {
            views: self.reads.view_source(RequiredWrites::default()),
            source,
            output: Output {
                client: self.clone(),
                lists_all_groups: self.program.wants_group_cards(),
                render,
                chunk: begin,
                has_ended: false,
                failure: None,
                audited,
            },
        };
        // The first read finds out whether the position is still valid.
        self.caller
            .long_read(move || cards.read_some().map(|()| cards))
            .await
    }
}
