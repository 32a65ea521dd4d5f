//! `/v1/contacts/{id}/photo`: the photo of a contact.
//!
//! The bytes and the media type come from users and may be an SVG image with scripts. The headers
//! on every response (`headers`) stop browsers from running them. If the photo is at another
//! address, the node neither fetches it nor redirects to it: the response names the URI, and the
//! client decides.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::State,
    http::{HeaderValue, header},
    response::IntoResponse as _,
};
use grapevine_api::Photo;
use grapevine_contacts_model::{
    InvalidPhoto, MAX_PHOTO_BYTES, NewPhoto, PhotoContent, sniffed_image,
};
use grapevine_http::{
    openapi::describe::{ConditionalHeaders, SessionTokenHeader},
    problem::{Problem, ProblemKind},
    request::{ApiRequest, ApiResult, Path, body::media_type, tagged_response},
};
use grapevine_model::Role;

use super::contact::{ContactPath, change};
use crate::{ContactCommand, Contacts, grammar::contact_id, photo_tag};

/// Get the photo of a contact
///
/// An imported vCard may name a photo at another address. Then the answer is a problem with its
/// `uri`; the node does not fetch it.
#[utoipa::path(
    get, path = "/v1/contacts/{id}/photo", tag = "address book", operation_id = "getPhoto",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200,
            description = "The photo, with its media type, or `application/octet-stream` if the \
                type is unknown",
            content(("*/*"))
        ),
        (
            status = 404,
            description = "The contact has no photo, or the photo is at another address (`uri`) or \
                cannot be read"
        )
    )
)]
pub(crate) async fn get(
    State(contacts): State<Arc<Contacts>>,
    Path(id): Path<String>,
    request: ApiRequest,
) -> ApiResult {
    let id = contact_id(&id)?;
    let preconditions = request.preconditions()?;
    let photo = contacts
        .photo(&request.caller, &request.session, &id)
        .await?;
    let tag = photo_tag(&photo);
    let (media_type, bytes) = match photo {
        PhotoContent::Inline { media_type, bytes } => (media_type, bytes),
        PhotoContent::Elsewhere(uri) => {
            let detail = format!("the photo is not stored here; it is at {uri}");
            return Err(Problem::not_found(detail).with("uri", uri.into()));
        }
        PhotoContent::Unreadable(problem) => {
            let detail = format!("the photo from the imported vCard cannot be read: {problem}");
            return Err(Problem::not_found(detail));
        }
    };
    let media_type =
        HeaderValue::try_from(media_type).map_err(|error| Problem::internal(&error))?;
    tagged_response(&preconditions, &tag, || {
        ([(header::CONTENT_TYPE, media_type)], Body::from(bytes)).into_response()
    })
}

/// Set the photo of a contact
///
/// The body is the image, at most 3,145,536 bytes. The node does not check that it is an image, and
/// drops the parameters of the media type. If two clients set a photo at the same time on different
/// nodes, one photo is shown and the other is a conflict.
#[utoipa::path(
    put, path = "/v1/contacts/{id}/photo", tag = "address book", operation_id = "putPhoto",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    request_body(
        content(("application/octet-stream", example = json!("GIF89a"))),
        description = "The image. Send its own content type, such as `image/svg+xml`, unless the \
            node can detect it, as for JPEG, PNG, GIF and WebP"
    ),
    responses(
        (
            status = 200, description = "The photo is replaced", body = Photo,
            example = json!({
                "media_type": "image/png", "bytes": 31415, "href": "/v1/contacts/ada/photo"
            })
        ),
        (status = 201, description = "The photo is added", body = Photo),
        (status = 404, description = ""),
        (status = 415, description = "The content type is not an image type"),
        (
            status = 422,
            description = "The contact would be too large, together with the data kept from an \
                imported vCard"
        )
    )
)]
pub(crate) async fn put(Path(id): Path<String>, mut request: ApiRequest) -> ApiResult {
    let id = contact_id(&id)?;
    let preconditions = request.preconditions()?;
    let media_type = media_type(request.headers())?.unwrap_or_default();
    let max_bytes = request.state.limits.max_body_bytes.min(MAX_PHOTO_BYTES);
    request.caller.rights().check_for(Role::Write, &id)?;
    let bytes = request.bytes(max_bytes).await?;
    let detected = sniffed_image(&bytes).filter(|_| media_type == "application/octet-stream");
    let photo = NewPhoto::new(detected.unwrap_or(&media_type), &bytes);
    let photo = photo.map_err(photo_problem)?;
    request
        .write(id, ContactCommand::SetPhoto(photo), preconditions)
        .await
}

/// Remove the photo of a contact
///
/// If an imported vCard had several photos, all are removed.
#[utoipa::path(
    delete, path = "/v1/contacts/{id}/photo", tag = "address book", operation_id = "deletePhoto",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    responses((status = 204, description = "The photo is removed"))
)]
pub(crate) async fn delete(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    change(request, &id, ContactCommand::DeletePhoto).await
}

fn photo_problem(error: InvalidPhoto) -> Problem {
    let (kind, field) = match error {
        InvalidPhoto::MediaType => (ProblemKind::UnsupportedMediaType, "Content-Type"),
        InvalidPhoto::Empty => (ProblemKind::MalformedRequest, "body"),
        InvalidPhoto::TooLarge => (ProblemKind::TooLarge, "body"),
    };
    Problem::new(kind, error.to_string()).about(field)
}
