//! Responses, and refusals with the condition that `WebDAV` has a name for.

use axum::http::{HeaderMap, StatusCode};
use grapevine_service::ServiceError;

use super::{multistatus::NAMESPACES, path::path_of_card, xml::escaped};
use crate::Cards;

/// A response.
#[derive(Debug)]
pub(crate) struct DavResponse {
    /// The status.
    pub(crate) status: StatusCode,
    /// The headers, without those that describe the body.
    pub(crate) headers: HeaderMap,
    /// The body.
    pub(crate) content: Content,
}

/// The body of a response.
pub(crate) enum Content {
    /// None.
    Empty,
    /// A card.
    Card(String),
    /// XML.
    Xml(String),
    /// XML that is made while it is sent.
    Pieces(Box<Cards>),
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Empty => "Empty",
            Self::Card(_) => "Card",
            Self::Xml(_) => "Xml",
            Self::Pieces(_) => "Pieces",
        })
    }
}

impl DavResponse {
    /// A response without a body.
    pub(super) fn new(status: StatusCode) -> Self {
        Self {
            status,
            headers: HeaderMap::new(),
            content: Content::Empty,
        }
    }

    /// The status of several resources (RFC 4918, section 13).
    pub(super) fn multistatus(content: Content) -> Self {
        Self {
            content,
            ..Self::new(StatusCode::MULTI_STATUS)
        }
    }
}

/// Why a request is refused.
#[derive(Debug)]
pub(super) enum Refusal {
    Service(ServiceError),
    /// A condition with a name, such as `C:valid-address-data` (RFC 4918, section 16).
    Condition {
        status: StatusCode,
        /// The XML element with that name.
        element: String,
        detail: String,
    },
}

impl From<ServiceError> for Refusal {
    fn from(error: ServiceError) -> Self {
        Self::Service(error)
    }
}

impl Refusal {
    /// 403, because the condition `name` does not hold.
    pub(super) fn forbidden(name: &'static str, detail: impl Into<String>) -> Self {
        Self::Condition {
            status: StatusCode::FORBIDDEN,
            element: format!("<{name}/>"),
            detail: detail.into(),
        }
    }

    /// Tells a program to read everything again (RFC 6578, section 3.2). The usual status is 403,
    /// but Thunderbird recovers only after 400. `DAVx5` looks only for the name of the condition.
    pub(super) fn invalid_sync_token(detail: impl Into<String>) -> Self {
        Self::Condition {
            status: StatusCode::BAD_REQUEST,
            element: "<valid-sync-token/>".to_owned(),
            detail: detail.into(),
        }
    }

    /// The refusal of `card`. The field of a conflict is the other card that has its `UID`.
    pub(super) fn from_card_error(error: ServiceError, card: &str, prefix: &str) -> Self {
        match error {
            ServiceError::Invalid { detail, .. } => Self::forbidden("C:valid-address-data", detail),
            ServiceError::Conflict { detail, field } => Self::Condition {
                status: StatusCode::CONFLICT,
                element: format!(
                    "<C:no-uid-conflict><href>{prefix}{}</href></C:no-uid-conflict>",
                    path_of_card(field.as_deref().unwrap_or(card))
                ),
                detail,
            },
            ServiceError::TooLarge { detail, .. } => Self::forbidden("C:max-resource-size", detail),
            error => Self::Service(error),
        }
    }

    /// Returns the response. Other errors are the same as everywhere, and become a problem.
    pub(super) fn into_response(self) -> Result<DavResponse, ServiceError> {
        match self {
            Self::Service(error) => Err(error),
            Self::Condition {
                status,
                element,
                detail,
            } => Ok(DavResponse {
                content: Content::Xml(error_xml(&element, &detail)),
                ..DavResponse::new(status)
            }),
        }
    }
}

/// Returns the body of an error. `condition` is an XML element, or empty.
pub(super) fn error_xml(condition: &str, detail: &str) -> String {
    let detail = format!(
        "<responsedescription>{}</responsedescription>",
        escaped(detail)
    );
    format!("<error{NAMESPACES}>{condition}{detail}</error>")
}
