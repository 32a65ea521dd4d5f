//! `REPORT` (RFC 3253, section 3.6): several cards at once, a search, and what has changed.

use std::ops::ControlFlow;

use grapevine_contacts::{CardVersion, cards::CardFilter};
use grapevine_http::request::streamed::streamed;
use grapevine_model::Since;
use grapevine_service::ServiceError;

use super::{
    multistatus::{self, END},
    path::Resource,
    properties::{SYNC_TOKEN, card_properties},
    propfind::all,
    query::filter,
    request::Request,
    response::{DavResult, Refusal, multistatus_response},
    selection::PropertySelection,
    xml::{Element, Space},
};
use crate::card_reading::{CardEvent, CardsRequest, RenderCard};

pub(super) async fn report(resource: &Resource, request: &Request<'_>) -> DavResult {
    let body = Element::read(request.body)?;
    let body = body.ok_or_else(|| ServiceError::malformed("body", "REPORT needs a body"))?;
    let selection = PropertySelection::read(Some(&body), request.headers);
    let client = &request.client;
    let mut begin = multistatus::begin_cards(&selection);
    let scope = match resource {
        Resource::Book => CardsRequest::All,
        Resource::Card(name) => {
            client.require_card(name).await?;
            CardsRequest::ByName(vec![name.clone()])
        }
        Resource::Server | Resource::Root | Resource::Principal => {
            let detail = "send reports to the address book";
            return Err(Refusal::forbidden("supported-report", detail));
        }
    };
    let (cards, render) = match (&body.name.space, body.name.local.as_str()) {
        (Space::CardDav, "addressbook-multiget") => {
            let mut names = Vec::new();
            for href in body.all(&Space::Dav, "href") {
                match Resource::from_href(&href.text, &selection.prefix) {
                    Some(Resource::Card(name)) => names.push(name),
                    _ => begin += &multistatus::missing(href.text.trim()),
                }
            }
            (CardsRequest::ByName(names), all(selection))
        }
        (Space::CardDav, "addressbook-query") => {
            let found = search(filter(&body)?, limit(&body)?, selection);
            (scope, found)
        }
        (Space::Dav, "sync-collection") if *resource == Resource::Book => {
            let since = since(&body)?;
            let limit = limit(&body)?;
            (CardsRequest::Changed { since, limit }, all(selection))
        }
        (_, other) => {
            let detail = format!("the report {other} is not supported");
            return Err(Refusal::forbidden("supported-report", &detail));
        }
    };
    let cards = client.cards(cards, begin, render).await;
    let cards = cards.map_err(|error| match error {
        ServiceError::Gone(detail) => Refusal::invalid_sync_token(&detail),
        error => Refusal::Service(error),
    })?;
    Ok(multistatus_response(streamed(&client.caller, cards).await?))
}

/// Renders the cards that `filter` takes, at most `limit`.
fn search(filter: CardFilter, limit: Option<usize>, selection: PropertySelection) -> RenderCard {
    let mut found = 0;
    Box::new(move |event, text| {
        match event {
            CardEvent::Card(name, card) if filter.matches(&card.text(CardVersion::V3)) => {
                if limit == Some(found) {
                    text.extend([&multistatus::has_more(&selection.prefix), END]);
                    return ControlFlow::Break(());
                }
                found += 1;
                *text += &card_properties(name, &selection, card);
            }
            CardEvent::Card(..) | CardEvent::Missing(_) => {}
            CardEvent::End { .. } => *text += END,
        }
        ControlFlow::Continue(())
    })
}

/// Reads the position in a `sync-collection`. It is empty at the first synchronization.
fn since(body: &Element) -> Result<Option<Since>, Refusal> {
    let token = body.child(&Space::Dav, "sync-token");
    let token = token.map_or("", |token| token.text.trim());
    let position = token.strip_prefix(SYNC_TOKEN).unwrap_or_default();
    let since = (!token.is_empty()).then(|| Since::from_text(position));
    since.transpose().map_err(|_not_ours| {
        let detail = "this token is not from this cluster: synchronize again without a token";
        Refusal::invalid_sync_token(detail)
    })
}

/// Reads the maximum number of results.
fn limit(body: &Element) -> Result<Option<usize>, ServiceError> {
    // A query has the element in the namespace of CardDAV, and a synchronization in that of WebDAV.
    let limit = [Space::Dav, Space::CardDav].into_iter().find_map(|space| {
        let limit = body.child(&space, "limit")?;
        limit.child(&space, "nresults")
    });
    let limit = limit.map(|limit| limit.text.trim().parse().ok().filter(|limit| *limit > 0));
    let invalid = || ServiceError::malformed("body", "nresults must be a number above 0");
    limit.map(|limit| limit.ok_or_else(invalid)).transpose()
}
