//! `PROPFIND` and `PROPPATCH` (RFC 4918, sections 9.1 and 9.2).

use std::ops::ControlFlow;

use axum::http::HeaderValue;
use grapevine_http::request::streamed::streamed;
use grapevine_service::ServiceError;

use super::{
    multistatus::{self, END},
    path::{Resource, path_of_card},
    properties::{SYNC_TOKEN, card_properties, collection_properties},
    request::Request,
    response::{DavResult, Refusal, multistatus_response},
    selection::PropertySelection,
    xml::{Element, Name, Space},
};
use crate::card_reading::{CardEvent, CardsRequest, RenderCard};

pub(super) async fn propfind(resource: &Resource, request: &Request<'_>) -> DavResult {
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
    let client = &request.client;
    let book = client.card_book().await?;
    let (collections, cards): (&[&Resource], _) = match resource {
        Resource::Root if has_members => (&[resource, &Resource::Principal, &Resource::Book], None),
        Resource::Book => (&[resource], has_members.then_some(CardsRequest::All)),
        Resource::Server | Resource::Root | Resource::Principal => (&[resource], None),
        Resource::Card(name) => {
            // A missing card is an error here, and not a part of the response.
            client.require_card(name).await?;
            (&[], Some(CardsRequest::ByName(vec![name.clone()])))
        }
    };
    let mut text = multistatus::begin();
    for collection in collections {
        text += &collection_properties(collection, &selection, &book);
    }
    Ok(multistatus_response(match cards {
        Some(cards) => {
            streamed(
                &client.caller,
                client.cards(cards, text, all(selection)).await?,
            )
            .await?
        }
        None => (text + END).into(),
    }))
}

/// Renders each card, and the position after them if there is one.
pub(super) fn all(selection: PropertySelection) -> RenderCard {
    Box::new(move |event, text| {
        match event {
            CardEvent::Card(name, card) => *text += &card_properties(name, &selection, card),
            CardEvent::Missing(name) => {
                *text += &multistatus::missing(&(selection.prefix.clone() + &path_of_card(name)));
            }
            CardEvent::End { position, has_more } => {
                if has_more {
                    *text += &multistatus::has_more(&selection.prefix);
                }
                if let Some(position) = position {
                    text.extend(["<sync-token>", SYNC_TOKEN, &position, "</sync-token>"]);
                }
                *text += END;
            }
        }
        ControlFlow::Continue(())
    })
}

/// Changes the name of the address book. All other properties are fixed.
pub(super) async fn proppatch(resource: &Resource, request: &Request<'_>) -> DavResult {
    let body = Element::read(request.body)?;
    let detail = "PROPPATCH needs a body with the element propertyupdate";
    let body = body.ok_or_else(|| ServiceError::malformed("body", detail))?;
    let changes = body.children.iter();
    let changes =
        changes.filter_map(|change| Some((&change.name, change.child(&Space::Dav, "prop")?)));
    let changes: Vec<(&Name, &Element)> = changes
        .flat_map(|(change, prop)| prop.children.iter().map(move |property| (change, property)))
        .collect();
    let title = multistatus::name("displayname");
    let is_allowed =
        *resource == Resource::Book && changes.iter().all(|(_, property)| property.name == title);
    if let (true, Some((change, name))) = (is_allowed, changes.last()) {
        let name = (change.local != "remove").then(|| name.text.trim().to_owned());
        request.client.name_card_book(name).await?;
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
        text += &multistatus::propstat(&format!("<{}/>", property.name.tags()[0]), status);
    }
    text.extend(["</response>", END]);
    Ok(multistatus_response(text.into()))
}
