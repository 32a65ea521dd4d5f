//! `PROPFIND` and `PROPPATCH` (RFC 4918, sections 9.1 and 9.2).

use std::ops::ControlFlow;

use axum::http::HeaderValue;
use grapevine_service::{Caller, ServiceError};

use super::{
    multistatus::{self, END},
    path::{Resource, path_of_card},
    properties::{SYNC_TOKEN, card_properties, collection_properties},
    request::Request,
    response::{Content, DavResponse, Refusal},
    selection::PropertySelection,
    xml::{Element, Name, Space},
};
use crate::{CardDav, CardEvent, CardsRequest, RenderCard};

pub(super) async fn propfind(
    service: &CardDav,
    caller: &Caller,
    resource: &Resource,
    request: &Request<'_>,
) -> Result<DavResponse, Refusal> {
    let body = Element::read(request.body)?;
    let selection = PropertySelection::read(body.as_ref(), request.headers);
    let depth = request.headers.get("depth").map(HeaderValue::as_bytes);
    let has_members = match depth {
        Some(b"0") => false,
        Some(b"1") => true,
        // Without the header, the depth is infinite (RFC 4918, section 9.1). Only the root has more
        // than one level below it.
        _ if *resource != Resource::Root => true,
        _ => {
            let detail = "send the header `Depth: 0` or `Depth: 1`; no other depth is supported";
            return Err(Refusal::forbidden("propfind-finite-depth", detail));
        }
    };
    let book = service.card_book(caller).await?;
    let (program, mut text) = (request.program(caller), multistatus::begin());
    let cards = match resource {
        Resource::Root => {
            text += &collection_properties(resource, &selection, &book);
            if has_members {
                text += &collection_properties(&Resource::Principal, &selection, &book);
                text += &collection_properties(&Resource::Book, &selection, &book);
            }
            None
        }
        Resource::Server | Resource::Principal => {
            text += &collection_properties(resource, &selection, &book);
            None
        }
        Resource::Book => {
            text += &collection_properties(resource, &selection, &book);
            has_members.then_some(CardsRequest::All)
        }
        Resource::Card(name) => {
            // A missing card is an error here, and not a part of the response.
            service
                .card(caller, &program, name, selection.version)
                .await?;
            Some(CardsRequest::ByName(vec![name.clone()]))
        }
    };
    let Some(cards) = cards else {
        return Ok(DavResponse::multistatus(Content::Xml(text + END)));
    };
    let render = all(text, selection);
    let cards = service.cards(caller, &program, cards, render).await?;
    Ok(DavResponse::multistatus(Content::Pieces(Box::new(cards))))
}

/// Renders each card after `begin`, and the position after them if there is one.
pub(super) fn all(mut begin: String, selection: PropertySelection) -> RenderCard {
    Box::new(move |event| {
        let mut text = std::mem::take(&mut begin);
        match event {
            CardEvent::Card(name, card) => text += &card_properties(name, &selection, card),
            CardEvent::Missing(name) => {
                text += &multistatus::missing(&(selection.prefix.clone() + &path_of_card(name)));
            }
            CardEvent::End { position, has_more } => {
                if has_more {
                    text += &multistatus::has_more(&selection.prefix);
                }
                if let Some(position) = position {
                    text.extend(["<sync-token>", SYNC_TOKEN, &position, "</sync-token>"]);
                }
                text += END;
            }
        }
        ControlFlow::Continue(text.into_bytes())
    })
}

/// Changes the name of the address book. All other properties are fixed.
pub(super) async fn proppatch(
    service: &CardDav,
    caller: &Caller,
    resource: &Resource,
    request: &Request<'_>,
) -> Result<DavResponse, Refusal> {
    let body = Element::read(request.body)?;
    let body = body.ok_or_else(|| {
        ServiceError::malformed(
            "body",
            "PROPPATCH needs a body with the element propertyupdate",
        )
    })?;
    let changes = body.children.iter();
    let changes = changes.filter_map(|it| Some((&it.name, it.child(&Space::Dav, "prop")?)));
    let changes: Vec<(&Name, &Element)> = changes
        .flat_map(|(change, prop)| prop.children.iter().map(move |it| (change, it)))
        .collect();
    let title = multistatus::name("displayname");
    let is_allowed = *resource == Resource::Book && changes.iter().all(|(_, it)| it.name == title);
    if let (true, Some((change, name))) = (is_allowed, changes.last()) {
        let name = (change.local != "remove").then(|| name.text.trim().to_owned());
        service.name_card_book(caller, name).await?;
    }
    // Either all changes are made or none (RFC 4918, section 9.2).
    let prefix = grapevine_http::path_prefix(request.headers);
    let mut text = multistatus::begin();
    text.extend(["<response><href>", prefix, &resource.path(), "</href>"]);
    for (_, property) in changes {
        let status = match *resource == Resource::Book && property.name == title {
            true if is_allowed => "200 OK",
            true => "424 Failed Dependency",
            false => "403 Forbidden",
        };
        text.extend(["<propstat><prop><", &property.name.tags()[0], "/></prop>"]);
        text.extend(["<status>HTTP/1.1 ", status, "</status></propstat>"]);
    }
    text.extend(["</response>", END]);
    Ok(DavResponse::multistatus(Content::Xml(text)))
}
