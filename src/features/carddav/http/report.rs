//! `REPORT` (RFC 3253, section 3.6): several cards at once, a search, and what has changed.

use std::ops::ControlFlow;

use grapevine_contacts::{CardVersion, cards::CardFilter};
use grapevine_model::Since;
use grapevine_service::{Caller, ServiceError};

use super::{
    multistatus::{self, END},
    path::Resource,
    properties::{SYNC_TOKEN, card_properties},
    propfind::all,
    query::filter,
    request::Request,
    response::{Content, DavResponse, Refusal},
    selection::PropertySelection,
    xml::{Element, Space},
};
use crate::{CardDav, CardEvent, CardsRequest, RenderCard};

pub(super) async fn report(
    service: &CardDav,
    caller: &Caller,
    resource: &Resource,
    request: &Request<'_>,
) -> Result<DavResponse, Refusal> {
    let body = Element::read(request.body)?;
    let body = body.ok_or_else(|| ServiceError::malformed("body", "REPORT needs a body"))?;
    let selection = PropertySelection::read(Some(&body), request.headers);
    let program = request.program(caller);
    let scope = match resource {
        Resource::Book => CardsRequest::All,
        Resource::Card(name) => {
            service
                .card(caller, &program, name, selection.version)
                .await?;
            CardsRequest::ByName(vec![name.clone()])
        }
        Resource::Server | Resource::Root | Resource::Principal => {
            return Err(Refusal::forbidden(
                "supported-report",
                "send reports to the address book",
            ));
        }
    };
    let (cards, render) = match (&body.name.space, body.name.local.as_str()) {
        (Space::CardDav, "addressbook-multiget") => multiget(&body, selection),
        (Space::CardDav, "addressbook-query") => {
            let found = search(filter(&body)?, limit(&body)?, selection);
            (scope, found)
        }
        (Space::Dav, "sync-collection") if *resource == Resource::Book => {
            let since = since(&body)?;
            let limit = limit(&body)?;
            let begin = multistatus::begin_cards(&selection);
            (
                CardsRequest::Changed { since, limit },
                all(begin, selection),
            )
        }
        (_, other) => {
            let detail = format!("the report {other} is not supported");
            return Err(Refusal::forbidden("supported-report", detail));
        }
    };
    let cards = service.cards(caller, &program, cards, render).await;
    let cards = cards.map_err(|error| match error {
        ServiceError::Gone(detail) => Refusal::invalid_sync_token(detail),
        error => Refusal::Service(error),
    })?;
    Ok(DavResponse::multistatus(Content::Pieces(Box::new(cards))))
}

fn multiget(body: &Element, selection: PropertySelection) -> (CardsRequest, RenderCard) {
    let (mut names, mut begin) = (Vec::new(), multistatus::begin_cards(&selection));
    for href in body.all(&Space::Dav, "href") {
        match Resource::from_href(&href.text, &selection.prefix) {
            Some(Resource::Card(name)) => names.push(name),
            _ => begin += &multistatus::missing(href.text.trim()),
        }
    }
    (CardsRequest::ByName(names), all(begin, selection))
}

/// Renders the cards that `filter` takes, at most `limit`.
fn search(filter: CardFilter, limit: Option<usize>, selection: PropertySelection) -> RenderCard {
    let (mut begin, mut found) = (multistatus::begin_cards(&selection), 0);
    Box::new(move |event| {
        let mut text = std::mem::take(&mut begin);
        match event {
            CardEvent::Card(name, card) if filter.matches(&card.text(CardVersion::V3)) => {
                if limit == Some(found) {
                    text = text + &multistatus::has_more(&selection.prefix) + END;
                    return ControlFlow::Break(text.into_bytes());
                }
                found += 1;
                text += &card_properties(name, &selection, card);
            }
            CardEvent::Card(..) | CardEvent::Missing(_) => {}
            CardEvent::End { .. } => text += END,
        }
        ControlFlow::Continue(text.into_bytes())
    })
}

/// Reads the position in a `sync-collection`. It is empty at the first synchronization.
fn since(body: &Element) -> Result<Option<Since>, Refusal> {
    let token = body.child(&Space::Dav, "sync-token");
    let token = token
        .map(|token| token.text.trim())
        .filter(|token| !token.is_empty());
    let since = token.map(|token| {
        let position = token.strip_prefix(SYNC_TOKEN).unwrap_or_default();
        Since::from_text(position)
    });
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
    match limit {
        Some(None) => {
            let detail = "nresults must be a number above 0";
            Err(ServiceError::malformed("body", detail))
        }
        Some(limit) => Ok(limit),
        None => Ok(None),
    }
}
